// A message in the form, and its conversion for sending.
import type { SendMessageRequest, Topic, TopicType } from "../../api/types";
import { bytes, span } from "../../format";
import type { Texts } from "../../i18n/en";
import { limits } from "../../session";
import { base64Size } from "../../ui";
import { byteLength, encodeBody, type BodyKind } from "./body";

export interface Property {
  /** Identifies a row while the user types. */
  row: number;
  name: string;
  value: string;
}

export interface MessageDraft {
  kind: BodyKind;
  body: string;
  tag: string;
  keys: string;
  properties: Property[];
  message_group: string;
  delay_ms: number | null;
  priority: number | null;
  lite_topic: string;
  timer_key: string;
  /** Receipt handles, separated by commas or white space. */
  receipts: string;
}

export const EMPTY: MessageDraft = {
  kind: "text", body: "", tag: "", keys: "", properties: [], message_group: "", delay_ms: null, priority: 0, lite_topic: "", timer_key: "", receipts: "",
};

// The properties by which an ordinary send names a timer, and acknowledges leases.
const TIMER_KEY = "LEDGERMQ_TIMER_KEY";
const ACKNOWLEDGE = "LEDGERMQ_ACK";

/** The fields that a type of topic has. */
export function fieldsOf(type: TopicType): { group: boolean; delay: boolean; priority: boolean; lite: boolean; mixed: boolean } {
  const mixed = type === "TOPIC_TYPE_MIXED";
  return {
    mixed,
    group: type === "TOPIC_TYPE_FIFO" || mixed,
    delay: type === "TOPIC_TYPE_DELAY" || mixed,
    priority: type === "TOPIC_TYPE_PRIORITY",
    lite: type === "TOPIC_TYPE_LITE",
  };
}

export interface DraftErrors {
  body: string;
  tag: string;
  keys: string;
  /** One for each property. */
  properties: string[];
  message_group: string;
  delay_ms: string;
  priority: string;
  lite_topic: string;
  timer_key: string;
}

/** The errors of a message as texts; "" for a valid field. */
export function draftErrors(draft: MessageDraft, topic: Topic, t: Texts): DraftErrors {
  const s = t.topic.sending;
  const has = fieldsOf(topic.type);
  const isCompacted = topic.settings?.compact === true;
  const group = draft.message_group;
  const needed = (wanted: boolean, value: string) => (wanted && !has.mixed && !value ? t.ui.fillIn : "");
  const most = limits();
  const tooLong = (text: string, bytes: number) => (byteLength(text) > bytes ? s.bytesMost(bytes) : "");
  const wrongDelay = draft.delay_ms !== null && !(draft.delay_ms > 0 && Number.isSafeInteger(draft.delay_ms) && draft.delay_ms <= most.delay_ms);
  const delay = draft.delay_ms === null ? (has.mixed ? "" : t.ui.fillIn) : wrongDelay ? s.delayWrong(span(most.delay_ms, true)) : has.mixed && group ? s.notBoth : "";
  const ofFields = fieldProperties(draft, topic.type).map(([name]) => name);
  return {
    body: bodyError(draft, isCompacted, s),
    tag: draft.tag.includes("|") ? s.tagWrong : "",
    keys: isCompacted && !draft.keys.trim() ? t.ui.fillIn : "",
    properties: draft.properties.map((one, i) => {
      if (!one.name.trim()) return s.nameMissing;
      if (ofFields.includes(one.name.trim())) return s.nameTwice;
      if (i >= most.properties) return s.propertiesMany(most.properties);
      return draft.properties.findIndex((other) => other.name.trim() === one.name.trim()) < i ? s.nameTwice : "";
    }),
    message_group: needed(has.group, group) || (has.group ? tooLong(group, most.message_group_bytes) : ""),
    delay_ms: has.delay ? delay : "",
    priority: has.priority && !(Number.isInteger(draft.priority) && (draft.priority ?? -1) >= 0) ? s.priorityWrong : "",
    lite_topic: needed(has.lite, draft.lite_topic) || (has.lite ? tooLong(draft.lite_topic, most.lite_topic_bytes) : ""),
    timer_key: has.mixed && draft.timer_key && draft.delay_ms === null ? s.timerKeyAlone : "",
  };
}

/** In a compacted topic, an empty body deletes the key. */
function bodyError(draft: MessageDraft, canBeEmpty: boolean, t: Texts["topic"]["sending"]): string {
  const encoded = encodeBody(draft.kind, draft.body);
  if (!("wrong" in encoded)) {
    const [size, most] = [base64Size(encoded.base64), limits().body_bytes];
    return size > most ? t.bodyLong(bytes(size), bytes(most)) : "";
  }
  return { empty: canBeEmpty ? "" : t.bodyEmpty, json: t.jsonWrong(encoded.why), base64: t.base64Wrong, hex: t.hexWrong }[encoded.wrong];
}

export function hasErrors(errors: DraftErrors): boolean {
  const { properties, ...rest } = errors;
  return Object.values(rest).some(Boolean) || properties.some(Boolean);
}

/** The properties that have fields of their own. */
function fieldProperties(draft: MessageDraft, type: TopicType): [name: string, value: string][] {
  const has = fieldsOf(type);
  const properties: [string, string][] = [];
  const receipts = draft.receipts.split(/[\s,]+/).filter(Boolean);
  if (has.delay && draft.timer_key) properties.push([TIMER_KEY, draft.timer_key]);
  if (!has.lite && receipts.length) properties.push([ACKNOWLEDGE, receipts.join(",")]);
  return properties;
}

/** The request for sending. Fields that the topic does not have are left out. */
export function requestOf(draft: MessageDraft, type: TopicType): SendMessageRequest {
  const has = fieldsOf(type);
  const encoded = encodeBody(draft.kind, draft.body);
  const request: SendMessageRequest = { body: "base64" in encoded ? encoded.base64 : "" };
  if (draft.tag) request.tag = draft.tag;
  const keys = draft.keys.split(/\s+/).filter(Boolean);
  if (keys.length) request.keys = keys;
  const properties = [...draft.properties.map((p) => [p.name.trim(), p.value]), ...fieldProperties(draft, type)];
  if (properties.length) request.properties = Object.fromEntries(properties);
  if (has.group && draft.message_group) request.message_group = draft.message_group;
  if (has.delay && draft.delay_ms !== null) request.delay_ms = draft.delay_ms;
  if (has.priority && draft.priority !== null) request.priority = draft.priority;
  if (has.lite) request.lite_topic = draft.lite_topic;
  return request;
}
