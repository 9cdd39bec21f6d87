// The effect of a reset, from the current cursors of a consumer group and the node's preview.
import type { GroupQueueStatus, ResetOffsetResponse } from "../../api/types";

export interface Move {
  queue: number;
  /** Null: the group has no cursor yet, and its start is not known before its first receive. */
  from: number | null;
  to: number;
  begun: boolean;
  /** Acknowledged messages that would be delivered again. */
  again: number;
  /** Unacked messages that would not be delivered. */
  skipped: number;
  /** Whether both numbers are upper limits. */
  atMost: boolean;
  /** Whether the group would read a part of the queue again, even if it has acknowledged nothing there. */
  rewinds: boolean;
}

export interface Moves {
  moves: Move[];
  again: number;
  skipped: number;
  /** Queues in which the group has no cursor yet, and would start there. */
  begins: number;
  in_flight: number;
}

/** `fromFirst`: without a cursor the group starts with the first message. */
export function movesOf(now: readonly GroupQueueStatus[], preview: ResetOffsetResponse, fromFirst: boolean): Moves {
  const sum: Moves = { moves: [], again: 0, skipped: 0, begins: 0, in_flight: 0 };
  for (const { queue, delivered_again: again, skipped, at_most: atMost } of preview.effects) {
    // Both lists have every queue, in order.
    const [status, target] = [now[queue], preview.queues[queue]];
    if (!status || !target) continue;
    // Deleted messages cannot be delivered again.
    const from = status.has_cursor || fromFirst ? Math.max(status.acked_offset, status.first_offset) : null;
    const to = target.acked_offset;
    const move = { queue, from, to, begun: status.has_cursor, again, skipped, atMost, rewinds: status.has_cursor && to < status.next_offset };
    sum.moves.push(move);
    sum.again += move.again;
    sum.skipped += move.skipped;
    sum.begins += status.has_cursor ? 0 : 1;
    sum.in_flight += status.in_flight;
  }
  return sum;
}
