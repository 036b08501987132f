# Run with `promtool test rules rules_test.yml`. Each alert is tested firing and not firing early;
# most also have a similar case that must not fire.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: a node is unreachable
    interval: 1m
    input_series:
      - {series: 'highwater_nodes{job="highwater",instance="n1"}', values: '3x10'}
      - {series: 'highwater_nodes_alive{job="highwater",instance="n1"}', values: '3 3 2x8'}
      - {series: 'highwater_nodes{job="highwater-b",instance="m1"}', values: '3x10'}
      - {series: 'highwater_nodes_alive{job="highwater-b",instance="m1"}', values: '3 2 3x8'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HighwaterNodeUnreachable, exp_alerts: []}
      - eval_time: 5m
        alertname: HighwaterNodeUnreachable
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "1 node(s) of highwater are unreachable"
              action: "broker-cli cluster health lists them; see docs/guides/runbook.md, 'A machine died'"

  - name: a node is not ready; a restart does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_ready{job="highwater",instance="n1"}', values: '1 0x10'}
      - {series: 'highwater_ready{job="highwater",instance="n2"}', values: '1 0 0 1x8'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HighwaterNodeNotReady, exp_alerts: []}
      - eval_time: 8m
        alertname: HighwaterNodeNotReady
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 is running but not ready"
              action: "GET /readyz?verbose on its HTTP port shows what it is waiting for"

  - name: a link is broken or relayed; a restart does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_links_broken{job="highwater",instance="n1"}', values: '0 1 0x8'}
      - {series: 'highwater_links_relayed{job="highwater",instance="n1"}', values: '0 0 1x8'}
      - {series: 'highwater_links_broken{job="highwater",instance="n2"}', values: '0 1 0x8'}
      - {series: 'highwater_links_relayed{job="highwater",instance="n2"}', values: '0x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HighwaterLinkBroken, exp_alerts: []}
      - eval_time: 6m
        alertname: HighwaterLinkBroken
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 has no direct link to 1 running node(s)"
              action: "broker-cli cluster health names the links; check routes and firewalls for port 7421"

  - name: a disk has stalled, as two other nodes report; one long sync does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_disk_stalled{job="highwater",instance="n1",node="3"}', values: '_ 1x5'}
      - {series: 'highwater_disk_stalled{job="highwater",instance="n2",node="3"}', values: '_ 1x5'}
      - {series: 'highwater_disk_stalled{job="highwater",instance="n1",node="2"}', values: '_ 1 stale'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HighwaterDiskStalled, exp_alerts: []}
      - eval_time: 2m
        alertname: HighwaterDiskStalled
        exp_alerts:
          - exp_labels: {job: highwater, node: "3", severity: critical}
            exp_annotations:
              summary: "the disk of node 3 of highwater has stalled"
              action: "stop no other node; check dmesg and the volume's status on that machine"

  - name: moves cannot continue; the view of a node that is cut off does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_moves_waiting{job="highwater",instance="n1"}', values: '2x40'}
      - {series: 'highwater_moves_waiting{job="highwater-b",instance="m1"}', values: '2x40'}
      - {series: 'highwater_moves_waiting{job="highwater-b",instance="m2"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 29m, alertname: HighwaterMovesWaiting, exp_alerts: []}
      - eval_time: 30m
        alertname: HighwaterMovesWaiting
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "2 partition move(s) of highwater cannot continue"
              action: "broker-cli cluster balance shows what each waits for"

  - name: an hour of balancing, with an additional replica and new leaders, fires nothing
    interval: 1m
    input_series:
      - {series: 'highwater_partitions_moving{job="highwater",instance="n1"}', values: '8x60'}
      - {series: 'highwater_moves_waiting{job="highwater",instance="n1"}', values: '0x60'}
      - {series: 'highwater_elections_started_total{job="highwater",instance="n1"}', values: '0+10x60'}
      - {series: 'highwater_partition_leader_epoch{job="highwater",instance="n1",topic="orders",partition="0"}', values: '1+1x60'}
      - {series: 'highwater_partition_replicas{job="highwater",instance="n1",topic="orders",partition="0"}', values: '3x60'}
      - {series: 'highwater_partition_in_sync_replicas{job="highwater",instance="n1",topic="orders",partition="0"}', values: '3x30 4x30'}
      - {series: 'highwater_partitions_without_spare{job="highwater",instance="n1"}', values: '0x60'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 60m, exp_samples: []}

  - name: nothing can be scraped
    interval: 1m
    input_series:
      - {series: 'up{job="highwater",instance="n1"}', values: '1 0x10'}
      - {series: 'up{job="highwater",instance="n2"}', values: '1 0x10'}
      - {series: 'up{job="highwater-b",instance="m1"}', values: '0x10'}
      - {series: 'up{job="highwater-b",instance="m2"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HighwaterNoMetrics, exp_alerts: []}
      - eval_time: 5m
        alertname: HighwaterNoMetrics
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "no node of highwater can be scraped"
              action: "run broker-cli cluster health from another host; if the cluster is up, check access to port 7422"

  - name: a partition has no leader; a leader change does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partition_leader{job="highwater",instance="n1",topic="orders",partition="0"}', values: '1 0x9'}
      - {series: 'highwater_partition_leader{job="highwater",instance="n2",topic="orders",partition="0"}', values: '0x10'}
      - {series: 'highwater_partition_leader{job="highwater",instance="n1",topic="orders",partition="1"}', values: '1 0x9'}
      - {series: 'highwater_partition_leader{job="highwater",instance="n2",topic="orders",partition="1"}', values: '0 1x9'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HighwaterPartitionWithoutLeader, exp_alerts: []}
      - eval_time: 4m
        alertname: HighwaterPartitionWithoutLeader
        exp_alerts:
          - exp_labels: {job: highwater, topic: orders, partition: "0", severity: critical}
            exp_annotations:
              summary: "orders/0 has no leader and accepts no writes"
              action: "broker-cli cluster health shows how many of its replicas are alive"

  - name: publishing fails; normal rejections do not fire
    interval: 1m
    input_series:
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="DISK_FULL"}', values: '0+60x20'}
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="NOT_LEADER"}', values: '0+600x20'}
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="WRONG_OFFSET"}', values: '0+600x20'}
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="WRITER_FENCED"}', values: '0+600x20'}
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="PRODUCER_FENCED"}', values: '0+600x20'}
      - {series: 'highwater_produce_failures_total{job="highwater",instance="n1",reason="TRANSACTION_ABORTED"}', values: '0+600x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HighwaterPublishingFails, exp_alerts: []}
      - eval_time: 15m
        alertname: HighwaterPublishingFails
        exp_alerts:
          - exp_labels: {job: highwater, reason: DISK_FULL, severity: critical}
            exp_annotations:
              summary: "publishing to highwater is failing with DISK_FULL"
              action: "look up the reason in docs/guides/runbook.md; for DISK_FULL, see 'A disk is full'"

  - name: client connections are refused
    interval: 1m
    input_series:
      - {series: 'highwater_connections_refused_total{job="highwater",instance="n1"}', values: '0+5x20'}
      - {series: 'highwater_connections_refused_total{job="highwater",instance="n2"}', values: '7x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: HighwaterConnectionsRefused, exp_alerts: []}
      - eval_time: 12m
        alertname: HighwaterConnectionsRefused
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 is refusing client connections"
              action: "find the client that leaks connections, or raise limits.connections or the limit on open files"

  - name: groups keep rebalancing; a deployment does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_group_rebalances_total{job="highwater",instance="n1"}', values: '0+60x50'}
      - {series: 'highwater_group_rebalances_total{job="highwater-b",instance="m1"}', values: '0 40 80 120 120x46'}
    alert_rule_test:
      - {eval_time: 15m, alertname: HighwaterGroupsDoNotSettle, exp_alerts: []}
      - eval_time: 40m
        alertname: HighwaterGroupsDoNotSettle
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "consumer groups keep rebalancing"
              action: "broker-cli group describe NAME; look for members that crash or exceed their progress timeout"

  - name: a follower falls behind; one that catches up does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_follower_lag_entries{job="highwater",instance="n1",topic="orders",partition="0",node="2"}', values: '2000+500x40'}
      - {series: 'highwater_follower_lag_entries{job="highwater",instance="n1",topic="orders",partition="0",node="3"}', values: '900000-20000x40'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HighwaterFollowerFallsBehind, exp_alerts: []}
      - eval_time: 30m
        alertname: HighwaterFollowerFallsBehind
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, topic: orders, partition: "0", node: "2", severity: warning}
            exp_annotations:
              summary: "node 2 is not catching up on orders/0"
              action: "its disk or its network is too slow; compare highwater_sync_seconds across the nodes"

  - name: a replica stays damaged; a repaired one does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partition_quarantined{job="highwater",instance="n1",topic="orders",partition="0"}', values: '0 1x50'}
      - {series: 'highwater_partition_quarantined{job="highwater",instance="n1",topic="orders",partition="1"}', values: '0 1x9 0x40'}
    alert_rule_test:
      - {eval_time: 15m, alertname: HighwaterReplicaStaysDamaged, exp_alerts: []}
      - eval_time: 40m
        alertname: HighwaterReplicaStaysDamaged
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, topic: orders, partition: "0", severity: critical}
            exp_annotations:
              summary: "the replica of orders/0 on n1 could not be repaired"
              action: "docs/guides/runbook.md, 'One replica is damaged'"

  - name: a disk has corrupt data
    interval: 1m
    input_series:
      - {series: 'highwater_scrub_findings_total{job="highwater",instance="n1"}', values: '0x5 1x10'}
      - {series: 'highwater_scrub_findings_total{job="highwater",instance="n2"}', values: '0x15'}
    alert_rule_test:
      - eval_time: 10m
        alertname: HighwaterDiskRots
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 found corrupt data on its disk"
              action: "the data is repaired from other replicas; check smartctl -a and dmesg, and plan to replace the disk"

  - name: a disk syncs slowly
    interval: 1m
    input_series:
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n1",le="0.1"}', values: '0+50x30'}
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n1",le="0.2"}', values: '0+100x30'}
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n1",le="+Inf"}', values: '0+100x30'}
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n2",le="0.1"}', values: '0+100x30'}
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n2",le="0.2"}', values: '0+100x30'}
      - {series: 'highwater_sync_seconds_bucket{job="highwater",instance="n2",le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HighwaterDiskSyncsSlowly, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterDiskSyncsSlowly
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "p99 fsync latency is 198ms on n1"
              action: "check whether another process writes to this disk, or the volume has run out of burst credits"

  - name: commits are slow
    interval: 1m
    input_series:
      - {series: 'highwater_commit_seconds_bucket{job="highwater",instance="n1",le="0.5"}', values: '0+50x30'}
      - {series: 'highwater_commit_seconds_bucket{job="highwater",instance="n1",le="1"}', values: '0+100x30'}
      - {series: 'highwater_commit_seconds_bucket{job="highwater",instance="n1",le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HighwaterCommitsSlowly, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterCommitsSlowly
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "p99 commit latency is 990ms on n1"
              action: "if fsync is fast on this node, check the network and the followers' disks"

  - name: elections keep happening; a restart and new topics do not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partition_leader_epoch{job="highwater",instance="n1",topic="orders",partition="0"}', values: '1+4x60'}
      - {series: 'highwater_partition_leader_epoch{job="highwater-c",instance="k1",topic="orders",partition="0"}', values: '1x60'}
      - {series: 'highwater_elections_started_total{job="highwater-c",instance="k1"}', values: '0+4x60'}
      - {series: 'highwater_elections_started_total{job="highwater",instance="n1"}', values: '0+4x60'}
      - {series: 'highwater_elections_started_total{job="highwater-b",instance="m1"}', values: '0 300 300x58'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HighwaterElectionsGoOn, exp_alerts: []}
      - eval_time: 50m
        alertname: HighwaterElectionsGoOn
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "leaders of highwater keep changing"
              action: "broker-cli cluster health; check the network of the node that starts the most elections"

  - name: a certificate expires soon
    interval: 1m
    input_series:
      # Time begins at 0 here: day 10 and day 90.
      - {series: 'highwater_tls_certificate_expires_timestamp_seconds{job="highwater",instance="n1",port="clients"}', values: '864000x120'}
      - {series: 'highwater_tls_certificate_expires_timestamp_seconds{job="highwater",instance="n1",port="nodes"}', values: '7776000x120'}
    alert_rule_test:
      - {eval_time: 30m, alertname: HighwaterCertificateEnds, exp_alerts: []}
      - eval_time: 2h
        alertname: HighwaterCertificateEnds
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, port: clients, severity: warning}
            exp_annotations:
              summary: "the certificate for clients on n1 expires in 9d 22h 0m 0s"
              action: "replace the files: the node reloads them within tls.reload_ms, without a restart"

  - name: certificate files are rejected; replacing a certificate just before its key does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_tls_files_refused{job="highwater",instance="n1"}', values: '0 1x10'}
      - {series: 'highwater_tls_files_refused{job="highwater",instance="n2"}', values: '0 1 0x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HighwaterCertificateFilesRefused, exp_alerts: []}
      - eval_time: 8m
        alertname: HighwaterCertificateFilesRefused
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 cannot load its new certificate files and is still using the old ones"
              action: "the node's log shows the configuration key and the error"

  - name: a group keeps lagging; one that catches up or lags briefly does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_group_lag_seconds{job="highwater",instance="n1",group="billing",topic="orders"}', values: '0+60x60'}
      - {series: 'highwater_group_lag_seconds{job="highwater",instance="n1",group="audit",topic="orders"}', values: '9000-60x60'}
      - {series: 'highwater_group_lag_seconds{job="highwater",instance="n2",group="mail",topic="orders"}', values: '0x10 400x3 0x47'}
      - {series: 'highwater_group_lag_seconds{job="highwater",instance="n2",group="mail.dead-letter.returned",topic="mail.dead-letter"}', values: '400+60x60'}
    alert_rule_test:
      - {eval_time: 8m, alertname: HighwaterGroupFallsBehind, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterGroupFallsBehind
        exp_alerts:
          - exp_labels: {job: highwater, group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: "billing is 20m 0s behind in orders and is not catching up"
              action: "broker-cli group describe NAME shows what each partition is waiting for"

  - name: a transaction stays open, also across a change of coordinator; a series of short ones does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_transaction_open_seconds{job="highwater",instance="n1",transaction="billing-1"}', values: '0+60x6 stale'}
      - {series: 'highwater_transaction_open_seconds{job="highwater",instance="n2",transaction="billing-1"}', values: '_x7 420+60x3 stale'}
      - {series: 'highwater_transaction_open_seconds{job="highwater",instance="n2",transaction="mail-1"}', values: '0+60x4 0+60x4 0+60x4'}
    alert_rule_test:
      - {eval_time: 6m, alertname: HighwaterTransactionHoldsReadersBack, exp_alerts: []}
      - eval_time: 7m
        alertname: HighwaterTransactionHoldsReadersBack
        exp_alerts:
          - exp_labels: {job: highwater, transaction: billing-1, severity: warning}
            exp_annotations:
              summary: "transaction billing-1 has held readers back for 7m 0s"
              action: "broker-cli transaction describe NAME shows its partitions; if its producer is gone, run broker-cli transaction abort NAME"
      - {eval_time: 12m, alertname: HighwaterTransactionHoldsReadersBack, exp_alerts: []}

  - name: schedules are overdue, fail, or are suspended
    interval: 1m
    input_series:
      - {series: 'highwater_schedule_overdue_seconds{job="highwater",instance="n1"}', values: '0+60x5'}
      - {series: 'highwater_schedules_ended_total{job="highwater",instance="n1",outcome="failed"}', values: '0 0 1x3'}
      - {series: 'highwater_schedules_ended_total{job="highwater",instance="n1",outcome="published"}', values: '0+9x5'}
      - {series: 'highwater_schedules_suspended{job="highwater",instance="n1"}', values: '0 0 0 1 0'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HighwaterSchedulesOverdue, exp_alerts: []}
      - eval_time: 3m
        alertname: HighwaterSchedulesOverdue
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "a schedule on n1 has been due for 3m 0s"
              action: "broker-cli schedule list -n 10 shows its topic, and broker-cli cluster health shows why that is unavailable"
      - {eval_time: 1m, alertname: HighwaterSchedulesFailed, exp_alerts: []}
      - eval_time: 3m
        alertname: HighwaterSchedulesFailed
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, outcome: failed, severity: warning}
            exp_annotations:
              summary: "scheduled events on n1 could not be published in the last 30 minutes"
              action: "broker-cli schedule list --state failed shows them, with the reason"
      - {eval_time: 1m, alertname: HighwaterSchedulesSuspended, exp_alerts: []}
      - eval_time: 3m
        alertname: HighwaterSchedulesSuspended
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "the clock of n1 jumped, and its schedules are suspended"
              action: "correct the clock now; schedules resume once it has been stable for a minute"

  - name: only the node with the wrong clock fires, until the clock is corrected
    interval: 1m
    input_series:
      - {series: 'highwater_clock_doubted{job="highwater",instance="n1"}', values: '0x4'}
      - {series: 'highwater_clock_doubted{job="highwater",instance="n2"}', values: '0 1 1 0 0'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HighwaterClockWrong
        exp_alerts:
          - exp_labels: {job: highwater, instance: n2, severity: warning}
            exp_annotations:
              summary: "the clock of n2 disagrees with the cluster time"
              action: "synchronize its clock; broker-cli cluster health shows how far it is off"
      - {eval_time: 4m, alertname: HighwaterClockWrong, exp_alerts: []}

  - name: messages stay stuck; one that is retried soon does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_queue_messages{job="highwater",instance="n1",queue="charges",state="stuck"}', values: '0 2x10'}
      - {series: 'highwater_queue_messages{job="highwater",instance="n1",queue="mail",state="stuck"}', values: '0 1 1 0x8'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HighwaterQueueStuck, exp_alerts: []}
      - eval_time: 6m
        alertname: HighwaterQueueStuck
        exp_alerts:
          - exp_labels: {job: highwater, queue: charges, severity: warning}
            exp_annotations:
              summary: "2 event(s) are stuck in queue charges"
              action: "broker-cli queue stuck NAME lists them with their errors; retry or skip them"

  - name: a queue is behind; a paused one and one with a single old message do not fire
    interval: 1m
    input_series:
      - {series: 'highwater_queue_oldest_message_seconds{job="highwater",instance="n1",queue="charges"}', values: '0+60x30'}
      - {series: 'highwater_queue_messages{job="highwater",instance="n2",queue="charges",state="ready"}', values: '5x30'}
      - {series: 'highwater_queue_oldest_message_seconds{job="highwater",instance="n1",queue="mail"}', values: '0+60x30'}
      - {series: 'highwater_queue_messages{job="highwater",instance="n1",queue="mail",state="ready"}', values: '0x30'}
      - {series: 'highwater_queue_oldest_message_seconds{job="highwater",instance="n1",queue="paused"}', values: '0+60x30'}
      - {series: 'highwater_queue_messages{job="highwater",instance="n1",queue="paused",state="ready"}', values: '5x30'}
      - {series: 'highwater_queue_partitions{job="highwater",instance="n1",queue="paused",state="paused"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: HighwaterQueueBehind, exp_alerts: []}
      - eval_time: 30m
        alertname: HighwaterQueueBehind
        exp_alerts:
          - exp_labels: {job: highwater, queue: charges, severity: warning}
            exp_annotations:
              summary: "the oldest event of queue charges has waited for 30m 0s"
              action: "broker-cli queue describe NAME shows why each partition is not delivering"

  - name: messages expire; an old count that moves to another leader does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_queue_unhandled_messages{job="highwater",instance="n1",queue="charges",state="expired"}', values: '0x69 4x60'}
      - {series: 'highwater_queue_unhandled_messages{job="highwater",instance="n1",queue="mail",state="expired"}', values: '9x39 0x90'}
      - {series: 'highwater_queue_unhandled_messages{job="highwater",instance="n2",queue="mail",state="expired"}', values: '0x42 9x90'}
    alert_rule_test:
      - {eval_time: 69m, alertname: HighwaterQueueMessagesExpired, exp_alerts: []}
      - eval_time: 71m
        alertname: HighwaterQueueMessagesExpired
        exp_alerts:
          - exp_labels: {job: highwater, queue: charges, severity: critical}
            exp_annotations:
              summary: "retention deleted 4 unfinished event(s) of queue charges in the last 30 minutes"
              action: "add workers, raise the topic's retention, or set the queue's retention to hold"
      - {eval_time: 105m, alertname: HighwaterQueueMessagesExpired, exp_alerts: []}

  - name: messages expire in a new queue or a newly scraped cluster, whose old counts do not fire
    interval: 1m
    input_series:
      - {series: 'highwater_ready{job="old",instance="n1"}', values: '1x50'}
      - {series: 'highwater_queue_unhandled_messages{job="old",instance="n1",queue="charges",state="expired"}', values: '_x42 25x8'}
      - {series: 'highwater_ready{job="new",instance="n1"}', values: '_x40 1x10'}
      - {series: 'highwater_queue_unhandled_messages{job="new",instance="n1",queue="charges",state="expired"}', values: '_x40 2 2 5x8'}
      - {series: 'highwater_queue_unhandled_messages{job="new",instance="n1",queue="mail",state="expired"}', values: '_x40 9x10'}
    alert_rule_test:
      - eval_time: 43m
        alertname: HighwaterQueueMessagesExpired
        exp_alerts:
          - exp_labels: {job: old, queue: charges, severity: critical}
            exp_annotations:
              summary: "retention deleted 25 unfinished event(s) of queue charges in the last 30 minutes"
              action: "add workers, raise the topic's retention, or set the queue's retention to hold"
          - exp_labels: {job: new, queue: charges, severity: critical}
            exp_annotations:
              summary: "retention deleted 3 unfinished event(s) of queue charges in the last 30 minutes"
              action: "add workers, raise the topic's retention, or set the queue's retention to hold"

  - name: a stalled queue and one that holds expired events fire
    interval: 1m
    input_series:
      - {series: 'highwater_queue_partitions{job="highwater",instance="n1",queue="charges",state="stalled"}', values: '1x10'}
      - {series: 'highwater_queue_partitions{job="highwater",instance="n1",queue="mail",state="flowing"}', values: '1x10'}
      - {series: 'highwater_queue_held_bytes{job="highwater",instance="n1",queue="charges"}', values: '0x10'}
      - {series: 'highwater_queue_held_bytes{job="highwater",instance="n1",queue="mail"}', values: '2048x10'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HighwaterQueueStalled
        exp_alerts:
          - exp_labels: {job: highwater, queue: charges, severity: warning}
            exp_annotations:
              summary: "queue charges has ready events, and makes no progress"
              action: "broker-cli queue describe NAME shows what they wait for"
      - eval_time: 6m
        alertname: HighwaterQueueHoldsEvents
        exp_alerts:
          - exp_labels: {job: highwater, queue: mail, severity: warning}
            exp_annotations:
              summary: "queue mail keeps 2kiB from its topic's retention or compaction"
              action: "let its workers finish the events, or give them up: delete the queue, or set its retention to topic"

  - name: new dead letters fire, including a topic's first; old ones and markers do not
    interval: 1m
    input_series:
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="billing.dead-letter",partition="0"}', values: '_x40 2x60'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="audit.dead-letter",partition="0"}', values: '4x42 7x57'}
      - {series: 'highwater_partition_dead_letters{job="highwater",instance="n1",topic="mail.dead-letter",partition="0"}', values: '9x70 0x10 3x18'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="mail.dead-letter",partition="0"}', values: '18+2x100'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="billing.dead-letter",partition="0"}', values: '_x40 4x60'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n2",topic="billing.dead-letter",partition="0"}', values: '_x40 4x60'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="audit.dead-letter",partition="0"}', values: '7x100'}
      - {series: 'highwater_partition_high_watermark{job="highwater",instance="n1",topic="orders",partition="0"}', values: '0+100x100'}
    alert_rule_test:
      - {eval_time: 39m, alertname: HighwaterDeadLetters, exp_alerts: []}
      - eval_time: 45m
        alertname: HighwaterDeadLetters
        exp_alerts:
          - exp_labels: {job: highwater, topic: billing.dead-letter, severity: warning}
            exp_annotations:
              summary: "2 event(s) were dead-lettered to billing.dead-letter in the last 30 minutes"
              action: "broker-cli consume TOPIC -o json prints them; their headers contain the error"
      - {eval_time: 80m, alertname: HighwaterDeadLetters, exp_alerts: []}
      - eval_time: 90m
        alertname: HighwaterDeadLetters
        exp_alerts:
          - exp_labels: {job: highwater, topic: mail.dead-letter, severity: warning}
            exp_annotations:
              summary: "3 event(s) were dead-lettered to mail.dead-letter in the last 30 minutes"
              action: "broker-cli consume TOPIC -o json prints them; their headers contain the error"

  - name: partitions lack replicas; a cluster that is growing does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partitions_missing_replicas{job="highwater",instance="n1"}', values: '49x30'}
      - {series: 'highwater_partitions_missing_replicas{job="highwater",instance="n2"}', values: '49x30'}
      - {series: 'highwater_partitions_missing_replicas{job="highwater-b",instance="m1"}', values: '0x17 49x5 0x6'}
    alert_rule_test:
      - {eval_time: 10m, alertname: HighwaterTooFewReplicas, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterTooFewReplicas
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "49 internal or recovered partition(s) of highwater have too few replicas"
              action: "broker-cli cluster health names their topics; start or add nodes, and the replicas follow"

  - name: a node restarts repeatedly; upgrades and other programs do not fire
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="highwater",instance="n1"}', values: '0+100x40'}
      - {series: 'highwater_build_info{job="highwater",instance="n1",version="1"}', values: '1x40'}
      - {series: 'process_start_time_seconds{job="highwater",instance="n2"}', values: '0x10 600x30'}
      - {series: 'highwater_build_info{job="highwater",instance="n2",version="1"}', values: '1x40'}
      - {series: 'process_start_time_seconds{job="shop",instance="s1"}', values: '0+100x40'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HighwaterRestartLoop, exp_alerts: []}
      - eval_time: 4m
        alertname: HighwaterRestartLoop
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 restarted 4 times in the last 30 minutes"
              action: "the last log line before each start shows why the node exited"

  - name: one more failure would stop writes; restarts do not fire
    interval: 1m
    input_series:
      - {series: 'highwater_partitions_without_spare{job="highwater",instance="n1"}', values: '0 1x39'}
      - {series: 'highwater_partitions_without_spare{job="highwater-b",instance="m1"}', values: '0 1x5 0x34'}
    alert_rule_test:
      - {eval_time: 8m, alertname: HighwaterNoSpareReplica, exp_alerts: []}
      - eval_time: 15m
        alertname: HighwaterNoSpareReplica
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "one more failure would stop writes to 1 partition(s) of highwater"
              action: "broker-cli cluster health lists the missing replicas"

  - name: a disk is full
    interval: 1m
    input_series:
      - {series: 'highwater_disk_reserve_whole{job="highwater",instance="n1"}', values: '1 1 0x10'}
      - {series: 'highwater_disk_reserve_whole{job="highwater",instance="n2"}', values: '1x12'}
    alert_rule_test:
      - {eval_time: 2m, alertname: HighwaterDiskFull, exp_alerts: []}
      - eval_time: 5m
        alertname: HighwaterDiskFull
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: critical}
            exp_annotations:
              summary: "the disk of n1 is full, so the node accepts no new events"
              action: "docs/guides/runbook.md, 'A disk is full'"

  - name: a disk will fill within a day; one that is half empty or fills slowly does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_disk_free_bytes{job="highwater",instance="n1"}', values: '400-0.3x400'}
      - {series: 'highwater_disk_total_bytes{job="highwater",instance="n1"}', values: '1000x400'}
      - {series: 'highwater_disk_free_bytes{job="highwater",instance="n2"}', values: '900-0.6x400'}
      - {series: 'highwater_disk_total_bytes{job="highwater",instance="n2"}', values: '1000x400'}
      - {series: 'highwater_disk_free_bytes{job="highwater",instance="n3"}', values: '400-0.1x400'}
      - {series: 'highwater_disk_total_bytes{job="highwater",instance="n3"}', values: '1000x400'}
    alert_rule_test:
      - {eval_time: 30m, alertname: HighwaterDiskFullSoon, exp_alerts: []}
      - eval_time: 6h
        alertname: HighwaterDiskFullSoon
        exp_alerts:
          - exp_labels: {job: highwater, instance: n1, severity: warning}
            exp_annotations:
              summary: "the disk of n1 is predicted to fill within a day"
              action: "free space before it fills; see docs/guides/runbook.md, 'A disk is full'"

  - name: a mirror stays behind across a leader change; one that catches up does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_recovery_point_age_seconds{job="highwater",instance="n1",mirror="east"}', values: '0+60x8 stale'}
      - {series: 'highwater_mirror_recovery_point_age_seconds{job="highwater",instance="n2",mirror="east"}', values: '_x9 540+60x5'}
      - {series: 'highwater_mirror_recovery_point_age_seconds{job="highwater",instance="n1",mirror="west"}', values: '0+60x8 5x5'}
    alert_rule_test:
      - {eval_time: 8m, alertname: HighwaterMirrorBehind, exp_alerts: []}
      - eval_time: 12m
        alertname: HighwaterMirrorBehind
        exp_alerts:
          - exp_labels: {job: highwater, mirror: east, severity: warning}
            exp_annotations:
              summary: "mirror east of highwater is 12m 0s behind its source"
              action: "broker-cli mirror describe east; see docs/guides/runbook.md, 'A mirror is behind'"

  - name: a mirror has a failed topic; a brief problem does not fire
    interval: 1m
    input_series:
      - {series: 'highwater_mirror_degraded{job="highwater",instance="n1",mirror="east"}', values: '1x12'}
      - {series: 'highwater_mirror_degraded{job="highwater",instance="n1",mirror="west"}', values: '0x8 1x3'}
    alert_rule_test:
      - {eval_time: 8m, alertname: HighwaterMirrorDegraded, exp_alerts: []}
      - eval_time: 12m
        alertname: HighwaterMirrorDegraded
        exp_alerts:
          - exp_labels: {job: highwater, mirror: east, severity: warning}
            exp_annotations:
              summary: "mirror east of highwater is not copying everything"
              action: "broker-cli mirror describe east; see docs/guides/runbook.md, 'A mirror is behind'"

  - name: objects are lost, the leader changes, and they are put back
    interval: 1m
    input_series:
      - {series: 'highwater_remote_damaged_objects{job="highwater",instance="n1"}', values: '0x4 2x4 0x40'}
      - {series: 'highwater_remote_damaged_objects{job="highwater",instance="n2"}', values: '0x12 2x7 0x29'}
    alert_rule_test:
      - {eval_time: 4m, alertname: HighwaterRemoteObjectsDamaged, exp_alerts: []}
      - eval_time: 11m
        alertname: HighwaterRemoteObjectsDamaged
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "objects of highwater in the object store are missing or damaged: 2"
              action: "broker-cli remote status; see docs/guides/runbook.md, 'Objects are missing or damaged'"
      - {eval_time: 40m, alertname: HighwaterRemoteObjectsDamaged, exp_alerts: []}

  - name: one backup with a metrics file fails, and another stops running; backup_test.yml covers Kubernetes
    interval: 1m
    input_series:
      - {series: 'highwater_backup_succeeded{job="node",backup="hourly"}', values: '1x9 0x10'}
      - {series: 'highwater_backup_finished_timestamp_seconds{job="node",backup="hourly"}', values: '0x9 600x10'}
      - {series: 'highwater_backup_succeeded{job="node",backup="nightly"}', values: '1x20'}
      - {series: 'highwater_backup_finished_timestamp_seconds{job="node",backup="nightly"}', values: '-93000x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HighwaterBackupFailing, exp_alerts: []}
      - {eval_time: 9m, alertname: HighwaterBackupOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterBackupFailing
        exp_alerts:
          - exp_labels: {job: node, backup: hourly, severity: warning}
            exp_annotations:
              summary: "the last attempt of backup hourly failed"
              action: "read the job's log; see docs/guides/runbook.md, 'A backup is failing or overdue'"
      - eval_time: 20m
        alertname: HighwaterBackupOverdue
        exp_alerts:
          - exp_labels: {job: node, backup: nightly, severity: warning}
            exp_annotations:
              summary: "backup nightly has not completed for 1d 2h 10m 0s"
              action: "check that the job starts and ends; see docs/guides/runbook.md, 'A backup is failing or overdue'"

  - name: a copy owns the objects until a take-over
    interval: 1m
    input_series:
      - {series: 'highwater_remote_not_owner{job="highwater",instance="n1"}', values: '0x4 1x9 0x5'}
      - {series: 'highwater_remote_not_owner{job="highwater",instance="n2"}', values: '0x4 1x9 0x5'}
    alert_rule_test:
      - {eval_time: 6m, alertname: HighwaterRemoteNotOwned, exp_alerts: []}
      - eval_time: 8m
        alertname: HighwaterRemoteNotOwned
        exp_alerts:
          - exp_labels: {job: highwater, severity: critical}
            exp_annotations:
              summary: "highwater does not own its objects in the object store, or a node uses another store"
              action: "broker-cli remote status; see docs/guides/runbook.md, 'Another cluster owns the objects'"
      - {eval_time: 17m, alertname: HighwaterRemoteNotOwned, exp_alerts: []}

  - name: one node's uploads stall
    interval: 1m
    input_series:
      - {series: 'highwater_remote_pending_age_seconds{job="highwater",instance="n1"}', values: '0+60x20'}
      - {series: 'highwater_remote_pending_age_seconds{job="highwater",instance="n2"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: HighwaterUploadsStalled, exp_alerts: []}
      - eval_time: 17m
        alertname: HighwaterUploadsStalled
        exp_alerts:
          - exp_labels: {job: highwater, severity: warning}
            exp_annotations:
              summary: "an upload of highwater to the object store has been due for 17m 0s"
              action: "broker-cli remote check; see docs/guides/runbook.md, 'Uploads have stalled'"
