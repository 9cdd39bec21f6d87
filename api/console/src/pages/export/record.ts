// A message as it is written to a file. The fields are those of `ledgermq dlq export`, which `ledgermq send --from-file` reads.
import type { DeadLetter, FailedAttempt, FoundMessage } from "../../api/types";
import { limits } from "../../session";
import { decodeBase64, unpack } from "../../ui";

/** A message to export. */
export interface Exported {
  /** Its id, place and times. A send uses only the due time, the priority, the lite topic and the trace context. */
  facts: Record<string, string | number | boolean | null>;
  /** Only a dead letter has them. */
  failures?: readonly FailedAttempt[];
  tag: string;
  keys: readonly string[];
  message_group: string | null;
  properties: Record<string, string>;
  body: Uint8Array;
  /** Whether the body is still compressed: it is damaged, or too large to send otherwise. */
  gzip: boolean;
  /** The flag that a producer of RocketMQ 4 has set. */
  rocketmq_flag: number | null;
  /** lz4 or zstd, if the body still has this compression. */
  rocketmq_compression: string | null;
  /** Whether the end of the body is missing. A send refuses such a message. */
  body_truncated: boolean;
}

// The broker adds these to a message. Other fields have the message group and the flags of RocketMQ 4.
const BROKER_PROPERTIES = ["__SHARDINGKEY", "__transactionId__", "MQ2_FLAG"];

export async function ofMessage(message: FoundMessage): Promise<Exported> {
  const { message_id, topic, queue, offset, stored_unix_ms, due_unix_ms, in_transaction, given_up } = message;
  const state = given_up ? "transaction_expired" : in_transaction ? "in_transaction" : due_unix_ms ? "delayed" : "stored";
  const facts = { message_id, topic, queue, offset: offset ?? null, stored_unix_ms, due_unix_ms: due_unix_ms ?? null, state };
  return { facts: { ...facts, ...sentFacts(message) }, ...(await contentOf(message)), body_truncated: message.body_truncated };
}

export async function ofDeadLetter(letter: DeadLetter): Promise<Exported> {
  const resent_offset = letter.resent_offset ?? null;
  const state = letter.discarded ? "discarded" : letter.retried ? "retried" : resent_offset === null ? "open" : "resent";
  const facts = {
    message_id: letter.message_id,
    topic: letter.topic,
    queue: letter.topic_queue,
    offset: letter.topic_offset,
    attempts: letter.attempts,
    is_copy: letter.is_copy,
    dead_lettered_unix_ms: letter.dead_lettered_unix_ms,
    dead_letter_queue: letter.queue,
    dead_letter_offset: letter.offset,
    resent_offset,
    resent_unix_ms: resent_offset === null ? null : letter.resent_unix_ms,
    state,
    ...sentFacts(letter),
    handled_unix_ms: state === "open" ? null : letter.resent_unix_ms,
  };
  return { facts, failures: letter.failures, ...(await contentOf(letter)), body_truncated: false };
}

function sentFacts(message: FoundMessage | DeadLetter): Exported["facts"] {
  return { priority: message.priority ?? null, lite_topic: message.lite_topic ?? null, trace_context: message.trace_context ?? null };
}

/** The parts that the producer chose. A body is unpacked only if its client compressed it: an application may send a gzip file. */
async function contentOf(message: FoundMessage | DeadLetter): Promise<Omit<Exported, "facts" | "body_truncated">> {
  const sent = decodeBase64(message.body);
  const unpacked = message.gzip ? await unpack(sent) : null;
  const plain = unpacked?.gzip === "done" && unpacked.bytes.length <= limits().body_bytes ? unpacked.bytes : null;
  return {
    tag: message.tag ?? "",
    keys: message.keys,
    message_group: message.message_group || null,
    properties: Object.fromEntries(Object.entries(message.properties).filter(([name]) => !BROKER_PROPERTIES.includes(name))),
    body: plain ?? sent,
    gzip: message.gzip && plain === null,
    rocketmq_flag: message.rocketmq_flag ?? null,
    rocketmq_compression: message.rocketmq_compression ?? null,
  };
}
