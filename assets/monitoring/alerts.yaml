# Alerts for Prometheus; every strake process is a target of its own, at /metrics of its dashboard. Elsewhere than on loopback a scrape needs
# authorization with a viewer's token, or with that of admin.token where the process has no MDT.
groups:
  - name: strake
    rules:
      - alert: StrakeUnhealthy
        expr: lustre_health_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of something that keeps work from being done"
          description: "Run lctl health there, or open its dashboard: both say what, and what to do."
      - alert: StrakeProcessDown
        expr: (up == 0 and on (job, instance) max_over_time(lustre_health_healthy[7d])) or on () absent(lustre_health_healthy)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A process of strake cannot be scraped"
          description: "Start it, or repair the network to it. No other rule can fire for it meanwhile."
      - alert: StrakeTargetFull
        expr: lustre_available_kilobytes / lustre_capacity_kilobytes < 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has less than 5 % of its space left"
          description: "New files avoid a full OST, and none can be created while the MDT is full. lctl health says what to do."
      - alert: StrakeInodesGone
        expr: lustre_inodes_free / lustre_inodes_maximum < 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has less than 5 % of its inodes left"
          description: "Without them no file can be created there, whatever space is left."
      - alert: StrakeDamagedFiles
        expr: strake_damaged_files > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.target }} has {{ $value }} damaged files"
          description: "lfs find MOUNT --damaged lists them. Restore them from a backup or remove them, and check the disk."
      - alert: StrakeDamagedDatabase
        expr: strake_damaged_ranges > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.target }} has a damaged database"
          description: "It serves what it can read. Check its disk, then stop it and run strake check --repair."
      - alert: StrakeScrubOverdue
        expr: strake_scrub_overdue == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has not completed a scrub for twice its interval"
          description: "lctl scrub_status on its host says how far it is. Raise scrub_busy_percent or scrub_max_mb if it is too slow."
      - alert: StrakeClientsEvicted
        expr: increase(strake_mdt_evictions_total[10m]) > 0 or increase(strake_obdfilter_evictions_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has evicted a client"
          description: "lctl get_param events on its host says which, and why."
      - alert: StrakeRecoveryLong
        expr: strake_recovery_active == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has been waiting for its clients for five minutes"
          description: "lctl recovery_status says who is missing; lctl abort_recovery goes on without them."
      - alert: StrakeCommitSlow
        expr: histogram_quantile(0.99, sum by (le, target) (rate(strake_txg_commit_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} takes more than a second to commit"
          description: "Its disk is slow or busy: every fsync and every change that others wait for takes as long."
      - alert: StrakeLockWaits
        expr: histogram_quantile(0.99, sum by (le, target) (rate(strake_lock_wait_seconds_bucket[5m]))) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests wait more than five seconds for locks of {{ $labels.target }}"
          description: "The dashboard's page on locks shows who holds what."
      - alert: StrakeNoLeader
        expr: strake_replica_serving == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no replica that serves {{ $labels.target }}"
          description: "Calls wait while there is no majority. lctl replica_status there says which replicas are missing, and what to do."
      - alert: StrakeReplicaDown
        expr: strake_replica_up == 0 and on (instance) strake_replica_is_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.node }} of {{ $labels.target }} is down"
          description: "Start it or replace it before another one fails."
      - alert: StrakeReplicaLagging
        expr: strake_replica_lag_entries >= 5000 and on (instance) strake_replica_is_leader == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.node }} lags by {{ $value }} log entries"
          description: "Its disk or network is too slow, and a failover to it takes longer."
      - alert: StrakeReplicaFull
        expr: strake_replica_full == 1 and on (instance) strake_replica_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.node }} has a full disk"
          description: "Make room there. No file can be created unless a majority has room."
      - alert: StrakeReplicaRebuilding
        expr: strake_replica_rebuilding == 1 and on (instance) strake_replica_is_leader == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Replica {{ $labels.node }} has been rebuilding for an hour"
          description: "lctl replica_status shows the cause and the progress."
      - alert: StrakeGroupOfTwo
        expr: strake_replica_voters == 2 and on (instance) strake_replica_is_leader == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }} has two replicas, and survives the loss of neither"
          description: "Add a third."
      - alert: StrakeFrequentElections
        expr: delta(strake_replica_elections_total[15m]) > 5 and on (instance) strake_replica_is_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.target }} keeps changing"
          description: "Each change pauses applications. The dashboard's Overview page has the causes."
      - alert: StrakeFilesLost
        expr: strake_redundancy_lost_files > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} files have no usable copy"
          description: "Start the OSTs that lctl rebuild_status names."
      - alert: StrakeFilesDegraded
        expr: strake_redundancy_degraded_files > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} files have fewer copies than they ask for"
          description: "lctl rebuild_status shows the progress. Take no other server down until the rebuild has ended."
      - alert: StrakeCopiesUnplaced
        expr: strake_redundancy_unplaced_files > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No failure domain can take the missing copies of {{ $value }} files"
          description: "Start or add an OSS in another failure domain, or make room."
  # These rules cover every finding of strake status, and the loss of strake itself. They are silent about a host in maintenance.
  # They repeat some of those above: keep this group and StrakeNoLeader, or the first group alone.
  - name: strake-health
    rules:
      - alert: StrakeCriticalFinding
        expr: strake_health_findings{severity="critical"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} critical findings of the kind {{ $labels.kind }}"
          description: "strake status on any server says what is wrong, and what to do."
      - alert: StrakeWarningFinding
        expr: strake_health_findings{severity="warning"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} warnings of the kind {{ $labels.kind }}"
          description: "strake status on any server says what is wrong, and what to do."
      # Only the process that serves the MDT has findings. The first part notices each job of several, and the second lasts beyond a day.
      - alert: StrakeHealthUnknown
        expr: >-
          (count by (job) (max_over_time(strake_health_maintenance[1d])) unless count by (job) (strake_health_maintenance))
          or on () absent(strake_health_maintenance)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No process of strake reports the health of the file system"
          description: "The MDT is not served, or Prometheus does not reach its server. No other rule of this group can fire meanwhile."
