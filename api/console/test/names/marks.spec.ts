// The lists of topics and consumer groups: their marks, and their figures beside long names.
import { makeGroup, makeTopic, send, unique } from "../support/broker";
import { Cluster } from "../support/cluster";
import { expect, isAccessible, test } from "../support/fixtures";
import { fact, row } from "../support/forms";

test("a long name leaves rate and lag in sight", async ({ page, cluster }) => {
  const [topic, group] = [unique("long").padEnd(127, "W"), unique("long").padEnd(120, "W")];
  await makeTopic(cluster, { name: topic });
  await makeGroup(cluster, { name: group });
  for (let sent = 0; sent < 2; sent++) await send(cluster, topic);
  await cluster.command("receive", topic, "--group", group, "--max", "1");
  for (const [place, table, name, figures] of [["topics", "Topics", topic, ["Rate in", "Lag"]], ["groups", "Consumer groups", group, ["Lag", "Ready"]]] as const) {
    await page.goto(`${cluster.http()}/console/${place}?q=${name}`);
    await expect(row(page, table, name).getByRole("link", { name: group })).toBeVisible();
    for (const width of [1_280, 1_100]) {
      await page.setViewportSize({ width, height: 900 });
      for (const figure of figures) await expect(page.getByRole("columnheader", { name: figure, exact: true })).toBeInViewport({ ratio: 0.99 });
    }
    await page.setViewportSize({ width: 360, height: 900 });
    expect(await page.locator(".table-box").evaluate((box) => box.scrollWidth - box.clientWidth), "nothing sticks out sideways").toBeLessThanOrEqual(0);
  }
  await cluster.api("DELETE", `/groups/${group}`);
  await cluster.api("DELETE", `/topics/${topic}`);
});

test("compacted topics have a mark, and copies until they are promoted", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { settings: { compact: true } });
  const target = await Cluster.start(1);
  try {
    const plain = await makeTopic(target);
    await target.api("POST", "/mirrors", { name: "east", from: [cluster.grpc()], topics: [topic] });
    const state = async () => (await target.api("GET", "/mirrors")).mirrors[0].copies[0]?.state;
    await expect.poll(state, { timeout: 60_000 }).toBe("copying");

    await page.goto(`${target.http()}/console/topics`);
    await expect(row(page, "Topics", topic).locator(".badge")).toHaveText(["Normal", "Copy", "Compacted"]);
    await expect(row(page, "Topics", plain).locator(".badge")).toHaveText(["Mixed"]);
    await page.getByRole("searchbox").fill("copy");
    await expect(row(page, "Topics", plain)).toHaveCount(0);
    await page.getByRole("link", { name: topic }).click();
    await expect(page.getByText(/^Mirror east copies this topic from .+ until it is promoted\./)).toBeVisible();
    await expect(fact(page, "Type").locator(".badge")).toHaveText(["Normal", "Copy", "Compacted"]);
    await isAccessible(page);

    await target.api("POST", "/mirrors/east/promote", { now: true });
    await expect.poll(state, { timeout: 60_000 }).toBe("promoted");
    await Promise.all([page.waitForResponse("**/api/v1/mirrors"), page.reload()]);
    await expect(fact(page, "Type").locator(".badge")).toHaveText(["Normal", "Compacted"]);
  } finally {
    await target.stop();
  }
});
