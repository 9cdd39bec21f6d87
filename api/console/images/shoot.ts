// A small shop with some traffic.
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { send } from "../test/support/broker";
import type { Cluster } from "../test/support/cluster";
import { expect, test } from "../test/support/fixtures";

const IMAGES = join(import.meta.dirname, "../../../docs/images");
const TRAFFIC_S = 330;

async function shoot(page: Page, cluster: Cluster, name: string, place: string): Promise<void> {
  await page.goto(`${cluster.http()}/console/${place}`);
  await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
  await expect(page.getByText("Loading", { exact: false })).toHaveCount(0);
  await page.screenshot({ path: join(IMAGES, `${name}.png`) });
}

/** Sends a message whose first delivery fails; answers its id. */
async function sendOrder(cluster: Cluster): Promise<string> {
  const body = JSON.stringify({ order: 4711, state: "paid" });
  const { message_id: id } = await cluster.command("send", "payments", "--body", body, "--key", "order-4711", "--tag", "paid");
  await cluster.command("receive", "payments", "--group", "billing", "--nack");
  await expect.poll(async () => (await cluster.command("receive", "payments", "--group", "billing").catch(() => null))?.message_id, { timeout: 60_000 }).toBe(id);
  return id;
}

async function sendPayments(cluster: Cluster): Promise<void> {
  for (let order = 4712; order < 4740; order++) {
    const state = order % 7 === 0 ? "refunded" : "paid";
    const body = JSON.stringify({ order, state, amount: ((order * 3719) % 20_000) / 100, currency: "EUR" });
    await send(cluster, "payments", { body, tag: state, keys: [`order-${order}`] });
  }
}

test("docs/images", async ({ page, cluster }) => {
  for (const [name, type] of [["orders", "TOPIC_TYPE_NORMAL"], ["shipments", "TOPIC_TYPE_FIFO"], ["payments", "TOPIC_TYPE_NORMAL"]]) {
    await cluster.api("POST", "/topics", { name, type });
  }
  for (const name of ["warehouse", "billing"]) await cluster.api("POST", "/groups", { name, start_from: "START_FROM_FIRST" });
  await cluster.api("POST", "/groups", { name: "carriers", fifo: true, start_from: "START_FROM_FIRST" });
  const bench = (...args: string[]) => cluster.begin("bench", "e2e", "--seconds", `${TRAFFIC_S + 60}`, ...args);
  const clients = [
    bench("--topic", "orders", "--group", "warehouse", "--rate", "120"),
    bench("--topic", "shipments", "--group", "carriers", "--rate", "40", "--message-groups", "50"),
  ];
  try {
    const id = await sendOrder(cluster);
    await page.emulateMedia({ reducedMotion: "reduce" });
    await page.waitForTimeout(TRAFFIC_S * 1_000);
    await page.goto(`${cluster.http()}/console/`);
    await expect(page.getByRole("region", { name: "All is well" })).toBeVisible({ timeout: 60_000 });
    await shoot(page, cluster, "console-overview", "");
    await shoot(page, cluster, "console-topic", "topics/orders");
    await sendPayments(cluster);
    await shoot(page, cluster, "console-messages", "topics/payments?tab=messages");
    await shoot(page, cluster, "console-group", "cluster/groups/g1");
    await shoot(page, cluster, "console-message", `messages/${id}?topic=payments&group=billing`);
  } finally {
    for (const client of clients) client.kill();
  }
});
