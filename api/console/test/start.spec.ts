// How long it takes until there is something to see.
import type { Page } from "@playwright/test";
import { expect, test } from "./support/fixtures";

// A trace takes longer than what is traced.
test.use({ trace: "off" });

test("it is there in a moment", async ({ page, cluster }) => {
  // When the page that was asked for stands, not only its frame.
  await page.addInitScript(() => {
    const seen = new MutationObserver(() => {
      if (!document.querySelector("h1")) return;
      seen.disconnect();
      performance.mark("heading");
    });
    seen.observe(document, { childList: true, subtree: true });
  });
  await page.goto(`${cluster.http()}/console/`);
  await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
  const frames: number[] = [];
  const headings: number[] = [];
  for (let tries = 0; tries < 7; tries++) {
    await page.reload();
    await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
    frames.push(await startOf(page, "first-contentful-paint"));
    headings.push(await startOf(page, "heading"));
  }
  const shown = (times: number[]) => times.map((time) => time.toFixed(0)).join(", ");
  console.log(`first contentful paint: ${shown(frames)} ms; the page itself: ${shown(headings)} ms`);
  // The best of them, because others work on this machine at the same time. Beside other checks only a gross slowdown counts.
  const most = Number(process.env["LEDGERMQ_SLOW"] ?? 1) > 1 ? 2000 : 100;
  expect(Math.min(...frames)).toBeLessThan(most);
  expect(Math.min(...headings)).toBeLessThan(most);
});

function startOf(page: Page, name: string): Promise<number> {
  return page.evaluate((of) => performance.getEntriesByName(of)[0]?.startTime ?? Infinity, name);
}
