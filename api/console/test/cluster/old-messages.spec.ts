// Old messages: a topic that keeps them in an object store, and what the console says about the uploads.
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { Locator, Page } from "@playwright/test";
import { makeTopic, unique } from "../support/broker";
import { Cluster } from "../support/cluster";
import { expect, isAccessible, test } from "../support/fixtures";
import { expectToast, fact, row } from "../support/forms";

const inStore = (form: Locator) => form.getByRole("checkbox", { name: "Move older messages to an object store" });

async function openCreate(page: Page, cluster: Cluster): Promise<Locator> {
  await page.goto(`${cluster.http()}/console/topics?do=create`);
  return page.getByRole("dialog", { name: "Create topic" });
}

test("without an object store the switch and the page say how to begin", async ({ page, cluster }) => {
  const form = await openCreate(page, cluster);
  await expect(inStore(form)).toBeDisabled();
  await expect(inStore(form)).toHaveAccessibleDescription("The cluster has no object store yet. Set tier.place on every node.");
  // It can be reached, and does nothing.
  await inStore(form).click({ force: true });
  await expect(inStore(form)).not.toBeChecked();
  await form.getByRole("combobox", { name: "Type" }).selectOption("Lite");
  await expect(inStore(form)).toHaveAccessibleDescription("A topic with lite topics cannot have this.");
  await page.goto(`${cluster.http()}/console/old-messages`);
  await expect(page.getByRole("main")).toContainText("Set tier.place on every node, for example to s3://BUCKET/PREFIX");
});

test("a topic keeps its old messages in an object store, and a lost object is found", async ({ page }) => {
  test.setTimeout(300_000);
  const store = await mkdtemp(join(tmpdir(), "ledgermq-objects-"));
  // Elsewhere messages also stay on the disks for a day.
  const settings = { LEDGERMQ_TIER__PLACE: `file://${store}`, LEDGERMQ_TIER__LOCAL_MS: "0", LEDGERMQ_LOG__SEGMENT_BYTES: "64MiB" };
  const cluster = await Cluster.start(1, { settings });
  try {
    const name = unique("archive");
    await test.step("the topic", async () => {
      const form = await openCreate(page, cluster);
      await form.getByRole("textbox", { name: /^Name/ }).fill(name);
      await form.getByRole("spinbutton", { name: "Queues" }).fill("1");
      await inStore(form).check();
      await form.getByRole("checkbox", { name: "Compacted" }).check();
      await expect(inStore(form)).toBeDisabled();
      await expect(inStore(form)).not.toBeChecked();
      await form.getByRole("checkbox", { name: "Compacted" }).uncheck();
      await expect(inStore(form)).toBeChecked();
      await form.getByRole("button", { name: "Create topic" }).click();
      await expectToast(page, `Topic ${name} was created.`);
      await expect(fact(page, "Type")).toHaveText("NormalTiered");
      expect((await cluster.api("GET", `/topics/${name}`)).topic.settings).toEqual({ tier: true });
      await page.getByRole("button", { name: "Change" }).click();
      const change = page.getByRole("dialog", { name: `Change topic ${name}` });
      await expect(inStore(change)).toBeChecked();
      await expect(inStore(change)).toBeDisabled();
      await page.keyboard.press("Escape");
      await expect(change).toBeHidden();
      const plain = await makeTopic(cluster);
      await page.goto(`${cluster.http()}/console/topics`);
      await expect(row(page, "Topics", name)).toContainText("Tiered");
      await expect(row(page, "Topics", plain)).not.toContainText("Tiered");
    });

    // More than a segment of the log.
    await cluster.command("bench", "send", "--topic", name, "--size", "1MiB", "--messages", "100", "--in-flight", "4");
    const groups = async (): Promise<any[]> => (await cluster.api("GET", "/tier")).groups;
    await expect.poll(async () => (await groups()).some((group) => group.objects > 0), { timeout: 120_000 }).toBe(true);
    const { group } = (await groups()).find((one) => one.objects > 0);
    const card = page.getByRole("region", { name: `Broker group ${group}` });

    await test.step("its uploads", async () => {
      await page.emulateMedia({ colorScheme: "dark" });
      await page.goto(`${cluster.http()}/console/old-messages`);
      await expect(page.getByRole("main")).toContainText(`file://${store}`);
      await expect(card).toContainText("on time");
      await expect(row(page, `Tiered topics in ${group}`, name).getByRole("cell").first()).toHaveText(/^[1-9]/);
      await isAccessible(page);
    });

    await test.step("its objects", async () => {
      await card.getByRole("button", { name: "Check the objects" }).click();
      const dialog = page.getByRole("dialog", { name: `Objects of ${group}` });
      await expect(dialog.getByRole("status")).toContainText("none is missing");
      await dialog.getByRole("button", { name: "Close" }).last().click();
      await expect(dialog).toBeHidden();
      const lost = (await readdir(store, { recursive: true })).find((file) => /^\d{20}$/.test(basename(file)));
      expect(lost, "an object").toBeDefined();
      await rm(join(store, lost ?? ""));
      await card.getByRole("button", { name: "Check the objects" }).click();
      await expect(dialog.getByRole("alert")).toContainText("1 object is missing or damaged");
      await expect(dialog.getByRole("alert")).toContainText(basename(lost ?? ""));
      await isAccessible(page);
    });

    await test.step("late uploads", async () => {
      await page.route("**/api/v1/tier", async (route) => {
        const answer = await (await route.fetch()).json();
        const late = { overdue_ms: 1_500_000, fault: { since_unix_ms: Date.now() - 1_500_000, text: "the bucket <b>is</b> away" } };
        await route.fulfill({ json: { ...answer, groups: answer.groups.map((one: object) => ({ ...one, ...late })) } });
      });
      await page.goto(`${cluster.http()}/console/old-messages`);
      await expect(card).toContainText("25 min late");
      await expect(card.getByRole("alert")).toContainText("the bucket <b>is</b> away");
      await isAccessible(page);
    });
  } finally {
    await cluster.stop();
    await rm(store, { recursive: true, force: true });
  }
});
