// The messages of an export, page by page.
import { deadLetters, messages, topics } from "../../api/calls";
import type { DeadLetter, ListDeadLettersRequest, ListMessagesRequest, QueryMessagesRequest } from "../../api/types";
import { ofDeadLetter, ofMessage, type Exported } from "./record";

export interface ExportPage {
  messages: Exported[];
  /** The token of the next page; empty: this is the last page. */
  next: string;
  /** Whether the node left out messages that no later page has. */
  hasGaps?: boolean;
}

export interface Source {
  /** The file's name, without its ending. */
  name: string;
  /** Whether the pages begin with the newest message. A file begins with the oldest, so that a send keeps the order. */
  isNewestFirst?: boolean;
  /** Loads the page with this token (empty: the first), of at most `limit` messages. */
  load: (token: string, limit: number) => Promise<ExportPage>;
}

// Larger than any body.
const WHOLE_BODIES = 2 ** 31 - 1;

/** The messages of a topic that meet the conditions. */
export function newestOf(topic: string, conditions: ListMessagesRequest): Source {
  const load = async (continuation: string, limit: number): Promise<ExportPage> => {
    const page = await topics.newest(topic, { ...conditions, limit, continuation, body_bytes: WHOLE_BODIES });
    return { messages: await inTurn(page.messages, ofMessage), next: page.continuation, hasGaps: page.incomplete || page.compressed > 0 };
  };
  return { name: `messages-${topic}`, isNewestFirst: true, load };
}

/** All results of a search. */
export function resultsOf(request: QueryMessagesRequest): Source {
  const load = async (continuation: string, limit: number): Promise<ExportPage> => {
    const page = await messages.query({ ...request, limit, continuation });
    // At the end of a queue there is still a token, for messages that come later.
    const next = page.messages.length > 0 || page.incomplete ? (page.continuation ?? "") : "";
    return { messages: await inTurn(page.messages, ofMessage), next, hasGaps: page.incomplete && next === "" };
  };
  return { name: `messages-${request.topic}`, load };
}

/** The chosen dead letters of a consumer group; if none is chosen, all that match the filter. */
export function deadLettersOf(group: string, chosen: readonly DeadLetter[], filter: ListDeadLettersRequest): Source {
  const load = async (cursor: string, limit: number): Promise<ExportPage> => {
    const page = chosen.length > 0 ? { dead_letters: chosen, cursor: "" } : await deadLetters.list(group, { ...filter, cursor, limit });
    return { messages: await inTurn(page.dead_letters, ofDeadLetter), next: page.cursor };
  };
  return { name: `dead-letters-${group}`, load };
}

/** Unpacks one body at a time. */
async function inTurn<T>(all: readonly T[], convert: (one: T) => Promise<Exported>): Promise<Exported[]> {
  const converted = [];
  for (const one of all) converted.push(await convert(one));
  return converted;
}
