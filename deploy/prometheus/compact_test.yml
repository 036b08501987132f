# Tests the alerts and the dashboards' queries with the series of `metrics.compact`. scripts/packaging/monitoring runs it, and
# writes dashboards.yml. A test of the broker checks that it serves series with these names and labels.
rule_files: [rules.yml, dashboards.yml]
evaluation_interval: 1m
tests:
  - name: one partition of a topic has no leader; a leader change does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partition_leader{job="highwater",instance="n1",topic="orders"}', values: '9 9 8x3'}
      - {series: 'highwater_partition_leaderless{job="highwater",instance="n1",topic="orders",partition="7"}', values: '_ _ 1x3'}
      - {series: 'highwater_partition_leaderless{job="highwater",instance="n1",topic="orders",partition="8"}', values: '_ _ _ 1 stale'}
      - {series: 'highwater_partitions_leaderless{job="highwater",instance="n1"}', values: '0 0 1 2 1'}
      - {series: 'highwater_partitions_leaderless{job="highwater",instance="n2"}', values: '0x4'}
    promql_expr_test:
      - expr: count by (topic, partition) (ALERTS{alertname="HighwaterPartitionWithoutLeader", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{topic="orders",partition="7"}', value: 1}]
      - {expr: 'sum(panel{title="Leaderless partitions"})', eval_time: 4m, exp_samples: [{labels: '{}', value: 1}]}

  - name: the metadata group has no leader; a cluster in which only the leader has switched does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partition_leader{job="highwater",instance="n1",topic="__metadata"}', values: '0x3'}
      - {series: 'highwater_partition_leader{job="highwater-b",instance="m1",topic="__metadata"}', values: '1x3'}
      - {series: 'highwater_partition_leader{job="highwater-b",instance="m2",topic="__metadata",partition="0"}', values: '0x3'} # not compact
    alert_rule_test:
      - eval_time: 2m
        alertname: HighwaterPartitionWithoutLeader
        exp_alerts:
          - exp_labels: {job: highwater, topic: __metadata, severity: critical}
            exp_annotations:
              summary: "__metadata has no leader and accepts no writes"
              action: "broker-cli cluster health shows how many of its replicas are alive"

  - name: replicas are missing, damaged and behind, and leaders keep changing
    interval: 1m
    input_series:
      - {series: 'highwater_partition_replicas{job="highwater",instance="n1",topic="other"}', values: '3x45'}
      - {series: 'highwater_partition_in_sync_replicas{job="highwater",instance="n1",topic="other"}', values: '2x45'}
      - {series: 'highwater_partitions_under_replicated{job="highwater",instance="n1"}', values: '900x45'}
      - {series: 'highwater_partitions_without_spare{job="highwater",instance="n1"}', values: '700x45'}
      - {series: 'highwater_partition_quarantined{job="highwater",instance="n1",topic="orders"}', values: '2x45'}
      - {series: 'highwater_follower_lag_entries{job="highwater",instance="n1",node="3"}', values: '2000+10x45'}
      - {series: 'highwater_partition_leader_epoch{job="highwater",instance="n1",topic="other"}', values: '0+5x45'}
      - {series: 'highwater_elections_started_total{job="highwater",instance="n1"}', values: '0+5x45'}
    alert_rule_test:
      - eval_time: 45m
        alertname: HighwaterNoSpareReplica
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "one more failure would stop writes to 700 partition(s) of highwater"
              action: "broker-cli cluster health lists the missing replicas"
      - eval_time: 45m
        alertname: HighwaterReplicaStaysDamaged
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, topic: orders, severity: critical}
            exp_annotations:
              summary: "the replica of orders on n1 could not be repaired"
              action: "docs/guides/runbook.md, 'One replica is damaged'"
      - eval_time: 45m
        alertname: HighwaterFollowerFallsBehind
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, node: "3", severity: warning}
            exp_annotations:
              summary: "node 3 is not catching up"
              action: "its disk or its network is too slow; compare highwater_sync_seconds across the nodes"
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="HighwaterElectionsGoOn", alertstate="firing"})', eval_time: 45m, exp_samples: [{labels: '{}', value: 1}]}
      - expr: sum by (title) (panel{title=~"Tolerated node failures|Under-replicated partitions|Damaged replicas|Follower lag"})
        eval_time: 45m
        exp_samples:
          - {labels: '{title="Tolerated node failures"}', value: 0}
          - {labels: '{title="Under-replicated partitions"}', value: 900}
          - {labels: '{title="Damaged replicas"}', value: 2}
          - {labels: '{title="Follower lag"}', value: 2450}

  - name: a topic's size and dead letters are summed over its leaders
    interval: 1m
    input_series:
      - {series: 'highwater_partition_log_bytes{job="highwater",instance="n1",topic="orders"}', values: '100'}
      - {series: 'highwater_partition_log_bytes{job="highwater",instance="n2",topic="orders"}', values: '30'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="a.dead-letter"}', values: '4'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n2",topic="a.dead-letter"}', values: '3'}
    promql_expr_test:
      - expr: sum by (topic) (panel{topic!=""})
        eval_time: 0m
        exp_samples: [{labels: '{topic="orders"}', value: 130}, {labels: '{topic="a.dead-letter"}', value: 7}]

  - name: dead letters arrive in an old and in a new topic; a leader that is counted twice or not at all does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: '1x100'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="old.dead-letter"}', values: '50x59 53x40'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n2",topic="old.dead-letter"}', values: '90x100'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="old.dead-letter"}', values: '9x59 3x40'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="new.dead-letter"}', values: '_x60 1x40'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="new.dead-letter"}', values: '_x60 1x40'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="moved.dead-letter"}', values: '5x29 0x9 5x25 0x34'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n2",topic="moved.dead-letter"}', values: '0x64 5x35'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n2",topic="moved.dead-letter"}', values: '5x100'}
    alert_rule_test:
      - {eval_time: 59m, alertname: HighwaterDeadLetters, exp_alerts: []}
      - eval_time: 65m
        alertname: HighwaterDeadLetters
        exp_alerts:
          - exp_labels: {job: highwater, topic: old.dead-letter, severity: warning}
            exp_annotations:
              summary: "3 event(s) were dead-lettered to old.dead-letter in the last 30 minutes"
              action: &read "broker-cli consume TOPIC -o json prints them; their headers contain the error"
          - exp_labels: {job: highwater, topic: new.dead-letter, severity: warning}
            exp_annotations:
              summary: "1 event(s) were dead-lettered to new.dead-letter in the last 30 minutes"
              action: *read
      - {eval_time: 96m, alertname: HighwaterDeadLetters, exp_alerts: []}

  - name: old dead letters and expired messages do not fire when they get a series, by a switch or by leaving `other`
    interval: 1m
    input_series:
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: '1x50'}
      - {series: 'highwater_partition_leader{job="highwater",instance="n1",topic="__metadata",partition="0"}', values: '1x39 stale'} # not compact
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="a.dead-letter"}', values: '_x40 5x10'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="a.dead-letter"}', values: '_x40 5x10'}
      - {series: 'highwater_ready{job="highwater-b",instance="m1"}', values: '1x50'}
      - {series: 'highwater_partition_leader{job="highwater-b",instance="m1",topic="other.dead-letter"}', values: '1x50'}
      - {series: 'highwater_partition_high_watermark{job="highwater-b",instance="m1",topic="a.dead-letter"}', values: '_x40 5x10'}
      - {series: 'highwater_partition_dead_letters{job="highwater-b",instance="m1",topic="a.dead-letter"}', values: '_x40 5x10'}
      - {series: 'highwater_queue_filtered_events{job="highwater-b",instance="m1",queue="other"}', values: '0x50'}
      - {series: 'highwater_queue_unhandled_messages{job="highwater-b",instance="m1",queue="mail",state="expired"}', values: '_x40 5x10'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 45m, exp_samples: []}

  - name: a paused queue does not hide another one that is behind in `other`
    interval: 1m
    input_series:
      - {series: 'highwater_queue_oldest_message_seconds{job="highwater",instance="n1",queue="other"}', values: '1000x10'}
      - {series: 'highwater_queue_messages{job="highwater",instance="n1",queue="other",state="ready"}', values: '5x10'}
      - {series: 'highwater_queue_partitions{job="highwater",instance="n1",queue="other",state="paused"}', values: '1x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="HighwaterQueueBehind", alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
