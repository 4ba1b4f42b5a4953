# promtool test rules rules_test.yml
rule_files: [rules.yml]
evaluation_interval: 30s
tests:
  - name: two members report the same guest, and one of them is lost later
    interval: 30s
    input_series:
      - {series: 'up{job="pollux-a",instance="a"}', values: '1x10 0x20'}
      - {series: 'up{job="pollux-b",instance="b"}', values: '1x30'}
      - {series: 'up{job="node",instance="a"}', values: '0x30'}
      - {series: 'pollux_quorum_healthy{instance="b"}', values: '1x30'}
      - {series: 'pollux_guest_ready{guest="db",instance="a"}', values: '1x10'}
      - {series: 'pollux_guest_ready{guest="db",instance="b"}', values: '1x10 0x20'}
      - {series: 'pollux_alarms{code="guest-not-protected",severity="act",guest="db",instance="a"}', values: '_x10'}
      - {series: 'pollux_alarms{code="guest-not-protected",severity="act",guest="db",instance="b"}', values: '_x10 1x10'}
      - {series: 'pollux_alarms{code="certificate-ends",severity="careful",host="b",instance="a"}', values: '1x10'}
      - {series: 'pollux_alarms{code="certificate-ends",severity="careful",host="b",instance="b"}', values: '1x60'}
    promql_expr_test:
      - {expr: 'pollux:guest_ready:max', eval_time: 4m, exp_samples: [{labels: 'pollux:guest_ready:max{guest="db"}', value: 1}]}
      - {expr: 'pollux:guest_ready:max', eval_time: 14m, exp_samples: [{labels: 'pollux:guest_ready:max{guest="db"}', value: 0}]}
    alert_rule_test:
      - {eval_time: 4m, alertname: PolluxAct, exp_alerts: []}
      - {eval_time: 4m, alertname: PolluxMemberSilent, exp_alerts: []}
      - eval_time: 8m
        alertname: PolluxAct
        exp_alerts:
          - exp_labels: {severity: critical, code: guest-not-protected, guest: db}
            exp_annotations:
              summary: "Pollux: guest-not-protected, guest db"
              description: "Run `pollux status` on a member: it shows what happened and what to do."
      - {eval_time: 10m, alertname: PolluxCareful, exp_alerts: []}
      - eval_time: 16m
        alertname: PolluxCareful
        exp_alerts:
          - exp_labels: {severity: warning, code: certificate-ends, host: b}
            exp_annotations:
              summary: "Pollux: certificate-ends, host b"
              description: "Run `pollux status` on a member: it shows what happened and what to do."
      - eval_time: 9m
        alertname: PolluxMemberSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: pollux-a, instance: a}
            exp_annotations:
              summary: "Pollux: a can't be scraped"
              description: "The machine or its daemon is down, or the token is no longer valid."
      - {eval_time: 14m, alertname: PolluxSilent, exp_alerts: []}
      - eval_time: 25m
        alertname: PolluxSilent
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Pollux: no member can be scraped"
              description: "The state of the guests is unknown. Run `pollux status` on a member."

  - name: a guest that is paused for long, and one that does not
    interval: 1m
    input_series:
      - {series: 'pollux_guest_pause_seconds_bucket{guest="slow",le="0.025"}', values: '0+10x60'}
      - {series: 'pollux_guest_pause_seconds_bucket{guest="slow",le="0.05"}', values: '0+100x60'}
      - {series: 'pollux_guest_pause_seconds_bucket{guest="slow",le="+Inf"}', values: '0+100x60'}
      - {series: 'pollux_guest_pause_seconds_bucket{guest="quick",le="0.025"}', values: '0+100x60'}
      - {series: 'pollux_guest_pause_seconds_bucket{guest="quick",le="0.05"}', values: '0+100x60'}
      - {series: 'pollux_guest_pause_seconds_bucket{guest="quick",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 40m
        alertname: PolluxLongPauses
        exp_alerts:
          - exp_labels: {severity: warning, guest: slow}
            exp_annotations:
              summary: "Pollux: guest slow is paused for 49.72ms at a time"
              description: "Its host has too little CPU time, or the guest dirties more memory than its hosts can replicate."

  - name: backups that are old, new, and as old as their plan allows
    interval: 1m
    input_series:
      - {series: 'pollux_guest_backup_timestamp_seconds{guest="old"}', values: '-700000+0x10'}
      - {series: 'pollux_guest_backup_timestamp_seconds{guest="new"}', values: '-600000+0x10'}
      - {series: 'pollux_guest_backup_timestamp_seconds{guest="monthly"}', values: '-700000+0x10'}
      - {series: 'pollux_guest_backup_deadline_timestamp_seconds{guest="monthly"}', values: '900000+0x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: PolluxBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, guest: old}
            exp_annotations:
              summary: "Pollux: the last successful backup of guest old is more than 8 days old"
              description: "Run `pollux backup list` on a member."

  - name: a failover without any alarm, until it is acknowledged
    interval: 1m
    input_series:
      - {series: 'pollux_unacknowledged_incidents{instance="a",severity="act",cause="process-exit",host="a"}', values: '_ 1x9 stale'}
      - {series: 'pollux_unacknowledged_incidents{instance="b",severity="act",cause="process-exit",host="a"}', values: '_ 1x9 stale'}
      - {series: 'pollux_unacknowledged_incidents{instance="b",severity="careful",cause="disk",host="b"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 1m
        alertname: PolluxIncident
        exp_alerts:
          - exp_labels: {severity: critical, cause: process-exit, host: a}
            exp_annotations:
              summary: "Pollux: a guest failed over, restarted or crashed (process-exit, host a)"
              description: "Run `pollux incident list` on a member, and acknowledge the incident."
      - {eval_time: 12m, alertname: PolluxIncident}
      - eval_time: 12m
        alertname: PolluxMinorIncident
        exp_alerts:
          - exp_labels: {severity: warning, cause: disk, host: b}
            exp_annotations:
              summary: "Pollux: a fault was handled without a failover (disk, host b)"
              description: "Run `pollux incident list` on a member, and acknowledge the incident."
