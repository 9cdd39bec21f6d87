// The confirmation of a skip has the numbers of the time at which it opens.
import { makeGroup, makeTopic, send } from "../support/broker";
import { expect, test } from "../support/fixtures";

test("the confirmation of a skip counts the messages that came after the preview", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  const group = await makeGroup(cluster);
  for (let sent = 0; sent < 3; sent++) await send(cluster, topic);
  await cluster.command("receive", topic, "--group", group, "--max", "1");
  await page.goto(`${cluster.http()}/console/groups/${group}?topic=${topic}`);
  await page.getByRole("tab", { name: "Skip" }).click();
  await page.getByRole("button", { name: "Preview", exact: true }).click();
  await expect(page.getByText("2 messages are skipped")).toBeVisible();

  for (let sent = 0; sent < 3; sent++) await send(cluster, topic);
  await page.getByRole("button", { name: "Skip", exact: true }).click();
  await expect(page.getByRole("dialog")).toContainText("5 messages are skipped");
});
