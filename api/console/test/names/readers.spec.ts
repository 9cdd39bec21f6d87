// The list of topics takes the readers of a topic from the lags.
import { makeTopic } from "../support/broker";
import { expect, test } from "../support/fixtures";

test("the readers of a topic are unknown while a broker group does not answer", async ({ page, ownNode }) => {
  const topic = await makeTopic(ownNode);
  await page.route(/\/api\/v1\/lags(\?|$)/, (route) => route.fulfill({ json: { lags: [], silent_groups: ["g1"] } }));
  await page.goto(`${ownNode.http()}/console/topics`);
  await expect(page.getByText("Lags are unknown now.")).toBeVisible();
  const row = page.getByRole("row").filter({ hasText: topic });
  await expect(row).toBeVisible();
  await expect(row).not.toContainText("none");
});
