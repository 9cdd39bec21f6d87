import type { ComponentChildren, VNode } from "preact";
import type { Level } from "../api/types";
import { useText } from "../i18n";
import { Icon, type IconName } from "./Icon";

/** The tone of a state: from good to bad. */
export type Tone = "ok" | "warn" | "bad" | "info" | "neutral";

const ICONS: Record<Tone, IconName | null> = { ok: "ok", warn: "warn", bad: "bad", info: "info", neutral: null };

/** A short state. Each tone also has its own icon, so that colour is not the only difference. */
export function Badge(props: { tone: Tone; children: ComponentChildren; title?: string }): VNode {
  const icon = ICONS[props.tone];
  return (
    <span class={`badge ${props.tone}`} title={props.title}>
      {icon && <Icon name={icon} />}
      {props.children}
    </span>
  );
}

/** The badge for a level of the doctor. */
export function LevelBadge(props: { level: Level; text?: string }): VNode {
  const name = useText().common.level[props.level];
  return <Badge tone={props.level === "unknown" ? "warn" : props.level}>{props.text ?? name}</Badge>;
}
