# Alerts for Highwater. docs/reference/metrics.md lists every series used here except Prometheus' `up` and those of backups.
# docs/guides/runbook.md has a runbook entry for each alert.
# Use one scrape job per cluster: every rule keeps the `job` label to identify the cluster.
# With `metrics.compact`, a series covers all partitions of a topic, and matches partition="".
# Tested by scripts/packaging/monitoring.
groups:
  - name: highwater-service
    rules:
      - alert: HighwaterNodeUnreachable
        # Each node reports its own view; use the highest count of unreachable nodes.
        expr: max by (job) (highwater_nodes - highwater_nodes_alive) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) of {{ $labels.job }} are unreachable"
          action: "broker-cli cluster health lists them; see docs/guides/runbook.md, 'A machine died'"

      - alert: HighwaterLinkBroken
        expr: highwater_links_broken + highwater_links_relayed > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no direct link to {{ $value }} running node(s)"
          action: "broker-cli cluster health names the links; check routes and firewalls for port 7421"

      - alert: HighwaterNodeNotReady
        expr: highwater_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          action: "GET /readyz?verbose on its HTTP port shows what it is waiting for"

      - alert: HighwaterNoMetrics
        # `up` is 0 for a node that cannot be scraped. If that is every node, the cluster or the scrape is down.
        expr: sum by (job) (up{job=~".*highwater.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} can be scraped"
          action: "run broker-cli cluster health from another host; if the cluster is up, check access to port 7422"

      - alert: HighwaterPartitionWithoutLeader
        # The sums also cover a lost majority. With compact metrics, only that of the metadata group is complete.
        expr: max by (job, topic, partition) (highwater_partition_leaderless) == 1 or (sum by (job, topic, partition) (highwater_partition_leader) == 0 unless on (job) highwater_partition_leader{partition=""}) or (sum by (job, topic) (highwater_partition_leader{topic="__metadata"}) == 0 and on (job) highwater_partition_leader{partition=""})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} has no leader and accepts no writes"
          action: "broker-cli cluster health shows how many of its replicas are alive"

      - alert: HighwaterPublishingFails
        # The excluded reasons are normal: a leader change, a conflict between writers, or an abort.
        expr: sum by (job, reason) (rate(highwater_produce_failures_total{reason!~"NOT_LEADER|WRONG_OFFSET|WRITER_FENCED|PRODUCER_FENCED|TRANSACTION_ABORTED"}[5m])) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "publishing to {{ $labels.job }} is failing with {{ $labels.reason }}"
          action: "look up the reason in docs/guides/runbook.md; for DISK_FULL, see 'A disk is full'"

      - alert: HighwaterConnectionsRefused
        expr: rate(highwater_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is refusing client connections"
          action: "find the client that leaks connections, or raise limits.connections or the limit on open files"

      - alert: HighwaterGroupsDoNotSettle
        expr: sum by (job) (rate(highwater_group_rebalances_total[10m])) > 0.5
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "consumer groups keep rebalancing"
          action: "broker-cli group describe NAME; look for members that crash or exceed their progress timeout"

      - alert: HighwaterGroupFallsBehind
        # Ignore groups that are catching up, however large their lag. Dead letters have a separate alert.
        expr: max by (job, group, topic) (highwater_group_lag_seconds{group!~".+[.]dead-letter[.]returned"} > 300 and deriv(highwater_group_lag_seconds[10m]) >= 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }} and is not catching up"
          action: "broker-cli group describe NAME shows what each partition is waiting for"

      - alert: HighwaterTransactionHoldsReadersBack
        # Only a producer that raised its timeout above the default of 60 s, or a partition that cannot store the outcome, gets this far.
        expr: max by (job, transaction) (highwater_transaction_open_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "transaction {{ $labels.transaction }} has held readers back for {{ $value | humanizeDuration }}"
          action: "broker-cli transaction describe NAME shows its partitions; if its producer is gone, run broker-cli transaction abort NAME"

      - alert: HighwaterSchedulesOverdue
        expr: highwater_schedule_overdue_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a schedule on {{ $labels.instance }} has been due for {{ $value | humanizeDuration }}"
          action: "broker-cli schedule list -n 10 shows its topic, and broker-cli cluster health shows why that is unavailable"

      - alert: HighwaterSchedulesFailed
        expr: increase(highwater_schedules_ended_total{outcome="failed"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "scheduled events on {{ $labels.instance }} could not be published in the last 30 minutes"
          action: "broker-cli schedule list --state failed shows them, with the reason"

      - alert: HighwaterClockWrong
        expr: highwater_clock_doubted == 1
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} disagrees with the cluster time"
          action: "synchronize its clock; broker-cli cluster health shows how far it is off"

      - alert: HighwaterSchedulesSuspended
        expr: highwater_schedules_suspended == 1
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} jumped, and its schedules are suspended"
          action: "correct the clock now; schedules resume once it has been stable for a minute"

      - alert: HighwaterQueueStuck
        expr: sum by (job, queue) (highwater_queue_messages{state="stuck"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} event(s) are stuck in queue {{ $labels.queue }}"
          action: "broker-cli queue stuck NAME lists them with their errors; retry or skip them"

      - alert: HighwaterQueueBehind
        # An old message alone may only be in its backoff, so others must be waiting too.
        # The age of `other` already leaves out paused queues.
        expr: max by (job, queue) (highwater_queue_oldest_message_seconds) > 900 and sum by (job, queue) (highwater_queue_messages{state="ready"}) > 0 unless sum by (job, queue) (highwater_queue_partitions{state="paused", queue!="other"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the oldest event of queue {{ $labels.queue }} has waited for {{ $value | humanizeDuration }}"
          action: "broker-cli queue describe NAME shows why each partition is not delivering"

      - alert: HighwaterQueueStalled
        expr: sum by (job, queue) (highwater_queue_partitions{state="stalled"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "queue {{ $labels.queue }} has ready events, and makes no progress"
          action: "broker-cli queue describe NAME shows what they wait for"

      - alert: HighwaterQueueHoldsEvents
        expr: sum by (job, queue) (highwater_queue_held_bytes) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "queue {{ $labels.queue }} keeps {{ $value | humanize1024 }}B from its topic's retention or compaction"
          action: "let its workers finish the events, or give them up: delete the queue, or set its retention to topic"

      - alert: HighwaterQueueMessagesExpired
        # The sum dips while a partition has no leader, so compare with an earlier maximum.
        # Without one, compare a new queue with 0, and a newly scraped cluster with its lowest count.
        # A queue is not new if it may have been a part of `other`.
        expr: sum by (job, queue) (highwater_queue_unhandled_messages{state="expired"}) - (max_over_time(sum by (job, queue) (highwater_queue_unhandled_messages{state="expired"})[30m:1m] offset 30m) or (0 * sum by (job, queue) (highwater_queue_unhandled_messages{state="expired"}) and on (job) highwater_ready offset 32m unless on (job) highwater_queue_filtered_events{queue="other"} offset 32m) or min_over_time(sum by (job, queue) (highwater_queue_unhandled_messages{state="expired"})[32m:15s])) > 0
        labels: {severity: critical}
        annotations:
          summary: "retention deleted {{ $value }} unfinished event(s) of queue {{ $labels.queue }} in the last 30 minutes"
          action: "add workers, raise the topic's retention, or set the queue's retention to hold"

      - alert: HighwaterDeadLetters
        # Compare with the lowest count in 30 minutes, since retention lowers it, or with 0 for a new topic: the
        # first dead letter creates it. The count of a large partition is an estimate, so the log must have grown too.
        # With compact metrics, compare a topic's offsets. Their sum dips or doubles while leaders change, hence the quantiles.
        expr: sum by (job, topic) ((max by (job, topic, partition) (highwater_partition_dead_letters{partition!=""}) unless max by (job, topic, partition) (highwater_partition_high_watermark{partition!=""} offset 30m)) or (max by (job, topic, partition) (highwater_partition_dead_letters{partition!=""}) - min by (job, topic, partition) (min_over_time(highwater_partition_dead_letters{partition!=""}[30m])) and max by (job, topic, partition) (highwater_partition_high_watermark{partition!=""}) > max by (job, topic, partition) (highwater_partition_high_watermark{partition!=""} offset 30m))) > 0 or (quantile_over_time(0.5, sum by (job, topic) (highwater_partition_high_watermark{topic=~".+[.]dead-letter", partition=""})[3m:30s]) - (quantile_over_time(0.9, sum by (job, topic) (highwater_partition_high_watermark{topic=~".+[.]dead-letter", partition=""})[30m:30s] offset 30m) or (0 * sum by (job, topic) (highwater_partition_high_watermark{topic=~".+[.]dead-letter", partition=""}) and on (job) highwater_ready offset 32m unless on (job) highwater_partition_leader{topic="other.dead-letter"} offset 32m)) > 0 and sum by (job, topic) (highwater_partition_dead_letters{partition=""}) > 0 unless on (job) highwater_partition_leader{topic="__metadata", partition="0"} offset 34m)
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} event(s) were dead-lettered to {{ $labels.topic }} in the last 30 minutes"
          action: "broker-cli consume TOPIC -o json prints them; their headers contain the error"

      - alert: HighwaterRestartLoop
        expr: changes(process_start_time_seconds[30m]) > 2 and on (job, instance) highwater_build_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in the last 30 minutes"
          action: "the last log line before each start shows why the node exited"

  - name: highwater-data
    rules:
      - alert: HighwaterNoSpareReplica
        # Partitions that have lost a replica and would lose their quorum with one more. Fully replicated
        # partitions with only one or two replicas do not fire.
        expr: sum by (job) (highwater_partitions_without_spare) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one more failure would stop writes to {{ $value }} partition(s) of {{ $labels.job }}"
          action: "broker-cli cluster health lists the missing replicas"

      - alert: HighwaterTooFewReplicas
        expr: max by (job) (highwater_partitions_missing_replicas) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} internal or recovered partition(s) of {{ $labels.job }} have too few replicas"
          action: "broker-cli cluster health names their topics; start or add nodes, and the replicas follow"

      - alert: HighwaterMovesWaiting
        # The cluster redirects its own moves if it can. The lowest count is that of a node that is not cut off.
        expr: min by (job) (highwater_moves_waiting) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partition move(s) of {{ $labels.job }} cannot continue"
          action: "broker-cli cluster balance shows what each waits for"

      - alert: HighwaterDiskStalled
        # Every node reports it, because the stalled one may not respond to a scrape.
        expr: max by (job, node) (highwater_disk_stalled) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the disk of node {{ $labels.node }} of {{ $labels.job }} has stalled"
          action: "stop no other node; check dmesg and the volume's status on that machine"

      - alert: HighwaterDiskFull
        expr: highwater_disk_reserve_whole == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full, so the node accepts no new events"
          action: "docs/guides/runbook.md, 'A disk is full'"

      - alert: HighwaterDiskFullSoon
        # Ignore disks that are at least half free, so that a bulk load does not fire the alert.
        expr: predict_linear(highwater_disk_free_bytes[6h], 86400) < 0 and highwater_disk_free_bytes < 0.5 * highwater_disk_total_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is predicted to fill within a day"
          action: "free space before it fills; see docs/guides/runbook.md, 'A disk is full'"

      - alert: HighwaterFollowerFallsBehind
        # The lag has exceeded 1,000 entries for 15 minutes and is not shrinking.
        expr: min_over_time(highwater_follower_lag_entries[15m]) > 1000 and deriv(highwater_follower_lag_entries[15m]) >= 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.node }} is not catching up{{ if $labels.topic }} on {{ $labels.topic }}/{{ $labels.partition }}{{ end }}"
          action: "its disk or its network is too slow; compare highwater_sync_seconds across the nodes"

      - alert: HighwaterReplicaStaysDamaged
        # Repair from other replicas starts automatically and takes minutes.
        expr: highwater_partition_quarantined > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "the replica of {{ $labels.topic }}{{ with $labels.partition }}/{{ . }}{{ end }} on {{ $labels.instance }} could not be repaired"
          action: "docs/guides/runbook.md, 'One replica is damaged'"

      - alert: HighwaterDiskRots
        expr: increase(highwater_scrub_findings_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found corrupt data on its disk"
          action: "the data is repaired from other replicas; check smartctl -a and dmesg, and plan to replace the disk"

      - alert: HighwaterDiskSyncsSlowly
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(highwater_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 fsync latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          action: "check whether another process writes to this disk, or the volume has run out of burst credits"

      - alert: HighwaterCommitsSlowly
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(highwater_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 commit latency is {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          action: "if fsync is fast on this node, check the network and the followers' disks"

      - alert: HighwaterElectionsGoOn
        # A restart causes a few seconds of elections. Two per minute for 30 minutes indicate a flapping node or link.
        # Each new partition holds an election too, so the leader of an existing one must have changed. So does a leader that moves.
        expr: sum by (job) (rate(highwater_elections_started_total[10m])) > 0.03 and sum by (job) (changes((highwater_partition_leader_epoch > 0)[10m:1m])) > 0 unless max by (job) (max_over_time((highwater_partitions_moving - highwater_moves_waiting)[10m:1m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "leaders of {{ $labels.job }} keep changing"
          action: "broker-cli cluster health; check the network of the node that starts the most elections"

  - name: highwater-copies
    rules:
      - alert: HighwaterMirrorBehind
        # Aggregated, so that a change of the metadata leader does not restart the wait.
        expr: min by (job, mirror) (highwater_mirror_recovery_point_age_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mirror {{ $labels.mirror }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind its source"
          action: "broker-cli mirror describe {{ $labels.mirror }}; see docs/guides/runbook.md, 'A mirror is behind'"

      - alert: HighwaterMirrorDegraded
        expr: max by (job, mirror) (highwater_mirror_degraded) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "mirror {{ $labels.mirror }} of {{ $labels.job }} is not copying everything"
          action: "broker-cli mirror describe {{ $labels.mirror }}; see docs/guides/runbook.md, 'A mirror is behind'"

      - alert: HighwaterRemoteNotOwned
        expr: max by (job) (highwater_remote_not_owner) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} does not own its objects in the object store, or a node uses another store"
          action: "broker-cli remote status; see docs/guides/runbook.md, 'Another cluster owns the objects'"

      - alert: HighwaterUploadsStalled
        expr: max by (job) (highwater_remote_pending_age_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "an upload of {{ $labels.job }} to the object store has been due for {{ $value | humanizeDuration }}"
          action: "broker-cli remote check; see docs/guides/runbook.md, 'Uploads have stalled'"

      - alert: HighwaterRemoteObjectsDamaged
        # A new leader reports 0 until it has scrubbed the partition.
        expr: max_over_time(sum by (job) (highwater_remote_damaged_objects)[15m:1m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "objects of {{ $labels.job }} in the object store are missing or damaged: {{ $value }}"
          action: "broker-cli remote status; see docs/guides/runbook.md, 'Objects are missing or damaged'"

  # These series come from `backup create --metrics-file`, or from kube-state-metrics for the chart's CronJob.
  - name: highwater-backups
    rules:
      - alert: HighwaterBackupFailing
        # No job is running, and none has succeeded since the last one started.
        expr: highwater_backup_succeeded == 0 or (max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{cronjob=~".*highwater.*-backup"}) > max by (namespace, cronjob) (kube_cronjob_status_last_successful_time or kube_cronjob_created) unless on (namespace, cronjob) kube_cronjob_status_active > 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the last attempt of backup {{ $labels.backup }}{{ $labels.cronjob }} failed"
          action: "read the job's log; see docs/guides/runbook.md, 'A backup is failing or overdue'"

      - alert: HighwaterBackupOverdue
        # For a daily backup that takes up to two hours longer than the previous one.
        expr: time() - (highwater_backup_finished_timestamp_seconds or max by (namespace, cronjob) (kube_cronjob_status_last_successful_time{cronjob=~".*highwater.*-backup"} or kube_cronjob_created{cronjob=~".*highwater.*-backup"})) > 26 * 3600
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "backup {{ $labels.backup }}{{ $labels.cronjob }} has not completed for {{ $value | humanizeDuration }}"
          action: "check that the job starts and ends; see docs/guides/runbook.md, 'A backup is failing or overdue'"

  - name: highwater-certificates
    rules:
      - alert: HighwaterCertificateEnds
        expr: highwater_tls_certificate_expires_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate for {{ $labels.port }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          action: "replace the files: the node reloads them within tls.reload_ms, without a restart"

      - alert: HighwaterCertificateFilesRefused
        expr: highwater_tls_files_refused == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load its new certificate files and is still using the old ones"
          action: "the node's log shows the configuration key and the error"
