// Actions that are stopped halfway, or given up: what was done stays, the rest is not done, and the page says so.
import { deadLetters, makeDeadLetters, makeTopic, send } from "../support/broker";
import { expect, test } from "../support/fixtures";
import { expectToast, holdBack } from "../support/forms";

test("retrying all dead letters is stopped after the call that is under way", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  for (let number = 0; number < 6; number++) await send(cluster, topic, { body: `letter ${number}` });
  const group = await makeDeadLetters(cluster, topic, 6);
  await page.goto(`${cluster.http()}/console/dead-letters/${group}`);
  const rows = page.getByRole("table", { name: "Dead letters" }).locator("tbody").getByRole("row");
  await expect(rows).toHaveCount(6);
  // It walks in big steps. They are made small here, and the second one is held back.
  await page.route("**/dead-letters?*places_only*", async (route) => {
    const url = new URL(route.request().url());
    url.searchParams.set("limit", "2");
    await route.continue({ url: url.href });
  });
  let go = () => {};
  const held = new Promise<void>((resolve) => (go = resolve));
  let calls = 0;
  await page.route("**/dead-letters/retry", async (route) => {
    if (++calls > 1) await held;
    await route.continue();
  });
  await page.getByRole("button", { name: "Retry all" }).click();
  await page.getByLabel(`Type ${group} to confirm`).fill(group);
  await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
  const outcome = page.locator("p.outcome");
  await expect(outcome).toHaveText("2 retried");
  await page.getByRole("button", { name: "Stop" }).click();
  go();
  await expect(page.getByText("Stopped after 4. Completed steps are kept.")).toBeVisible();
  await expect(outcome).toHaveText("4 retried");
  await expect(rows).toHaveCount(2);
  expect(calls).toBe(2);
  const retried = (await deadLetters(cluster, group)).filter((letter) => letter.retried);
  expect(retried).toHaveLength(4);
  expect((await cluster.api("GET", `/topics/${topic}`)).queues[0].next_offset, "a retry adds nothing to the topic").toBe(6);

  // Later it goes on with the rest.
  await page.getByRole("button", { name: "Retry all" }).click();
  await page.getByLabel(`Type ${group} to confirm`).fill(group);
  await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
  await expect(outcome).toHaveText("2 retried");
  await expect(page.getByText("There are no dead letters.")).toBeVisible();
});

test("a filter removes the rows that it hides from the selection", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { type: "TOPIC_TYPE_DELAY" });
  const id = await send(cluster, topic, { delay_ms: 3_600_000 });
  // The table has a filter from eleven rows on.
  for (let number = 0; number < 10; number++) await send(cluster, topic, { delay_ms: 3_600_000 });
  await page.goto(`${cluster.http()}/console/timers?topic=${topic}`);
  await page.getByLabel("Select all rows that match").check();
  await expect(page.getByRole("button", { name: "Recall 11", exact: true })).toBeVisible();
  await page.locator(".table-tools").getByRole("searchbox").fill(id);
  await expect(page.getByRole("button", { name: "Recall 1", exact: true })).toBeVisible();
});

test("recalling some is stopped after the one that is under way", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { type: "TOPIC_TYPE_DELAY" });
  for (let number = 0; number < 3; number++) await send(cluster, topic, { delay_ms: 3_600_000 + number * 1_000 });
  await page.goto(`${cluster.http()}/console/timers?topic=${topic}`);
  await page.getByLabel("Select all rows that match").check();
  let go = () => {};
  const held = new Promise<void>((resolve) => (go = resolve));
  await page.route("**/timers/recall", async (route) => {
    await held;
    await route.continue();
  });
  await page.getByRole("button", { name: "Recall 3", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Recall", exact: true }).click();
  await expect(page.getByText("0 of 3")).toBeVisible();
  await page.getByRole("button", { name: "Stop" }).click();
  go();
  await expect(page.getByText("Stopped after 1 of 3. Completed steps are kept.")).toBeVisible();
  await expect(page.getByRole("table", { name: "Timers" }).locator("tbody").getByRole("row")).toHaveCount(2);
  expect((await cluster.api("GET", `/timers?topic=${topic}`)).timers).toHaveLength(2);
});

test("a user who leaves the page during a recall sees how many messages were recalled", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { type: "TOPIC_TYPE_DELAY" });
  for (let number = 0; number < 3; number++) await send(cluster, topic, { delay_ms: 3_600_000 + number * 1_000 });
  await page.goto(`${cluster.http()}/console/timers?topic=${topic}`);
  await page.getByLabel("Select all rows that match").check();
  const release = await holdBack(page, "POST", "**/timers/recall");
  await page.getByRole("button", { name: "Recall 3", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Recall", exact: true }).click();
  await expect(page.getByText("0 of 3")).toBeVisible();
  await page.getByRole("navigation").getByRole("link", { name: "Topics" }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Topics");
  release();
  await expectToast(page, "Stopped after 1 of 3. Completed steps are kept.");
  expect((await cluster.api("GET", `/timers?topic=${topic}`)).timers).toHaveLength(2);
});

test("the spreading of a topic is given up, and nothing has changed", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { type: "TOPIC_TYPE_MIXED", queues: 2 });
  await cluster.api("PATCH", `/topics/${topic}`, { queues: 6 });
  // An open transaction of a message group holds it up.
  await cluster.command("send", topic, "--body", "half", "--message-group", "order-1", "--transaction", "leave-open");
  await page.goto(`${cluster.http()}/console/topics/${topic}`);
  const card = page.getByRole("region", { name: "Message groups" });
  const unit = card.getByRole("combobox", { name: "Timeout: unit" });
  await card.getByRole("spinbutton", { name: "Timeout" }).fill("5");
  await unit.selectOption("minutes");
  await card.getByRole("button", { name: "Spread over all 6 queues" }).click();
  await expect(card.getByRole("progressbar", { name: "Spreading from 2 queues to 6" })).toBeVisible();
  await expect(card).toContainText(/It is cancelled if it is not done by .*in [45] min/);

  // Wherever one looks at the cluster it is seen.
  await page.goto(`${cluster.http()}/console/cluster`);
  await page.getByRole("region", { name: "Topics being spread" }).getByRole("link", { name: topic }).click();
  await card.getByRole("button", { name: "Cancel spreading" }).click();
  await expectToast(page, "Spreading was cancelled.");
  await expect(card).toContainText("Message groups are spread over 2 of 6 queues.");
  await expect(card).toContainText("The last spread was cancelled");
  await expect(card).toContainText("an operator cancelled it");
  const { topic: now } = await cluster.api("GET", `/topics/${topic}`);
  expect([now.ordered_queues, now.spreading ?? null]).toEqual([2, null]);
  await expect(card.getByRole("button", { name: "Spread over all 6 queues" })).toBeVisible();
});
