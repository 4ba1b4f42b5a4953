# Alerts for Pollux. Every member of a cluster reports the same about its guests, so each expression takes one value of all members.
groups:
  - name: pollux
    rules:
      - record: pollux:guest_ready:max
        expr: max by (cluster, guest) (pollux_guest_ready)
      - record: pollux:guest_mirrored:max
        expr: max by (cluster, guest) (pollux_guest_mirrored)

      # What Pollux itself calls an alarm. "act" needs immediate action, "careful" can wait until the morning.
      - alert: PolluxAct
        expr: max by (cluster, code, guest, host) (pollux_alarms{severity="act"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Pollux: {{ $labels.code }}{{ with $labels.guest }}, guest {{ . }}{{ end }}{{ with $labels.host }}, host {{ . }}{{ end }}"
          description: "Run `pollux status` on a member: it shows what happened and what to do."
      - alert: PolluxCareful
        expr: max by (cluster, code, guest, host) (pollux_alarms{severity="careful"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Pollux: {{ $labels.code }}{{ with $labels.guest }}, guest {{ . }}{{ end }}{{ with $labels.host }}, host {{ . }}{{ end }}"
          description: "Run `pollux status` on a member: it shows what happened and what to do."

      # A failover can be over before any alarm is scraped. Its incident stays until somebody acknowledges it.
      - alert: PolluxIncident
        expr: max by (cluster, cause, host) (pollux_unacknowledged_incidents{severity="act"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Pollux: a guest failed over, restarted or crashed ({{ $labels.cause }}, host {{ $labels.host }})"
          description: "Run `pollux incident list` on a member, and acknowledge the incident."
      - alert: PolluxMinorIncident
        expr: max by (cluster, cause, host) (pollux_unacknowledged_incidents{severity="careful"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Pollux: a fault was handled without a failover ({{ $labels.cause }}, host {{ $labels.host }})"
          description: "Run `pollux incident list` on a member, and acknowledge the incident."

      - alert: PolluxMemberSilent
        expr: up{job=~"pollux.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Pollux: {{ $labels.instance }} can't be scraped"
          description: "The machine or its daemon is down, or the token is no longer valid."
      - alert: PolluxSilent
        expr: absent(pollux_quorum_healthy)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Pollux: no member can be scraped"
          description: "The state of the guests is unknown. Run `pollux status` on a member."

      - alert: PolluxLongPauses
        expr: histogram_quantile(0.99, sum by (cluster, guest, le) (rate(pollux_guest_pause_seconds_bucket[10m]))) > 0.025
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Pollux: guest {{ $labels.guest }} is paused for {{ $value | humanizeDuration }} at a time"
          description: "Its host has too little CPU time, or the guest dirties more memory than its hosts can replicate."

      # Pollux has an alarm of its own where a plan is overdue. This one is also for guests that a timer or a backup program backs up.
      - alert: PolluxBackupOld
        expr: |
          time() - max by (cluster, guest) (pollux_guest_backup_timestamp_seconds) > 8 * 86400
          unless max by (cluster, guest) (pollux_guest_backup_deadline_timestamp_seconds) > time()
        labels: {severity: warning}
        annotations:
          summary: "Pollux: the last successful backup of guest {{ $labels.guest }} is more than 8 days old"
          description: "Run `pollux backup list` on a member."
