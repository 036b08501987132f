# The backup alerts on Kubernetes. scripts/packaging/chart also runs these tests on the chart's PrometheusRule.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: a job succeeds, the next fails, and a third succeeds; other CronJobs are ignored
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_created{namespace="events",cronjob="highwater-backup"}', values: '0x60'}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="events",cronjob="highwater-backup"}', values: '_ 60x18 1200x19 2400x20'}
      - {series: 'kube_cronjob_status_active{namespace="events",cronjob="highwater-backup"}', values: '0 1x8 0x9 1x9 0x9 1x4 0x15'}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="events",cronjob="highwater-backup"}', values: '_x10 600x34 2700x15'}
      - {series: 'kube_cronjob_created{namespace="events",cronjob="database-backup"}', values: '-100000x60'}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="events",cronjob="database-backup"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HighwaterBackupFailing, exp_alerts: []}
      - {eval_time: 19m, alertname: HighwaterBackupFailing, exp_alerts: []}
      - {eval_time: 29m, alertname: HighwaterBackupFailing, exp_alerts: []}
      - eval_time: 35m
        alertname: HighwaterBackupFailing
        exp_alerts: &failing
          - exp_labels: {namespace: events, cronjob: highwater-backup, severity: warning}
            exp_annotations:
              summary: "the last attempt of backup highwater-backup failed"
              action: "read the job's log; see docs/guides/runbook.md, 'A backup is failing or overdue'"
      - {eval_time: 55m, alertname: HighwaterBackupFailing, exp_alerts: []}
      - {eval_time: 55m, alertname: HighwaterBackupOverdue, exp_alerts: []}

  - name: no job has ever succeeded
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_created{namespace="events",cronjob="highwater-backup"}', values: '-93000x20'}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="events",cronjob="highwater-backup"}', values: '-600x20'}
      - {series: 'kube_cronjob_status_active{namespace="events",cronjob="highwater-backup"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: HighwaterBackupFailing, exp_alerts: *failing}
      - {eval_time: 9m, alertname: HighwaterBackupOverdue, exp_alerts: []}
      - eval_time: 20m
        alertname: HighwaterBackupOverdue
        exp_alerts: &overdue
          - exp_labels: {namespace: events, cronjob: highwater-backup, severity: warning}
            exp_annotations:
              summary: "backup highwater-backup has not completed for 1d 2h 10m 0s"
              action: "check that the job starts and ends; see docs/guides/runbook.md, 'A backup is failing or overdue'"

  - name: a job hangs
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_created{namespace="events",cronjob="highwater-backup"}', values: '-900000x20'}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="events",cronjob="highwater-backup"}', values: '-93000x20'}
      - {series: 'kube_cronjob_status_last_schedule_time{namespace="events",cronjob="highwater-backup"}', values: '-7000x20'}
      - {series: 'kube_cronjob_status_active{namespace="events",cronjob="highwater-backup"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HighwaterBackupOverdue, exp_alerts: []}
      - {eval_time: 20m, alertname: HighwaterBackupOverdue, exp_alerts: *overdue}
      - {eval_time: 20m, alertname: HighwaterBackupFailing, exp_alerts: []}
