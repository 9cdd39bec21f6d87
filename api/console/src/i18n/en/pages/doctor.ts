import { number } from "../../../format";
import { plural } from "../../plural";

const doctor = {
  title: "Doctor",
  lead: "The results of the cluster's health checks, which run every 10 seconds.",
  findings: "Findings",
  worst: { ok: "Everything is OK", warn: "Something needs attention", unknown: "Some results are unknown", bad: "Something is wrong" },
  summary: (bad: number, warn: number, ok: number) => `${number(bad)} critical, ${plural(warn, "warning", "warnings")}, ${number(ok)} in order`,
  unknown: (count: number) => `, ${number(count)} unknown`,
  level: "Level",
  check: "Check",
  place: "Where",
  found: "Found",
  advice: "Advice",
  show: "Show",
  all: "all",
  alertsOnly: "only what needs attention",
  empty: "No check has run yet.",
  emptyAlerts: "Nothing needs attention.",
  showAll: "Show all findings",
  now: "Check now",
  // All other checks have the names that the node sends.
  checks: { "old messages": "tiered storage" } as Readonly<Record<string, string>>,
  places: {
    cluster: "cluster",
    topic: (name: string) => `topic ${name}`,
    consumers: (name: string) => `consumer group ${name}`,
    replica: (group: string, node: string) => `${group} of ${node}`,
  },
  go: {
    group: (name: string) => `Open Raft group ${name}`,
    nodes: (_name: string) => "Open the nodes",
    topic: (name: string) => `Open topic ${name}`,
    rebalance: (_name: string) => "Rebalance …",
    level: (_name: string) => "Raise the feature level …",
    stuck: (_name: string) => "Open the stuck messages",
    mirrors: (_name: string) => "Open the mirrors",
    oldMessages: (_name: string) => "Open the tiered storage",
  },
};

export default doctor;
