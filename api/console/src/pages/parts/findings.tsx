import type { VNode } from "preact";
import type { Finding, Level } from "../../api/types";
import { useText } from "../../i18n";
import type { Query } from "../../router";
import { Link } from "../../ui";

/** The order of levels, worst first. */
export const SEVERITY: Record<Level, number> = { bad: 0, unknown: 1, warn: 2, ok: 3 };

/** The findings that need attention, worst first. */
export function alertsOf(findings: readonly Finding[]): Finding[] {
  return findings.filter((f) => f.level !== "ok").sort((a, b) => SEVERITY[a.level] - SEVERITY[b.level]);
}

/** The number of findings of each level. */
export function countLevels(findings: readonly Finding[]): Record<Level, number> {
  const counts: Record<Level, number> = { bad: 0, unknown: 0, warn: 0, ok: 0 };
  for (const finding of findings) counts[finding.level] += 1;
  return counts;
}

/** Keys for findings. They stay the same when only numbers in a finding change. */
export function findingKeys(findings: readonly Finding[]): Map<Finding, string> {
  const seen = new Map<string, number>();
  return new Map(findings.map((finding) => {
    const name = JSON.stringify([finding.check, finding.place]);
    const nth = seen.get(name) ?? 0;
    seen.set(name, nth + 1);
    return [finding, `${name} ${nth}`];
  }));
}

// "topic orders"
const TOPIC = /^topic (.+)$/;
const CONSUMERS = /^consumer group (.+)$/;
// "g1", or "g1 of node2 (2)"
const GROUP = /^(meta|g\d+)(?: of (.*))?$/;

/** The subject of a finding, for people. */
export function usePlaceOf(): (finding: Finding) => string {
  const t = useText().doctor.places;
  return ({ place }) => {
    if (place === "cluster") return t.cluster;
    const topic = TOPIC.exec(place)?.[1];
    if (topic) return t.topic(topic);
    const consumers = CONSUMERS.exec(place)?.[1];
    if (consumers) return t.consumers(consumers);
    const [, group, node] = GROUP.exec(place) ?? [];
    return group && node ? t.replica(group, node) : place;
  };
}

/** Whether the text of a finding is a whole sentence that names its consumer group or topic. */
export const namesItsPlace = ({ check, place }: Finding): boolean => check === "stuck" && place !== "cluster";

type Where = "group" | "nodes" | "topic" | "rebalance" | "level" | "stuck" | "oldMessages" | "mirrors";

interface Target {
  where: Where;
  to: string;
  params?: Record<string, string>;
  query?: Query;
}

const NODE_CHECKS = ["nodes", "disk", "clocks", "versions", "fsync", "certificate", "memory", "open files", "file system", "retention"];

/** The page with details or actions for a finding, if there is one. */
export function targetOf(finding: Finding): Target | null {
  const { check, place } = finding;
  if (check === "spread") return { where: "rebalance", to: "cluster", query: { do: "rebalance" } };
  if (check === "stuck") return { where: "stuck", to: "stuck" };
  if (check === "mirrors") return { where: "mirrors", to: "mirrors" };
  if (check === "old messages") return { where: "oldMessages", to: "old-messages" };
  if (check === "feature level") return { where: "level", to: "cluster", query: { do: "feature-level" } };
  const topic = TOPIC.exec(place)?.[1];
  if (topic) return { where: "topic", to: "topics/:name", params: { name: topic } };
  const group = GROUP.exec(place)?.[1];
  if (group) return { where: "group", to: "cluster/groups/:group", params: { group } };
  return NODE_CHECKS.includes(check) ? { where: "nodes", to: "cluster" } : null;
}

/** A link to the page for a finding, if there is one. */
export function FindingLink(props: { finding: Finding }): VNode | null {
  const t = useText().doctor.go;
  const target = targetOf(props.finding);
  if (!target) return null;
  return <Link to={target.to} params={target.params} query={target.query}>{t[target.where](target.params?.["group"] ?? target.params?.["name"] ?? "")}</Link>;
}

/** A text of the doctor, with its commands as code. */
export function Prose(props: { text: string }): VNode {
  // Every second part is between backquotes.
  return <>{props.text.split("`").map((part, i) => (i % 2 ? <code key={i}>{part}</code> : part))}</>;
}
