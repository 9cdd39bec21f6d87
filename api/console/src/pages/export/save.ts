import { download, type StepsControl } from "../../ui";
import type { Format } from "./formats";
import type { Source } from "./sources";

const PAGE = 200;

export interface Saved {
  messages: number;
  /** Whether the file has all messages that were asked for. */
  isWhole: boolean;
}

/** Downloads at most `most` messages as a file. After a stop or an error the file has those that were read, and its name says so. */
export async function save(control: StepsControl, source: Source, format: Format, most: number): Promise<Saved> {
  // A blob, unlike a string, need not stay in the page's memory.
  const parts: Blob[] = [];
  let [head, token, done, isAtEnd, hasGaps] = ["", "", 0, false, false];
  try {
    while (!isAtEnd && !control.stopped) {
      const page = await source.load(token, Math.min(PAGE, most - done));
      const lines = page.messages.map(format.line);
      if (done === 0 && page.messages[0]) head = format.head(page.messages[0]);
      if (source.isNewestFirst) parts.unshift(new Blob(lines.reverse()));
      else parts.push(new Blob(lines));
      [token, done] = [page.next, done + lines.length];
      isAtEnd = token === "" || done >= most;
      hasGaps ||= page.hasGaps === true;
      control.tell({ done });
    }
  } finally {
    if (done > 0) download([head, ...parts], `${source.name}${isAtEnd && !hasGaps ? "" : "-incomplete"}.${format.ending}`);
  }
  return { messages: done, isWhole: isAtEnd && !hasGaps };
}
