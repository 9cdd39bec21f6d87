# promtool test rules deploy/prometheus/alerts_test.yaml tests the alerts that scripts/check/observability.py does not provoke.
rule_files:
  - alerts.yaml
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: ledgermq_raft_apply_lag_entries{cluster="c", node_id="n1", group="g1"}
        values: "0x5 2000x10"
      - series: ledgermq_raft_apply_lag_entries{cluster="c", node_id="n2", group="g1"}
        values: "900x15"
    alert_rule_test:
      - { eval_time: 5m, alertname: ApplyLag, exp_alerts: [] }
      - eval_time: 8m
        alertname: ApplyLag
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, node_id: n1, group: g1 }
            exp_annotations:
              summary: n1 has not applied 2000 committed entries of g1
              description: >-
                Committed entries are safe, but clients get their answers late, and a new leader must catch up first. The tables
                or the log of this node are slow: check its disk and its CPU.
              runbook_url: docs/operations.md#alert-ApplyLag

  - interval: 1m
    input_series:
      - series: ledgermq_raft_follower_lag_entries{cluster="c", node_id="n1", group="g1", follower="n3"}
        values: "20000x20"
      - series: ledgermq_raft_follower_lag_entries{cluster="c", node_id="n1", group="g1", follower="n2"}
        values: "10x20"
    promql_expr_test:
      - expr: count(ALERTS{alertname="FollowerBehind", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (follower) (ALERTS{alertname="FollowerBehind", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{follower="n3"}', value: 1 }]

  - interval: 1m
    input_series:
      # A fifth of the syncs of n1 take up to 250 ms; those of n2 up to 5 ms.
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n1", group="g1", le="0.005"}
        values: "0+80x20"
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n1", group="g1", le="0.25"}
        values: "0+100x20"
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n1", group="g1", le="+Inf"}
        values: "0+100x20"
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n2", group="g1", le="0.005"}
        values: "0+100x20"
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n2", group="g1", le="0.25"}
        values: "0+100x20"
      - series: ledgermq_fsync_seconds_bucket{cluster="c", node_id="n2", group="g1", le="+Inf"}
        values: "0+100x20"
    promql_expr_test:
      - expr: count by (node_id) (ALERTS{alertname="FsyncSlow", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (node_id) (ALERTS{alertname="FsyncSlow", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{node_id="n1"}', value: 1 }]

  - interval: 1m
    input_series:
      - series: ledgermq_stall_transfers_total{cluster="c", node_id="n1"}
        values: "0x5 1x30"
      - series: ledgermq_transactions_expired_total{cluster="c", node_id="n1", group="g1"}
        values: "0x5 3x30"
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{alertname=~"DiskStalled|TransactionsGivenUp"})
        eval_time: 5m
        exp_samples: []
      - expr: sum by (alertname) (ALERTS{alertname=~"DiskStalled|TransactionsGivenUp", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="DiskStalled"}', value: 1 }
          - { labels: '{alertname="TransactionsGivenUp"}', value: 1 }
      # The alerts end ten minutes after the fault.
      - expr: sum by (alertname) (ALERTS{alertname=~"DiskStalled|TransactionsGivenUp"})
        eval_time: 20m
        exp_samples: []

  - interval: 1m
    input_series:
      # A consumer group without progress. The leadership moves from n1 to n2.
      - series: rocketmq_consumer_lag_latency{cluster="c", node_id="n1", topic="t", consumer_group="g"}
        values: "0+60000x14 _x20"
      - series: rocketmq_consumer_lag_latency{cluster="c", node_id="n2", topic="t", consumer_group="g"}
        values: "_x14 840000+60000x20"
      - series: rocketmq_consumer_lag_latency{cluster="c", node_id="n1", topic="t", consumer_group="fine"}
        values: "500x40"
    promql_expr_test:
      - expr: sum by (consumer_group) (ALERTS{alertname="ConsumerStuck", alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: sum by (consumer_group) (ALERTS{alertname="ConsumerStuck", alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{consumer_group="g"}', value: 1 }]

  - interval: 1m
    input_series:
      # One of five nodes is down. It was one of the three voters of g2 in the first cluster.
      - series: ledgermq_members{cluster="placed", node_id="n1"}
        values: "5x30"
      - series: ledgermq_live_nodes{cluster="placed", node_id="n1"}
        values: "5x5 4x10 5x10"
      - series: ledgermq_raft_voters{cluster="placed", node_id="n1", group="g2"}
        values: "3x30"
      - series: ledgermq_raft_live_voters{cluster="placed", node_id="n1", group="g2"}
        values: "3x5 2x10 3x10"
      - series: ledgermq_members{cluster="fine", node_id="n1"}
        values: "5x30"
      - series: ledgermq_live_nodes{cluster="fine", node_id="n1"}
        values: "5x5 4x10 5x10"
      - series: ledgermq_raft_voters{cluster="fine", node_id="n1", group="g1"}
        values: "5x30"
      - series: ledgermq_raft_live_voters{cluster="fine", node_id="n1", group="g1"}
        values: "5x5 4x10 5x10"
      # The only node of this cluster.
      - series: ledgermq_members{cluster="one", node_id="n1"}
        values: "1x30"
      - series: ledgermq_live_nodes{cluster="one", node_id="n1"}
        values: "1x30"
      - series: ledgermq_raft_voters{cluster="one", node_id="n1", group="g1"}
        values: "1x30"
      - series: ledgermq_raft_live_voters{cluster="one", node_id="n1", group="g1"}
        values: "1x30"
    promql_expr_test:
      - expr: count by (cluster) (ALERTS{alertname="QuorumAtRisk"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (cluster) (ALERTS{alertname="QuorumAtRisk", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{cluster="placed"}', value: 1 }]
      - expr: count by (cluster) (ALERTS{alertname="QuorumAtRisk"})
        eval_time: 20m
        exp_samples: []

  - interval: 1m
    input_series:
      # The lag of all three grows. "read" has a consumer at another node than the leader; that of "left" left after 20 minutes.
      - series: rocketmq_consumer_ready_messages{cluster="c", node_id="n1", topic="t", consumer_group="never"}
        values: "0+5x60"
      - series: rocketmq_consumer_ready_messages{cluster="c", node_id="n1", topic="t", consumer_group="read"}
        values: "0+5x60"
      - series: rocketmq_consumer_ready_messages{cluster="c", node_id="n1", topic="t", consumer_group="left"}
        values: "0+5x60"
      - series: rocketmq_consumer_ready_messages{cluster="c", node_id="n1", topic="t", consumer_group="quiet"}
        values: "7x60"
      - series: ledgermq_consumer_readers{cluster="c", node_id="n2", topic="t", consumer_group="read"}
        values: "1x60"
      - series: ledgermq_consumer_readers{cluster="c", node_id="n2", topic="t", consumer_group="left"}
        values: "1x20 0x10 _x30"
    promql_expr_test:
      - expr: count by (consumer_group) (ALERTS{alertname="LagWithoutConsumer", alertstate="firing"})
        eval_time: 18m
        exp_samples: [{ labels: '{consumer_group="never"}', value: 1 }]
      - expr: count by (consumer_group) (ALERTS{alertname="LagWithoutConsumer", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{consumer_group="left"}', value: 1 }
          - { labels: '{consumer_group="never"}', value: 1 }

  - interval: 1m
    input_series:
      # With too many consumer groups nobody knows which of them read.
      - series: rocketmq_consumer_ready_messages{cluster="c", node_id="n1", topic="t", consumer_group="g"}
        values: "0+5x40"
      - series: ledgermq_consumer_readers{cluster="c", node_id="n1", topic="other", consumer_group="other"}
        values: "1x40"
    promql_expr_test:
      - expr: ALERTS{alertname="LagWithoutConsumer"}
        eval_time: 30m
        exp_samples: []

  - interval: 1m
    input_series:
      - series: ledgermq_consumer_blocked_message_groups{cluster="c", node_id="n1", topic="t", consumer_group="g"}
        values: "0x5 1x10 0x10"
      - series: ledgermq_consumer_blocked_message_groups{cluster="c", node_id="n1", topic="t", consumer_group="fine"}
        values: "0x25"
    alert_rule_test:
      - { eval_time: 6m, alertname: MessageGroupBlocked, exp_alerts: [] }
      - eval_time: 10m
        alertname: MessageGroupBlocked
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, topic: t, consumer_group: g }
            exp_annotations:
              summary: 1 message groups of t wait for a message that g does not finish
              description: >-
                `ledgermq stuck` names the message and the client that has it. Correct the consumer, or let the message become a
                dead letter.
              runbook_url: docs/operations.md#alert-MessageGroupBlocked
      - { eval_time: 20m, alertname: MessageGroupBlocked, exp_alerts: [] }

  - interval: 1m
    input_series:
      - series: ledgermq_holds{cluster="c", node_id="n1", effect="refuses", reason="backlog_full", topic="t", consumer_group="g"}
        values: "_x5 1x10"
      - series: ledgermq_holds{cluster="c", node_id="n1", effect="refuses", reason="topic_quota", topic="burst"}
        values: "_x7 1 stale"
      - series: ledgermq_holds{cluster="c", node_id="n1", effect="holds_back", reason="rate_limit", topic="t", consumer_group="slow"}
        values: "1x15"
    promql_expr_test:
      - expr: sum by (reason, topic) (ALERTS{alertname="RequestsRefused", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{reason="backlog_full", topic="t"}', value: 1 }

  - interval: 1m
    input_series:
      - series: ledgermq_series_merged{cluster="c", node_id="n1"}
        values: "0x3 7x30"
      - series: up{job="ledgermq", instance="n3:8082"}
        values: "1x3 0x30"
      - series: up{job="something-else", instance="n4:9100"}
        values: "0x33"
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertname=~"SeriesFolded|NotScraped", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum by (alertname, instance) (ALERTS{alertname=~"SeriesFolded|NotScraped", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="SeriesFolded"}', value: 1 }
          - { labels: '{alertname="NotScraped", instance="n3:8082"}', value: 1 }

  - interval: 1m
    input_series:
      - series: ledgermq_mirror_failures{cluster="c", node_id="n1", mirror="dr"}
        values: "0x5 1x20"
      - series: ledgermq_mirror_behind_seconds{cluster="c", node_id="n1", mirror="dr"}
        values: "0x5 90x20"
      - series: ledgermq_mirror_behind_seconds{cluster="c", node_id="n2", mirror="near"}
        values: "2x25"
    promql_expr_test:
      - expr: sum by (alertname, mirror) (ALERTS{alertname=~"MirrorFailing|MirrorBehind", alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum by (alertname, mirror) (ALERTS{alertname=~"MirrorFailing|MirrorBehind", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="MirrorBehind", mirror="dr"}', value: 1 }
          - { labels: '{alertname="MirrorFailing", mirror="dr"}', value: 1 }

  - interval: 1m
    input_series:
      - series: ledgermq_tier_overdue_seconds{cluster="c", node_id="n1", group="g1"}
        values: "0x5 60+60x30"
      - series: ledgermq_tier_overdue_seconds{cluster="c", node_id="n2", group="g2"}
        values: "0 300 0 300 0x30"
      - series: ledgermq_tier_failures_total{cluster="c", node_id="n1"}
        values: "0x5 2+1x30"
      - series: ledgermq_tier_unreadable{cluster="c", node_id="n3", group="g3"}
        values: "0x5 1x30"
      # One failure that was repeated with success.
      - series: ledgermq_tier_failures_total{cluster="c", node_id="n2"}
        values: "0x5 1x30"
    promql_expr_test:
      - expr: sum by (alertname, group, node_id) (ALERTS{alertname=~"OldMessages.*", alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum by (alertname, group, node_id) (ALERTS{alertname=~"OldMessages.*", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="OldMessagesNotUploaded", group="g1"}', value: 1 }
          - { labels: '{alertname="OldMessagesNotRead", node_id="n1"}', value: 1 }
          - { labels: '{alertname="OldMessagesNotRead", node_id="n3"}', value: 1 }

  - interval: 1m
    input_series:
      # A new node gets its votes within a moment.
      - series: ledgermq_raft_zone_risk{cluster="c", node_id="n1", group="g1"}
        values: "0x5 1x40"
      - series: ledgermq_raft_zone_risk{cluster="c", node_id="n1", group="g2"}
        values: "1x3 0x40"
    promql_expr_test:
      - expr: sum by (group) (ALERTS{alertname="ZoneRisk", alertstate="firing"})
        eval_time: 18m
        exp_samples: []
      - expr: sum by (group) (ALERTS{alertname="ZoneRisk", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{group="g1"}', value: 1 }]

  - interval: 1m
    input_series:
      - series: ledgermq_compaction_overdue_seconds{cluster="c", node_id="n1", group="g1"}
        values: "0x5 60+60x20 0x10"
      - series: ledgermq_compaction_overdue_seconds{cluster="c", node_id="n1", group="g2"}
        values: "0 200 0 200 0x30"
    promql_expr_test:
      - expr: sum by (alertname, group) (ALERTS{alertname="CompactionStalled", alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum by (alertname, group) (ALERTS{alertname="CompactionStalled", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CompactionStalled", group="g1"}', value: 1 }
      - expr: sum by (alertname, group) (ALERTS{alertname="CompactionStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  # g1: n1 is cut off, and n2 leads. g2: no node has a leader. g3: the leader is late.
  - interval: 1m
    input_series:
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n1", group="g1"}
        values: "0x30"
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n2", group="g1"}
        values: "1x30"
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n1", group="g2"}
        values: "0x30"
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n2", group="g2"}
        values: "0x30"
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n1", group="g3"}
        values: "1x30"
      - series: ledgermq_raft_has_leader{cluster="c", node_id="n2", group="g3"}
        values: "0x30"
      - series: ledgermq_timer_overdue_seconds{cluster="c", node_id="n1", group="g1"}
        values: "900x30"
      - series: ledgermq_timer_overdue_seconds{cluster="c", node_id="n1", group="g2"}
        values: "900x30"
      - series: ledgermq_timer_overdue_seconds{cluster="c", node_id="n1", group="g3"}
        values: "900x30"
      - series: ledgermq_compaction_overdue_seconds{cluster="c", node_id="n1", group="g1"}
        values: "900x30"
      - series: ledgermq_compaction_overdue_seconds{cluster="c", node_id="n1", group="g3"}
        values: "900x30"
      - series: ledgermq_tier_overdue_seconds{cluster="c", node_id="n1", group="g1"}
        values: "900x30"
      - series: ledgermq_tier_overdue_seconds{cluster="c", node_id="n1", group="g3"}
        values: "900x30"
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname=~"TimerLate|CompactionStalled|OldMessagesNotUploaded", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{group="g2"}', value: 1 }, { labels: '{group="g3"}', value: 3 }]
