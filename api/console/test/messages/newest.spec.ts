// The newest messages of a topic: shown at once, readable, and kept up to date without moving the ones that the user reads.
import { gzipSync } from "node:zlib";
import type { Locator, Page } from "@playwright/test";
import { makeTopic, send, unique } from "../support/broker";
import type { Cluster } from "../support/cluster";
import { expect, isAccessible, test } from "../support/fixtures";
import { sendAsGzip } from "../support/grpc-send";

const items = (page: Page): Locator => page.getByRole("table", { name: "Newest messages" }).locator("tbody tr");
const bodies = (page: Page): Locator => page.getByRole("list", { name: "Newest messages" }).getByRole("listitem");

async function open(page: Page, cluster: Cluster, topic: string, query = ""): Promise<void> {
  await page.goto(`${cluster.http()}/console/topics/${topic}?tab=messages${query}`);
  await expect(page.getByRole("heading", { name: "Newest messages" })).toBeVisible();
}

test("the last 50 are there at once, the newest first, with readable bodies", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { queues: 4 });
  for (let number = 0; number < 52; number++) await send(cluster, topic, { body: `number ${number}` });
  await send(cluster, topic, { body: new Uint8Array([0xff, 0, 1, 0x80]) });
  await sendAsGzip(cluster.grpc(), topic, gzipSync(JSON.stringify({ order: 7, state: "packed" })));
  const id = await send(cluster, topic, { body: '{"order":9007199254740993,"lines":[1,2]}', tag: "paid", keys: ["order-7"] });

  await page.goto(`${cluster.http()}/console/topics/${topic}`);
  await page.getByRole("tab", { name: "Messages", exact: true }).click();
  await expect(items(page)).toHaveCount(50);
  await expect(items(page).first().getByRole("cell")).toHaveText([/^\d \/ \d+$/, "paid", "order-7", "40 B", '{"order":9007199254740993,"lines":[1,2]}']);
  await expect(items(page).first().getByRole("link")).toHaveAttribute("href", new RegExp(`/messages/${id}\\?topic=${topic}&queue=\\d+&offset=\\d+$`));
  await expect(items(page).nth(1)).toContainText('{"order":7,"state":"packed"}');
  await expect(items(page).nth(2)).toContainText("binary: ff 00 01 80");
  await expect(items(page).nth(14), "15 messages fit on the first screen").toBeInViewport();
  await isAccessible(page);

  await page.getByRole("button", { name: "Bodies" }).click();
  await expect(page).toHaveURL(/view=bodies/);
  const [newest, packed, binary, text] = [0, 1, 2, 3].map((at) => bodies(page).nth(at));
  expect(await newest!.locator("pre").textContent()).toBe('{\n  "order": 9007199254740993,\n  "lines": [\n    1,\n    2\n  ]\n}');
  for (const fact of ["paid", "order-7", /queue \d, offset \d+/]) await expect(newest!).toContainText(fact);
  await expect(packed!.locator("pre")).toContainText('"state": "packed"');
  await expect(packed!).toContainText("compressed with gzip");
  await expect(binary!.locator("pre")).toHaveText("ff 00 01 80");
  await expect(text!.locator("pre")).toHaveText("number 51");
  await isAccessible(page);

  await page.getByRole("button", { name: "Show older messages" }).click();
  await expect(bodies(page)).toHaveCount(55);
  await expect(bodies(page).last()).toContainText("number 0");
  await expect(page.getByText("There are no older messages.")).toBeVisible();
  await newest!.getByRole("link", { name: id }).click();
  await expect(page).toHaveURL(new RegExp(`/console/messages/${id}\\?topic=${topic}&queue=\\d+&offset=\\d+$`));
});

test("new ones come by themselves, and move nothing that is being read", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { queues: 2 });
  await open(page, cluster, topic);
  await expect(page.getByText("This topic has no messages.")).toBeVisible();
  for (let number = 0; number < 20; number++) await send(cluster, topic, { body: `number ${number}` });
  await expect(items(page)).toHaveCount(20);
  await expect(items(page).first()).toContainText("number 19");

  await page.evaluate(() => window.scrollTo(0, 100));
  const read = items(page).filter({ hasText: "number 12" });
  const before = await read.boundingBox();
  for (const body of ["later 1", "later 2"]) await send(cluster, topic, { body });
  const fresh = page.getByRole("button", { name: "2 new messages" });
  await expect(fresh).toBeVisible();
  expect(await read.boundingBox()).toEqual(before);
  await expect(items(page)).toHaveCount(20);

  await fresh.click();
  await expect(items(page).first()).toContainText("later 2");
  await expect(items(page)).toHaveCount(22);
  await expect(items(page).first()).toBeInViewport();
  await expect(fresh).toHaveCount(0);
});

test("a filter has an address, says how far it searched, and fits a phone", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { queues: 3 });
  const key = unique("key");
  for (let number = 0; number < 12; number++) {
    await send(cluster, topic, { body: `text ${number % 3}`, keys: [number % 2 ? key : "other"], tag: number < 6 ? "red" : "blue" });
  }
  await page.setViewportSize({ width: 400, height: 800 });
  await open(page, cluster, topic);
  await expect(items(page)).toHaveCount(12);
  const filter = page.getByRole("search");
  await filter.getByLabel("Key").fill(key);
  await page.keyboard.press("Enter");
  await expect(items(page)).toHaveCount(6);
  await filter.getByLabel("Tag").fill("red");
  await filter.getByLabel("Text in the body").fill("text 1");
  await filter.getByRole("button", { name: "Filter" }).click();
  await expect(items(page)).toHaveCount(1);
  await expect(page).toHaveURL(new RegExp(`key=${key}&tag=red&text=text\\+1$`));
  await expect(page.getByText("There are no older messages.")).toBeVisible();

  // New messages must meet the conditions, too.
  await send(cluster, topic, { body: "text 2", keys: [key], tag: "red" });
  await send(cluster, topic, { body: "text 1, again", keys: [key], tag: "red" });
  await page.getByRole("heading", { level: 1 }).hover();
  await expect(items(page)).toHaveCount(2);
  await expect(items(page).first()).toContainText("again");
  await isAccessible(page);
  const sideways = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
  expect(sideways, "nothing sticks out sideways").toBeLessThanOrEqual(0);

  await page.goBack();
  await expect(filter.getByLabel("Tag")).toHaveValue("");
  await filter.getByLabel("Key").fill("missing");
  await page.keyboard.press("Enter");
  await expect(page.getByText("No message was found.")).toBeVisible();
});

test("a long body is truncated and says so, and a hostile one is text", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  await send(cluster, topic, { body: JSON.stringify({ long: "x".repeat(30_000) }) });
  await send(cluster, topic, { body: `<img src=x onerror="document.title='pwned'">` });
  await open(page, cluster, topic);
  await expect(items(page).first().getByRole("cell").last()).toHaveText(`<img src=x onerror="document.title='pwned'">`);
  const [short, wide] = [await items(page).first().boundingBox(), await items(page).last().boundingBox()];
  expect(wide?.height, "a long body gets no more room").toBeCloseTo(short?.height ?? 0, -1);
  await page.getByRole("button", { name: "Bodies" }).click();
  await expect(bodies(page).first().locator("pre")).toHaveText(`<img src=x onerror="document.title='pwned'">`);
  const long = bodies(page).last();
  await expect(long).toContainText("29.3 KiB");
  await long.getByRole("button", { name: "Show more" }).click();
  await expect(long).toContainText("The page of the message has its whole body.");
  await expect(page).not.toHaveTitle(/pwned/);
});
