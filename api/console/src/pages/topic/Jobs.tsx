import type { VNode } from "preact";
import type { TopicJobs } from "../../api/types";
import { compact } from "../../format";
import { useText } from "../../i18n";
import { Stat, Stats } from "../../ui";

/** The messages of a topic that are not done, by their state. Without `jobs` they are unknown. */
export function Jobs(props: { jobs: TopicJobs | undefined }): VNode {
  const t = useText().topic.jobs;
  const { jobs } = props;
  const shown = (n: number | undefined) => (n === undefined ? "–" : compact(n));
  return (
    <Stats label={t.title}>
      <Stat label={t.waiting} value={shown(jobs?.waiting)} hint={jobs?.consumer_groups === 0 ? t.unread : t.waitingHint} />
      <Stat label={t.running} value={shown(jobs?.running)} hint={t.runningHint} />
      <Stat label={t.delayed} value={shown(jobs?.delayed)} hint={t.delayedHint} />
      <Stat label={t.dead} value={shown(jobs?.dead) + (jobs?.dead_incomplete ? "+" : "")} hint={t.deadHint} />
    </Stats>
  );
}
