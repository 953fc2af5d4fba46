# For promtool test rules. Each case lists all alerts that fire after 65 minutes.
rule_files: [../../../../assets/monitoring/alerts.yaml]
tests:
  - name: a sound cluster whose lead has moved, beside another program that is down
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s",instance="a"}', values: '0+0x9 stale'}
      - {series: 'strake_health_maintenance{job="s",instance="b"}', values: '_x10 0+0x60'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x70'}
      - {series: 'strake_health_findings{severity="critical"}', values: '0+0x70'}
      - {series: 'up{job="web"}', values: '0+0x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []
  - name: the MDS of one of two file systems dies
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s"}', values: '0+0x9 stale'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x9 stale'}
      - {series: 'up{job="s"}', values: '1+0x9 0+0x60'}
      - {series: 'strake_health_maintenance{job="other"}', values: '0+0x70'}
      - {series: 'lustre_health_healthy{job="other"}', values: '1+0x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeHealthUnknown"}', value: 1}
          - {labels: '{alertname="StrakeProcessDown"}', value: 1}
  - name: findings
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s"}', values: '0+0x70'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x70'}
      - {series: 'strake_health_findings{severity="critical"}', values: '1+0x70'}
      - {series: 'strake_health_findings{severity="warning"}', values: '1+0x70'}
      - {series: 'lustre_health_healthy{instance="b"}', values: '0+0x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeCriticalFinding"}', value: 1}
          - {labels: '{alertname="StrakeWarningFinding"}', value: 1}
          - {labels: '{alertname="StrakeUnhealthy"}', value: 1}
  - name: a sick target
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s"}', values: '0+0x70'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x70'}
      - {series: 'lustre_available_kilobytes', values: '1+0x70'}
      - {series: 'lustre_capacity_kilobytes', values: '100+0x70'}
      - {series: 'lustre_inodes_free', values: '1+0x70'}
      - {series: 'lustre_inodes_maximum', values: '100+0x70'}
      - {series: 'strake_damaged_files', values: '1+0x70'}
      - {series: 'strake_damaged_ranges', values: '1+0x70'}
      - {series: 'strake_scrub_overdue', values: '1+0x70'}
      - {series: 'strake_mdt_evictions_total', values: '0+1x70'}
      - {series: 'strake_recovery_active', values: '1+0x70'}
      - {series: 'strake_txg_commit_seconds_bucket{le="10"}', values: '0+1x70'}
      - {series: 'strake_txg_commit_seconds_bucket{le="+Inf"}', values: '0+1x70'}
      - {series: 'strake_lock_wait_seconds_bucket{le="10"}', values: '0+1x70'}
      - {series: 'strake_lock_wait_seconds_bucket{le="+Inf"}', values: '0+1x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeTargetFull"}', value: 1}
          - {labels: '{alertname="StrakeInodesGone"}', value: 1}
          - {labels: '{alertname="StrakeDamagedFiles"}', value: 1}
          - {labels: '{alertname="StrakeDamagedDatabase"}', value: 1}
          - {labels: '{alertname="StrakeScrubOverdue"}', value: 1}
          - {labels: '{alertname="StrakeClientsEvicted"}', value: 1}
          - {labels: '{alertname="StrakeRecoveryLong"}', value: 1}
          - {labels: '{alertname="StrakeCommitSlow"}', value: 1}
          - {labels: '{alertname="StrakeLockWaits"}', value: 1}
  - name: sick replicas
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s"}', values: '0+0x70'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x70'}
      - {series: 'strake_replica_is_leader', values: '1+0x70'}
      - {series: 'strake_replica_serving', values: '0+0x70'}
      - {series: 'strake_replica_up', values: '0+0x70'}
      - {series: 'strake_replica_lag_entries', values: '5000+0x70'}
      - {series: 'strake_replica_full', values: '1+0x70'}
      - {series: 'strake_replica_rebuilding', values: '1+0x70'}
      - {series: 'strake_replica_voters', values: '2+0x70'}
      - {series: 'strake_replica_elections_total', values: '0+1x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeNoLeader"}', value: 1}
          - {labels: '{alertname="StrakeReplicaDown"}', value: 1}
          - {labels: '{alertname="StrakeReplicaLagging"}', value: 1}
          - {labels: '{alertname="StrakeReplicaFull"}', value: 1}
          - {labels: '{alertname="StrakeReplicaRebuilding"}', value: 1}
          - {labels: '{alertname="StrakeGroupOfTwo"}', value: 1}
          - {labels: '{alertname="StrakeFrequentElections"}', value: 1}
  - name: missing copies
    interval: 1m
    input_series:
      - {series: 'strake_health_maintenance{job="s"}', values: '0+0x70'}
      - {series: 'lustre_health_healthy{job="s"}', values: '1+0x70'}
      - {series: 'strake_redundancy_lost_files', values: '1+0x70'}
      - {series: 'strake_redundancy_degraded_files', values: '1+0x70'}
      - {series: 'strake_redundancy_unplaced_files', values: '1+0x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeFilesLost"}', value: 1}
          - {labels: '{alertname="StrakeFilesDegraded"}', value: 1}
          - {labels: '{alertname="StrakeCopiesUnplaced"}', value: 1}
  - name: strake was never scraped
    interval: 1m
    input_series:
      - {series: 'up', values: '0+0x70'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="StrakeHealthUnknown"}', value: 1}
          - {labels: '{alertname="StrakeProcessDown"}', value: 1}
