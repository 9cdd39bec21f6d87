// Dialogs that ask before something is done: each has an address, is accessible, fits a phone, and lets one go back.
import { makeGroup, makeTopic, send, unique } from "../support/broker";
import { expect, isAccessible, test } from "../support/fixtures";
import { expectToast, holdBack } from "../support/forms";

test("each dialog is accessible, fits a phone, and is left without doing anything", async ({ page, cluster }) => {
  test.setTimeout(240_000);
  const topic = await makeTopic(cluster);
  const group = await makeGroup(cluster);
  await send(cluster, topic);
  const asked: string[] = [];
  page.on("request", (request) => {
    const onlyReads = request.method() === "GET" || request.url().endsWith("/acts/preview");
    if (!onlyReads) asked.push(`${request.method()} ${request.url()}`);
  });
  const dialogs = [
    ["cluster", "do=remove-node&node=3", "Remove node3"],
    ["cluster", "do=add-groups", "Add broker groups"],
    ["cluster", "do=transfer&of=g1", "Transfer the leadership of g1"],
    ["cluster/groups/g1", "do=vote&node=2", "Remove the vote of node2 in g1"],
    [`topics/${topic}`, "do=delete", `Delete topic ${topic}`],
    [`topics/${topic}`, "do=change", `Change topic ${topic}`],
    [`groups/${group}`, "do=pause", `Pause ${group}`],
    [`groups/${group}`, "do=delete", `Delete consumer group ${group}`],
  ] as const;
  for (const [place, query, title] of dialogs) {
    await test.step(title, async () => {
      await page.setViewportSize({ width: 360, height: 800 });
      await page.goto(`${cluster.http()}/console/${place}?${query}`);
      const dialog = page.getByRole("dialog", { name: title });
      await expect(dialog).toBeVisible();
      await expect(dialog.locator(":focus")).toHaveCount(1);
      for (const scheme of ["light", "dark"] as const) {
        await page.emulateMedia({ colorScheme: scheme });
        await isAccessible(page);
      }
      const sideways = await dialog.evaluate((element) => Math.max(element.scrollWidth - element.clientWidth, element.getBoundingClientRect().right - window.innerWidth));
      expect(sideways, "nothing sticks out sideways").toBeLessThanOrEqual(0);
      await page.keyboard.press("Escape");
      await expect(dialog).toHaveCount(0);
      await expect(page).toHaveURL(`${cluster.http()}/console/${place}`);
    });
  }
  expect(asked).toEqual([]);
});

test("a late answer does not close the dialog that was opened after its own", async ({ page, cluster }) => {
  const group = await makeGroup(cluster);
  const release = await holdBack(page, "PATCH", `**/api/v1/groups/${group}`);
  await page.goto(`${cluster.http()}/console/groups/${group}?do=pause`);
  const pause = page.getByRole("dialog", { name: `Pause ${group}` });
  const asked = page.waitForRequest((request) => request.method() === "PATCH");
  await pause.getByRole("button", { name: "Pause" }).click();
  await asked;
  await page.keyboard.press("Escape");
  await expect(pause).toBeHidden();
  await page.getByRole("button", { name: "Delete" }).click();
  const remove = page.getByRole("dialog", { name: `Delete consumer group ${group}` });
  await remove.getByRole("textbox").fill("half");
  release();
  await expectToast(page, `${group} is paused.`);
  await expect(page.getByText("This consumer group is paused")).toBeVisible();
  await expect(remove.getByRole("textbox")).toHaveValue("half");
});

test("a late answer does not leave the page that was opened after its dialog", async ({ page, cluster }) => {
  const name = unique("late");
  const release = await holdBack(page, "POST", "**/api/v1/topics");
  await page.goto(`${cluster.http()}/console/topics?do=create`);
  const create = page.getByRole("dialog", { name: "Create topic" });
  await create.getByRole("textbox", { name: /^Name/ }).fill(name);
  const asked = page.waitForRequest((request) => request.method() === "POST");
  await create.getByRole("button", { name: "Create topic" }).click();
  await asked;
  await page.keyboard.press("Escape");
  await page.getByRole("navigation").getByRole("link", { name: "Timers" }).click();
  const heading = page.getByRole("heading", { level: 1 });
  await expect(heading).toHaveText("Timers");
  release();
  await expectToast(page, `Topic ${name} was created.`);
  await expect(heading).toHaveText("Timers");
  await expect(page).toHaveURL(`${cluster.http()}/console/timers`);
});

test("a dialog has the focus before the next key can arrive", async ({ page, cluster }) => {
  await page.goto(`${cluster.http()}/console/topics`);
  const focused = await page.getByRole("button", { name: "Create topic" }).first().evaluate(async (button: HTMLElement) => {
    button.click();
    // A key is handled in a later task. Promises end before that, and the page is rendered in one of them.
    for (let turn = 0; turn < 100; turn++) await Promise.resolve();
    return document.activeElement?.matches("dialog[open] input");
  });
  expect(focused).toBe(true);
});

test("names are also separated by the commas of a Chinese keyboard", async ({ page, cluster }) => {
  // The node is not asked: there is no source.
  await page.route("**/api/v1/mirrors", (route) => (route.request().method() === "POST" ? route.abort() : route.continue()));
  await page.goto(`${cluster.http()}/console/mirrors`);
  await page.getByRole("button", { name: "Create mirror" }).click();
  const form = page.getByRole("dialog", { name: "Create mirror" });
  const field = (name: RegExp) => form.getByRole("textbox", { name });
  await field(/^Name/).fill("west");
  await field(/^Nodes of the source/).fill("127.0.0.1:1，127.0.0.1:2");
  await field(/^Topics/).fill("orders、pay*， stock");
  const asked = page.waitForRequest((request) => request.method() === "POST");
  await form.getByRole("button", { name: "Create mirror" }).click();
  expect((await asked).postDataJSON()).toMatchObject({ from: ["127.0.0.1:1", "127.0.0.1:2"], topics: ["orders", "pay*", "stock"] });
});
