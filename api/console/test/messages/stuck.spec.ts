// What holds up messages: named with its cause, and mended from the page.
import type { Page } from "@playwright/test";
import { deadLetters, makeDeadLetters, makeGroup, makeTopic, send } from "../support/broker";
import type { Cluster } from "../support/cluster";
import { expect, isAccessible, test } from "../support/fixtures";
import { expectToast, row } from "../support/forms";

/** Opens the page with the causes of one consumer group, from their first moment. The page itself waits some minutes. */
async function open(page: Page, cluster: Cluster, group: string): Promise<void> {
  await page.route(/\/api\/v1\/stuck\?/, (route) => route.continue({ url: `${route.request().url()}&group=${group}&longer_than_ms=1` }));
  await page.goto(`${cluster.http()}/console/stuck`);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Stuck");
}

const checkNow = (page: Page) => page.getByRole("button", { name: "Check now" }).click();

/** Checks again until nothing is left. */
async function expectNothing(page: Page): Promise<void> {
  await expect(async () => {
    await checkNow(page);
    await expect(page.getByText("Nothing is stuck.")).toBeVisible({ timeout: 1_000 });
  }).toPass();
}

test("a paused consumer group is listed with its messages, and resumed", async ({ page, cluster }) => {
  const [topic, group] = [await makeTopic(cluster), await makeGroup(cluster)];
  for (let sent = 0; sent < 3; sent++) await send(cluster, topic);
  await cluster.command("receive", topic, "--group", group, "--max", "1");
  await cluster.api("PATCH", `/groups/${group}`, { paused: true });

  await open(page, cluster, group);
  const cause = row(page, "Causes", group);
  await expect(cause).toContainText(`Consumer group ${group} is paused. Waiting messages of ${topic}: 2`);
  await expect(cause).toContainText(`ledgermq group resume ${group}`);
  const lag = row(page, "Largest lags", group);
  await expect(lag).toContainText(topic);
  await expect(lag.getByRole("cell", { name: "2", exact: true })).toBeVisible();
  await page.setViewportSize({ width: 400, height: 900 });
  await isAccessible(page);
  await cause.getByRole("button", { name: `Resume: ${group}` }).click();
  await expectToast(page, `${group} was resumed.`);
  expect((await cluster.api("GET", `/groups/${group}`)).group.paused).toBe(false);

  // Its messages still wait for a consumer.
  await expect(cause).toContainText(`No consumer of ${group} reads ${topic}. Waiting messages: 2`);
  await cluster.command("receive", topic, "--group", group, "--max", "2");
  await expectNothing(page);
});

test("new dead letters are listed until they are sent again", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  for (let sent = 0; sent < 2; sent++) await send(cluster, topic);
  const group = await makeDeadLetters(cluster, topic, 2);

  await open(page, cluster, group);
  const cause = row(page, "Causes", group).filter({ hasText: "New dead letters" });
  await expect(cause).toContainText(`The consumers of ${group} failed to process messages. New dead letters: 2, the first from `);
  await cause.getByRole("link", { name: "Open the dead letters" }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(`Dead letters of ${group}`);
  const places = (await deadLetters(cluster, group)).map(({ queue, offset }) => ({ queue, offset }));
  await cluster.api("POST", `/groups/${group}/dead-letters/resend`, { places });
  await page.goBack();
  await expect(async () => {
    await checkNow(page);
    await expect(cause).toHaveCount(0, { timeout: 1_000 });
  }).toPass();
});

test("the page of a consumer group has its causes, and no others", async ({ page, cluster }) => {
  const [topic, group] = [await makeTopic(cluster), await makeGroup(cluster)];
  for (let sent = 0; sent < 3; sent++) await send(cluster, topic);
  await makeDeadLetters(cluster, topic, 3);
  await cluster.command("receive", topic, "--group", group, "--max", "1");
  await page.goto(`${cluster.http()}/console/groups/${group}`);
  const stuck = page.getByRole("region", { name: "Stuck" });
  await expect(stuck).toContainText("No message of this consumer group is stuck.");
  await expect(row(page, "By topic", topic).locator("[data-label=Receives]")).toHaveText(/^(yes|not for .*)$/);

  await page.route(/\/api\/v1\/stuck\?/, (route) => route.continue({ url: `${route.request().url()}&longer_than_ms=1` }));
  await page.reload();
  await expect(stuck.locator("tbody tr")).toHaveText([new RegExp(`No consumer of ${group} reads ${topic}\\. Waiting messages: 2`)]);
  await isAccessible(page);
  await stuck.getByRole("link", { name: "Show the clients" }).click();
  await expect(page.getByText("No client is connected now")).toBeVisible();

  await page.route(/\/api\/v1\/stuck\?/, (route) => route.abort());
  await page.goBack();
  await expect(page.getByText("It is unknown whether messages are stuck.")).toBeVisible();
});

test("an alert reads as a sentence", async ({ page, cluster }) => {
  const finding = (check: string, place: string, found: string) => ({ level: "warn", check, place, found, advice: "" });
  const findings = [finding("stuck", "consumer group mailer", "The consumers of mailer failed to process messages."), finding("nodes", "node2", "it does not answer")];
  await page.route("**/api/v1/events*", (route) => route.abort());
  await page.route("**/api/v1/doctor", (route) => route.fulfill({ json: { worst: "warn", findings } }));
  await page.goto(`${cluster.http()}/console/`);
  await expect(page.locator(".alerts li > div")).toHaveText([/^The consumers of mailer failed to process messages\./, /^node2: it does not answer/]);
});
