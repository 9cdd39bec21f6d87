import type { VNode } from "preact";
import type { Topic, TopicType } from "../../api/types";
import { bytes, span } from "../../format";
import { useText } from "../../i18n";
import { defaults, limits } from "../../session";
import { BytesField, CheckField, DurationField, NumberField, TextField } from "../../ui";
import { acknowledgedKeptMs, canCompact, kindOf, OF_COMPACTION, plainSettings, textsOf, type Setting, type SettingsDraft, type SettingsErrors } from "./settings";
import { TierField } from "./TierField";

/** The fields of a topic's settings. Those for lite topics, compaction and the backlog are shown only if the topic can have them. */
export function SettingsFields(props: {
  draft: SettingsDraft;
  onChange: (draft: SettingsDraft) => void;
  errors: SettingsErrors;
  type: TopicType;
  lead: string;
  /** The topic to change. Missing: a new one. Compaction can be chosen only for a new one. */
  topic?: Topic;
}): VNode {
  const t = useText().topics.settings;
  const { draft, errors } = props;
  const { dedup_window_min_ms, dedup_window_max_ms, lite_idle_min_ms } = limits();
  const { retention_ms, log_bytes, dedup_window_ms } = defaults();
  const hints: Partial<Record<Setting, string>> = {
    retention_ms: draft.keep_unacknowledged ? t.retentionKeptHint(span(acknowledgedKeptMs(draft), true)) : t.retention_msHint(span(retention_ms, true)),
    retention_bytes: t.retention_bytesHint(log_bytes ? `${bytes(log_bytes)} ${t.ofLogs}` : t.noLimit),
    dedup_window_ms: t.dedup_window_msHint(span(dedup_window_min_ms, true), span(dedup_window_max_ms, true), span(dedup_window_ms, true)),
    lite_idle_ms: t.lite_idle_msHint(span(lite_idle_min_ms, true)),
  };
  const field = (key: Setting) => {
    const { label, hint } = textsOf(key, t);
    const value = draft[key];
    const onChange = (value: SettingsDraft[Setting]) => props.onChange({ ...draft, [key]: value });
    const common = { label, hint: hints[key] ?? hint, onChange, error: errors[key] ?? "" };
    if (typeof value === "boolean") return <CheckField key={key} {...common} value={value} />;
    if (typeof value === "string") return <TextField key={key} {...common} value={value} mono />;
    if (kindOf(key) === "time") return <DurationField key={key} {...common} value={value} />;
    if (kindOf(key) === "size") return <BytesField key={key} {...common} value={value} />;
    return <NumberField key={key} {...common} value={value} min={0} />;
  };
  return (
    <fieldset class="fields">
      <legend>{t.title}</legend>
      <p class="hint">{props.lead}</p>
      <div class="field-row">{plainSettings(props.type).map(field)}</div>
      <CheckField
        label={t.keep_unacknowledged}
        hint={props.topic?.settings?.keep_unacknowledged && !draft.keep_unacknowledged ? t.keepEnds : t.keep_unacknowledgedHint}
        value={draft.keep_unacknowledged}
        onChange={(keep) => props.onChange({ ...draft, keep_unacknowledged: keep, max_backlog: keep ? (props.topic?.settings?.max_backlog ?? null) : null })}
      />
      {draft.keep_unacknowledged && <div class="field-row">{field("max_backlog")}</div>}
      {!props.topic && canCompact(props.type) && field("compact")}
      {draft.compact && canCompact(props.type) && <div class="field-row">{OF_COMPACTION.map(field)}</div>}
      <TierField draft={draft} type={props.type} topic={props.topic} onChange={(tier) => props.onChange({ ...draft, tier })} />
    </fieldset>
  );
}
