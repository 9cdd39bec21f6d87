# Alerts for Prometheus. docs/reference/metrics.md explains the series, docs/alerts.md what to do. `make check-observability`
# checks that each alert fires in its fault, and none on a healthy cluster.
#
# A node that is cut off cannot know that another leader does its overdue work. So the alerts about such work leave out a node
# without a leader, if another node has one.
groups:
  - name: ledgermq-cluster
    rules:
      - alert: NoLeader
        expr: max by (cluster, group) (ledgermq_raft_has_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} has no leader"
          description: >-
            Its queues neither accept nor deliver messages. Start missing nodes until a majority of its voters runs, and check
            the network between the nodes. `ledgermq cluster status` shows the state of each.
          runbook_url: docs/operations.md#alert-NoLeader
      - alert: NodeDown
        expr: max by (cluster) (ledgermq_members) - max by (cluster) (ledgermq_live_nodes) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.cluster }} are unreachable"
          description: >-
            `ledgermq cluster status` shows which. Read the end of the node's log, and start the node again: it catches up by
            itself. After exit code 74 check the disk first.
          runbook_url: docs/operations.md#alert-NodeDown
      - alert: QuorumAtRisk
        expr: >-
          (max by (cluster) (ledgermq_live_nodes) <= floor(max by (cluster) (ledgermq_members) / 2) + 1)
          and (max by (cluster) (ledgermq_live_nodes) < max by (cluster) (ledgermq_members))
          or (max by (cluster) (ledgermq_live_nodes) and on (cluster)
          (max by (cluster, group) (ledgermq_raft_live_voters) <= floor(max by (cluster, group) (ledgermq_raft_voters) / 2) + 1
          and max by (cluster, group) (ledgermq_raft_live_voters) < max by (cluster, group) (ledgermq_raft_voters)))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.cluster }} has {{ $value }} nodes left: if one more fails, it or one of its groups stops"
          description: >-
            Start the missing nodes first, and restart no node that runs. No acknowledged message is lost.
          runbook_url: docs/operations.md#alert-QuorumAtRisk
      - alert: ZoneRisk
        expr: max by (cluster, group) (ledgermq_raft_zone_risk) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The loss of one zone would stop {{ $labels.group }} of {{ $labels.cluster }}"
          description: >-
            The zone has too many of its voters. `ledgermq cluster spread-zones` moves them to other zones while clients work.
          runbook_url: docs/operations.md#alert-ZoneRisk
      - alert: NotScraped
        expr: up{job="ledgermq"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: >-
            The node does not run, or its HTTP port is unreachable. Try `curl http://{{ $labels.instance }}/healthz`.
          runbook_url: docs/operations.md#alert-NotScraped
      - alert: ElectionStorm
        expr: max by (cluster, group) (increase(ledgermq_raft_elections_total[5m])) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} had {{ $value | humanize }} elections in five minutes"
          description: >-
            Each election delays clients. Look for an unreliable network, for machines without free CPU, and for stalled disks
            (FsyncSlow). On slow networks raise `raft.election_timeout_ms`.
          runbook_url: docs/operations.md#alert-ElectionStorm
      - alert: Parking
        expr: sum by (cluster, node_id) (ledgermq_requests_waiting_for_leader) > 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} requests at {{ $labels.node_id }} wait for a leader"
          description: >-
            Clients notice a delay, and get an error if it is longer than their timeout. If NoLeader fires too, see there. If
            not, this node cannot reach the leader that the others see: check the network between them.
          runbook_url: docs/operations.md#alert-Parking

  - name: ledgermq-replication
    rules:
      - alert: ApplyLag
        expr: ledgermq_raft_apply_lag_entries > 1000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node_id }} has not applied {{ $value }} committed entries of {{ $labels.group }}"
          description: >-
            Committed entries are safe, but clients get their answers late, and a new leader must catch up first. The tables or
            the log of this node are slow: check its disk and its CPU.
          runbook_url: docs/operations.md#alert-ApplyLag
      - alert: FollowerBehind
        expr: max by (cluster, group, follower) (ledgermq_raft_follower_lag_entries) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.follower }} is {{ $value }} entries behind the leader of {{ $labels.group }}"
          description: >-
            Until it has caught up, one more lost node stops a cluster of three. If the number falls, wait. If not, check the
            follower: does it run, is its disk fast enough, does its log show why it refuses entries?
          runbook_url: docs/operations.md#alert-FollowerBehind

  - name: ledgermq-storage
    rules:
      - alert: FsyncSlow
        expr: >-
          histogram_quantile(0.99, sum by (cluster, node_id, group, le) (rate(ledgermq_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node_id }} takes {{ $value | humanizeDuration }} for an fsync of {{ $labels.group }}"
          description: >-
            Every acknowledgement waits for fsyncs on a majority. Look for other programs that use the disk, for a cloud volume
            without burst credits, and for a failing disk. Compare with `ledgermq bench ceiling`.
          runbook_url: docs/operations.md#alert-FsyncSlow
      - alert: DiskStalled
        expr: increase(ledgermq_stall_transfers_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node_id }} stalled, and the node transferred its leaderships"
          description: >-
            No message is lost. Check the disk: a disk that stalled for half a second will do so again.
          runbook_url: docs/operations.md#alert-DiskStalled
      - alert: DiskFilling
        expr: ledgermq_disk_level == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node_id }} is filling up"
          description: >-
            Enlarge it, or keep fewer messages: `retention.max_age_ms`, `retention.log_bytes`, or a limit of a topic. At
            `disk.clean_percent` messages are deleted early.
          runbook_url: docs/operations.md#alert-DiskFilling
      - alert: DiskCleaning
        expr: ledgermq_disk_level == 2
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node_id }} is so full that messages are deleted early"
          description: >-
            Acknowledged messages are deleted, and unread ones if `disk.when_full` is `delete`. Enlarge the disk now. Then see what
            consumer groups missed: `ledgermq_messages_skipped_total`.
          runbook_url: docs/operations.md#alert-DiskCleaning
      - alert: DiskRefusing
        expr: ledgermq_disk_level == 3
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node_id }} is full: {{ $labels.cluster }} accepts no messages"
          description: >-
            Producers get 42900 on every node until this disk has room. Consumers continue. Enlarge the disk, delete topics that
            are not needed, or raise `disk.quota_bytes` if that limit is reached.
          runbook_url: docs/operations.md#alert-DiskRefusing
      - alert: MessagesSkipped
        expr: sum by (cluster) (increase(ledgermq_messages_skipped_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Consumer groups of {{ $labels.cluster }} missed {{ $value | humanize }} messages"
          description: >-
            Retention deleted messages before they were read. The logs of the leaders name the consumer groups. Keep messages
            longer, or speed up the consumers.
          runbook_url: docs/operations.md#alert-MessagesSkipped
      - alert: CompactionStalled
        expr: >-
          max by (cluster, group) (ledgermq_compaction_overdue_seconds
          unless (ledgermq_raft_has_leader == 0 and on (cluster, group) ledgermq_raft_has_leader == 1)) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Compacted topics of {{ $labels.group }} have not been compacted for {{ $value | humanizeDuration }}"
          description: >-
            No message is lost, but the log grows, and outdated values stay. The log of the leader has the reason. Transfer its
            leadership, and check its disk.
          runbook_url: docs/operations.md#alert-CompactionStalled

  - name: ledgermq-messages
    rules:
      - alert: ConsumerLagGrowing
        expr: >-
          (sum by (cluster, topic, consumer_group) (rocketmq_consumer_lag_messages) > 1000)
          and (sum by (cluster, topic, consumer_group) (rocketmq_consumer_lag_messages)
          > 1.1 * sum by (cluster, topic, consumer_group) (rocketmq_consumer_lag_messages offset 10m))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.consumer_group }} is {{ $value }} messages of {{ $labels.topic }} behind, and the lag grows"
          description: >-
            `ledgermq group describe` shows whether its consumers run. If they do, they are slow, or they fail and get the same
            messages again. Add consumers. A FIFO consumer group also needs more message groups.
          runbook_url: docs/operations.md#alert-ConsumerLagGrowing
      - alert: ConsumerStuck
        expr: max by (cluster, topic, consumer_group) (rocketmq_consumer_lag_latency) > 600000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The oldest unacknowledged message of {{ $labels.topic }} for {{ $labels.consumer_group }} is {{ $value }} ms old"
          description: >-
            One message that fails repeatedly is enough. `ledgermq message why` shows why it is not delivered, and `ledgermq
            message trace` what happened to it. Messages that can never be processed belong to the dead letters.
          runbook_url: docs/operations.md#alert-ConsumerStuck
      - alert: LagWithoutConsumer
        expr: >-
          (sum by (cluster, topic, consumer_group) (rocketmq_consumer_ready_messages)
          > sum by (cluster, topic, consumer_group) (rocketmq_consumer_ready_messages offset 10m))
          unless on (cluster, topic, consumer_group)
          (sum by (cluster, topic, consumer_group) (ledgermq_consumer_readers) > 0)
          unless on (cluster) (sum by (cluster) (ledgermq_consumer_readers{consumer_group="other"}) > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "No consumer of {{ $labels.consumer_group }} reads {{ $labels.topic }}: {{ $value }} messages wait, and more arrive"
          description: >-
            Start its consumers. If they run, `ledgermq group describe` shows their subscriptions. Delete a consumer group that
            nobody needs.
          runbook_url: docs/operations.md#alert-LagWithoutConsumer
      - alert: RequestsRefused
        expr: >-
          max by (cluster, reason, topic, consumer_group) (ledgermq_holds{effect="refuses", reason!~"disk_full|no_leader"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} refuses requests: {{ $labels.reason }} {{ $labels.topic }}"
          description: >-
            `ledgermq stuck` has the cause, the consumer group and the next command.
          runbook_url: docs/operations.md#alert-RequestsRefused
      - alert: MessageGroupBlocked
        expr: sum by (cluster, topic, consumer_group) (ledgermq_consumer_blocked_message_groups) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} message groups of {{ $labels.topic }} wait for a message that {{ $labels.consumer_group }} does not finish"
          description: >-
            `ledgermq stuck` names the message and the client that has it. Correct the consumer, or let the message become a dead
            letter.
          runbook_url: docs/operations.md#alert-MessageGroupBlocked
      - alert: DeadLetters
        expr: sum by (cluster, group) (increase(ledgermq_dead_letters_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} messages of {{ $labels.cluster }} became dead letters"
          description: >-
            `rocketmq_send_to_dlq_messages_total` names the consumer group. See the messages with `ledgermq dlq list`, fix the
            consumer, and deliver them again with `ledgermq dlq retry`.
          runbook_url: docs/operations.md#alert-DeadLetters
      - alert: TimerLate
        expr: >-
          (max by (cluster, group) (ledgermq_timer_overdue_seconds
          unless (ledgermq_raft_has_leader == 0 and on (cluster, group) ledgermq_raft_has_leader == 1)) > 5)
          or (histogram_quantile(0.99, sum by (cluster, group, le) (rate(ledgermq_timer_lateness_seconds_bucket[5m]))) > 1)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Delayed messages of {{ $labels.group }} are {{ $value | humanizeDuration }} late"
          description: >-
            The leader of the broker group releases them through its log. If there is no leader, see NoLeader. If there is one,
            more messages fall due at once than the log can take: see FsyncSlow and the rate of
            `ledgermq_timer_lateness_seconds_count`.
          runbook_url: docs/operations.md#alert-TimerLate
      - alert: HalfMessagesPileUp
        expr: sum by (cluster, topic) (rocketmq_half_messages) > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} transactions of {{ $labels.topic }} are open"
          description: >-
            Producers that send half messages must commit or roll back, and answer transaction checks. `ledgermq transaction
            list` shows the open transactions. They expire after `transactions.open_max_hours`.
          runbook_url: docs/operations.md#alert-HalfMessagesPileUp
      - alert: TransactionsGivenUp
        expr: sum by (cluster, group) (increase(ledgermq_transactions_expired_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} transactions of {{ $labels.group }} expired, because no producer ended them"
          description: >-
            Their messages are not delivered. `ledgermq transaction list` shows them for up to a day. Find out whether the events
            behind them happened, and let the producer answer transaction checks.
          runbook_url: docs/operations.md#alert-TransactionsGivenUp
      - alert: MirrorFailing
        expr: sum by (cluster, mirror) (ledgermq_mirror_failures) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} of {{ $labels.cluster }} has {{ $value }} problems"
          description: >-
            `ledgermq mirror status` shows the reason. Messages that the source deletes meanwhile are missing in the copy.
          runbook_url: docs/operations.md#alert-MirrorFailing
      - alert: MirrorBehind
        expr: max by (cluster, mirror) (ledgermq_mirror_behind_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Mirror {{ $labels.mirror }} of {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind"
          description: >-
            Check the network to the source and the disks of both clusters. `ledgermq mirror status` shows the topics.
          runbook_url: docs/operations.md#alert-MirrorBehind
      - alert: OldMessagesNotUploaded
        expr: >-
          max by (cluster, group) (ledgermq_tier_overdue_seconds
          unless (ledgermq_raft_has_leader == 0 and on (cluster, group) ledgermq_raft_has_leader == 1)) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Uploads of tiered messages of {{ $labels.group }} are {{ $value | humanizeDuration }} late"
          description: >-
            No message is lost, but the disks fill up. `ledgermq tier status` has the reason. Check the object store and its
            credentials.
          runbook_url: docs/operations.md#alert-OldMessagesNotUploaded
      - alert: OldMessagesNotRead
        expr: >-
          sum by (cluster, node_id) (increase(ledgermq_tier_failures_total[5m])) > 0
          or sum by (cluster, node_id) (ledgermq_tier_unreadable) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node_id }} cannot read some tiered messages from the object store"
          description: >-
            Consumers of these messages wait; others continue. Check the object store. `ledgermq tier check` lists missing
            objects.
          runbook_url: docs/operations.md#alert-OldMessagesNotRead
      - alert: SeriesFolded
        expr: ledgermq_series_merged > 0
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "{{ $value }} labels of {{ $labels.node_id }} are summed up under other"
          description: >-
            There are more topics, or pairs of a topic and a consumer group, than one metric lists. Sums are right. `ledgermq
            group offsets` shows the consumer groups that are under `other`.
          runbook_url: docs/operations.md#alert-SeriesFolded
