// Exports by the page.
import { readFile } from "node:fs/promises";
import type { Page } from "@playwright/test";

export interface ExportedFile {
  name: string;
  path: string;
  text: string;
  /** The dialog's last words. */
  said: string;
}

/** Submits the open export dialog, and closes it. */
export async function exportAs(page: Page, format: string): Promise<ExportedFile> {
  const dialog = page.getByRole("dialog", { name: "Export messages" });
  await dialog.getByLabel("Format").selectOption(format);
  const [file] = await Promise.all([page.waitForEvent("download"), dialog.getByRole("button", { name: "Export" }).click()]);
  const said = await dialog.getByRole("status").filter({ hasText: /./ }).innerText();
  await page.keyboard.press("Escape");
  const path = await file.path();
  return { name: file.suggestedFilename(), path, text: await readFile(path, "utf8"), said };
}

export const records = (jsonLines: string): any[] => jsonLines.trim().split("\n").map((line) => JSON.parse(line));
