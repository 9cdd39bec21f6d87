// A topic's settings in the form, and their conversion for sending.
import { TOPIC_SETTINGS } from "../../api/admin";
import type { TopicSettings, TopicType } from "../../api/types";
import { span } from "../../format";
import type { Texts } from "../../i18n/en";
import { defaults, limits } from "../../session";

export type Setting = keyof typeof TOPIC_SETTINGS;
const SETTINGS = Object.keys(TOPIC_SETTINGS) as Setting[];

/** The value of a setting that is not set, by its type. */
const UNSET = { number: null as number | null, string: "", boolean: false };

export type SettingsDraft = { [K in Setting]: (typeof UNSET)[(typeof TOPIC_SETTINGS)[K]["type"]] };
export type SettingsErrors = Partial<Record<Setting, string>>;

/** Converts settings for editing. */
export function draftOf(settings: TopicSettings | null | undefined): SettingsDraft {
  return Object.fromEntries(SETTINGS.map((key) => [key, settings?.[key] ?? UNSET[TOPIC_SETTINGS[key].type]])) as SettingsDraft;
}

/** The settings that only a compacted topic has. */
export const OF_COMPACTION: Setting[] = ["compact_after_ms", "deletes_kept_ms"];

const WITH_OWN_PLACE: Setting[] = ["compact", ...OF_COMPACTION, "keep_unacknowledged", "max_backlog", "tier"];

/** The settings of a topic of this type, except those that depend on each other, which have places of their own. */
export const plainSettings = (type: TopicType): Setting[] =>
  SETTINGS.filter((key) => (key === "lite_idle_ms" ? type === "TOPIC_TYPE_LITE" : !WITH_OWN_PLACE.includes(key)));

const ACKNOWLEDGED_KEPT_MS = 60_000;

/** The default retention of a topic that keeps unacknowledged messages. A deduplication property needs its messages for the window. */
export const acknowledgedKeptMs = (draft: SettingsDraft): number =>
  Math.max(ACKNOWLEDGED_KEPT_MS, draft.dedup_property ? draft.dedup_window_ms || defaults().dedup_window_ms : 0);

/** The kind of a setting's value. A number has its unit in its name. */
export const kindOf = (key: Setting) => (key.endsWith("_ms") ? "time" : key.includes("bytes") ? "size" : TOPIC_SETTINGS[key].type);

/** The label and the hint of a setting. One without texts has its name and its comment from admin.proto. */
export function textsOf(key: Setting, t: Record<string, unknown>): { label: string; hint: string } {
  const or = (text: unknown, otherwise: string) => (typeof text === "string" ? text : otherwise);
  return { label: or(t[key], key), hint: or(t[`${key}Hint`], TOPIC_SETTINGS[key].comment) };
}

/** Whether a topic of this type can be compacted. */
export const canCompact = (type: TopicType): boolean => type === "TOPIC_TYPE_NORMAL" || type === "TOPIC_TYPE_FIFO";

/** Whether the old messages of a topic with this type and these settings can be in an object store. */
export const canTier = (type: TopicType, draft: SettingsDraft): boolean => type !== "TOPIC_TYPE_LITE" && !(draft.compact && canCompact(type));

/** The settings that apply to a new topic of this type. The form may have others from before the type was chosen. */
export function settingsFor(type: TopicType, draft: SettingsDraft): SettingsDraft {
  const compact = draft.compact && canCompact(type);
  return {
    ...draft,
    lite_idle_ms: type === "TOPIC_TYPE_LITE" ? draft.lite_idle_ms : null,
    compact,
    compact_after_ms: compact ? draft.compact_after_ms : null,
    deletes_kept_ms: compact ? draft.deletes_kept_ms : null,
  };
}

/** The changed settings. Removed ones are 0 or "". The form may ask for an object store that the type excludes. */
export function changedSettings(before: SettingsDraft, draft: SettingsDraft, type: TopicType): TopicSettings {
  const wanted = { ...draft, tier: before.tier || (draft.tier && canTier(type, draft)) };
  const sent = (value: SettingsDraft[Setting]) => (typeof value === "string" ? value.trim() : (value ?? 0));
  return Object.fromEntries(SETTINGS.filter((key) => sent(wanted[key]) !== (before[key] ?? 0)).map((key) => [key, sent(wanted[key])]));
}

/**
 * The errors of the form as texts. Unchanged values are not sent, so they have none: other programs can set numbers above 2^53, which
 * this one would round.
 */
export function settingsErrors(before: SettingsDraft, draft: SettingsDraft, type: TopicType, t: Texts["topics"]["settings"]): SettingsErrors {
  const errors: SettingsErrors = {};
  for (const key of SETTINGS) {
    const value = draft[key];
    if (typeof value === "number" && value !== before[key] && (!Number.isSafeInteger(value) || value < 0)) errors[key] = t.wholeWrong;
  }
  if ((draft.max_messages_per_s ?? 0) > 4_294_967_295) errors.max_messages_per_s = t.messagesWrong;
  const { dedup_window_min_ms: least, dedup_window_max_ms: most, lite_idle_min_ms: shortest } = limits();
  const window = draft.dedup_window_ms ?? 0;
  if (window !== 0 && (window < least || window > most)) errors.dedup_window_ms = t.dedupWrong(span(least, true), span(most, true));
  const idle = draft.lite_idle_ms ?? 0;
  if (type === "TOPIC_TYPE_LITE" && idle !== 0 && idle < shortest) errors.lite_idle_ms = t.liteWrong(span(shortest, true));
  return errors;
}
