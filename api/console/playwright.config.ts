// The console in a real browser (Debian's Chromium), over real clusters: `make check-console`.
import { defineConfig } from "@playwright/test";

export default defineConfig({
  testDir: "test",
  outputDir: process.env["CONSOLE_ARTIFACTS"] ?? "../../target/console",
  // Each worker has clusters of its own; two are what two cores carry, since tests wait a lot.
  workers: Number(process.env["CONSOLE_WORKERS"] ?? 2),
  retries: 0,
  timeout: 120_000,
  expect: { timeout: 20_000 },
  reporter: [["list"]],
  use: {
    locale: "en-GB",
    timezoneId: "Europe/Berlin",
    viewport: { width: 1280, height: 900 },
    screenshot: "only-on-failure",
    // Recording takes a quarter of the processor time. To see the steps of a test that fails: ARGS="FILE --trace on".
    trace: "off",
    launchOptions: {
      // The same engine without windows, tabs and profiles: it needs about half the processor time of the whole browser.
      executablePath: process.env["CHROMIUM"] ?? "/usr/bin/chromium-headless-shell",
      args: [
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
      ],
    },
  },
});
