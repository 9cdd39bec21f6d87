// Dead letters as a file: a line of JSON for each, as the HTTP API has it.
import { deadLetters } from "../../api/calls";
import type { DeadLetter, ListDeadLettersRequest } from "../../api/types";
import { download, type StepsControl } from "../../ui";

// A blob, unlike a string, need not stay in the page's memory.
const linesOf = (letters: readonly DeadLetter[]): Blob => new Blob(letters.map((letter) => `${JSON.stringify(letter)}\n`));

/** Downloads these dead letters. */
export function exportSome(group: string, letters: readonly DeadLetter[]): void {
  download([linesOf(letters)], `dead-letters-${group}.jsonl`);
}

/** Downloads all matching dead letters. After a stop or an error the file has those that were read, and its name says so. */
export async function exportAll(control: StepsControl, group: string, filter: ListDeadLettersRequest): Promise<void> {
  const parts: Blob[] = [];
  let [cursor, done, isWhole] = ["", 0, false];
  try {
    while (!isWhole && !control.stopped) {
      const page = await deadLetters.list(group, { ...filter, cursor });
      parts.push(linesOf(page.dead_letters));
      [cursor, done, isWhole] = [page.cursor, done + page.dead_letters.length, page.cursor === ""];
      control.tell({ done });
    }
  } finally {
    if (isWhole || done > 0) download(parts, `dead-letters-${group}${isWhole ? "" : "-incomplete"}.jsonl`);
  }
}
