// Different messages can have one id, so links and calls also name the place.
import type { FoundMessage, MessagePlace } from "../../api/types";
import type { Query } from "../../router";

type Placed = Pick<FoundMessage, "topic" | "queue" | "offset" | "due_unix_ms">;

/** A message that is in no queue has no place. */
export function placeOf({ queue, offset }: Placed): MessagePlace | undefined {
  return typeof offset === "number" ? { queue, offset } : undefined;
}

/** The query for the page of exactly this message. */
export function queryOf(message: Placed): Query {
  return { topic: message.topic, ...placeOf(message), due: message.due_unix_ms };
}

export function placeIn(query: URLSearchParams): MessagePlace | undefined {
  const [queue, offset] = [query.get("queue") ?? "", query.get("offset") ?? ""];
  return /^\d+$/.test(queue) && /^\d+$/.test(offset) ? { queue: Number(queue), offset: Number(offset) } : undefined;
}
