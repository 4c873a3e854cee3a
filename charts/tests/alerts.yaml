# For `promtool test rules`, which `cargo xtask monitoring` runs. Each test has cases that fire and similar ones that must not.
rule_files: [rules.yaml]
tests:
  - name: FlinClusterUnavailable
    interval: 1m
    input_series:
      - {series: 'flin_partitions_leaderless{flin_cluster="no-quorum", pod="a"}', values: 8x30}
      - {series: 'flin_partitions_leaderless{flin_cluster="one-cut-off", pod="a"}', values: 8x30}
      - {series: 'flin_partitions_leaderless{flin_cluster="one-cut-off", pod="b"}', values: 0x30}
      - {series: 'flin_partitions_leaderless{flin_cluster="election", pod="a"}', values: 0x29 8}
      - {series: 'flin_operator_cluster_condition{flin_cluster="no-nodes", condition="Available", reason="NodesUnreachable"}', values: 0x30}
      - {series: 'flin_operator_cluster_condition{flin_cluster="asleep", condition="Available", reason="Hibernated"}', values: 0x30}
      - {series: 'flin_operator_cluster_condition{flin_cluster="healthy", condition="Available", reason="AllPartitionsLed"}', values: 1x30}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinClusterUnavailable", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="no-quorum"}', value: 1}
          - {labels: '{flin_cluster="no-nodes"}', value: 1}
  - name: FlinClusterDegraded
    interval: 1m
    input_series:
      - {series: 'flin_operator_cluster_condition{flin_cluster="long", condition="Degraded", reason="NodesMissing"}', values: 1x20 stale}
      - {series: 'flin_operator_cluster_condition{flin_cluster="long", condition="Degraded", reason="PartitionsUnderReplicated"}', values: _x20 1x10}
      - {series: 'flin_operator_cluster_condition{flin_cluster="short", condition="Degraded", reason="NodesMissing"}', values: 0x20 1x10}
      - {series: 'flin_operator_cluster_condition{flin_cluster="planned", condition="Degraded", reason="NodeInMaintenance"}', values: 1x30}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinClusterDegraded", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="long"}', value: 1}
  - name: FlinRolloutBlocked
    interval: 1m
    input_series:
      - {series: 'flin_operator_cluster_condition{flin_cluster="blocked", condition="Progressing", reason="RolloutBlocked"}', values: 0x30}
      - {series: 'flin_operator_cluster_condition{flin_cluster="rolling", condition="Progressing", reason="RollingOut"}', values: 1x30}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinRolloutBlocked", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="blocked"}', value: 1}
  - name: FlinNodesBlocked
    interval: 1m
    input_series:
      - {series: 'flin_operator_cluster_condition{flin_cluster="quota", condition="NodesBlocked", reason="PodRefused"}', values: 1x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="new-machine", condition="NodesBlocked", reason="PodStuck"}', values: _x35 1x5}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinNodesBlocked", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{flin_cluster="quota"}', value: 1}
  - name: FlinSpecNotApplied
    interval: 1m
    input_series:
      - {series: 'flin_operator_cluster_condition{flin_cluster="typo", condition="Stalled", reason="InvalidSpec"}', values: 1x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="rollout", condition="Stalled", reason="RolloutBlocked"}', values: 1x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="webhook", condition="Progressing", reason="RefusedByKubernetes"}', values: 0x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="exposed", condition="DeletionProtected", reason="PolicyMissing"}', values: 0x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="tenant", condition="DeletionProtected", reason="PolicyNotReadable"}', values: 0x40}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinSpecNotApplied", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{flin_cluster="typo"}', value: 1}
          - {labels: '{flin_cluster="webhook"}', value: 1}
          - {labels: '{flin_cluster="exposed"}', value: 1}
  - name: FlinZonesShared
    interval: 1m
    input_series:
      - {series: 'flin_operator_cluster_condition{flin_cluster="two-zones", condition="Rebalancing", reason="ZonesShared"}', values: 0x40}
      - {series: 'flin_operator_cluster_condition{flin_cluster="five-nodes", condition="Rebalancing", reason="ZonesUneven"}', values: 0x40}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinZonesShared", alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{flin_cluster="two-zones"}', value: 1}
  - name: FlinMoveStalled
    interval: 30s
    input_series:
      - {series: 'flin_rebalance_stalled{flin_cluster="just-now", pod="a"}', values: 0x59 1}
      - {series: 'flin_rebalance_stalled{flin_cluster="just-now", pod="b"}', values: 0x60}
      - {series: 'flin_rebalance_stalled{flin_cluster="election", pod="a"}', values: 2x59 0}
      - {series: 'flin_rebalance_stalled{flin_cluster="mended", pod="a"}', values: 1x55 0x4}
      - {series: 'flin_rebalance_stalled{flin_cluster="long-move", pod="a"}', values: 0x60}
      - {series: 'flin_rebalance_moving{flin_cluster="long-move", pod="a"}', values: 1x60}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinMoveStalled", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="just-now"}', value: 1}
          - {labels: '{flin_cluster="election"}', value: 1}
  - name: FlinHandoverStuck
    interval: 1m
    input_series:
      - {series: 'flin_handovers_running{flin_cluster="open"}', values: 1x30}
      - {series: 'flin_handovers_total{flin_cluster="open", outcome="split"}', values: 2x30}
      - {series: 'flin_handovers_running{flin_cluster="called-off"}', values: 1x24 0 1x4}
      - {series: 'flin_handovers_total{flin_cluster="called-off", outcome="called_off"}', values: 0+1x30}
      - {series: 'flin_handovers_running{flin_cluster="merging"}', values: 1x30}
      - {series: 'flin_handovers_total{flin_cluster="merging", outcome="merge"}', values: 0+2x30}
      - {series: 'flin_handovers_running{flin_cluster="short"}', values: 0x25 1x4}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinHandoverStuck", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="open"}', value: 1}
          - {labels: '{flin_cluster="called-off"}', value: 1}
  - name: FlinDiskFillingUp
    interval: 1m
    input_series:
      - {series: 'flin_disk_full{pod="full"}', values: 1x30}
      - {series: 'flin_disk_free_bytes{pod="filling"}', values: 300-1x30}
      - {series: 'flin_disk_size_bytes{pod="filling"}', values: 1000x30}
      - {series: 'flin_disk_free_bytes{pod="steady"}', values: 300x30}
      - {series: 'flin_disk_size_bytes{pod="steady"}', values: 1000x30}
      - {series: 'flin_disk_free_bytes{pod="new"}', values: 900-1x30}
      - {series: 'flin_disk_size_bytes{pod="new"}', values: 1000x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinDiskFillingUp", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="full"}', value: 1}
          - {labels: '{pod="filling"}', value: 1}
  - name: FlinSlowDisk
    interval: 1m
    input_series:
      - {series: 'flin_log_sync_seconds_bucket{pod="slow", le="0.01"}', values: 0+950x30}
      - {series: 'flin_log_sync_seconds_bucket{pod="slow", le="0.5"}', values: 0+1000x30}
      - {series: 'flin_log_sync_seconds_bucket{pod="slow", le="+Inf"}', values: 0+1000x30}
      - {series: 'flin_log_sync_seconds_bucket{pod="fast", le="0.01"}', values: 0+995x30}
      - {series: 'flin_log_sync_seconds_bucket{pod="fast", le="0.5"}', values: 0+1000x30}
      - {series: 'flin_log_sync_seconds_bucket{pod="fast", le="+Inf"}', values: 0+1000x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinSlowDisk", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="slow"}', value: 1}
  - name: FlinNodeOverloaded
    interval: 1m
    input_series:
      - {series: 'flin_event_loop_busy_seconds_total{pod="saturated"}', values: 0+58x30}
      - {series: 'flin_event_loop_busy_seconds_total{pod="busy"}', values: 0+40x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinNodeOverloaded", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="saturated"}', value: 1}
  - name: FlinReplicasDiffer
    interval: 1m
    input_series:
      - {series: 'flin_replica_differs{pod="from-its-start"}', values: 1x30}
      - {series: 'flin_replica_differs{pod="healthy"}', values: 0x30}
      - {series: 'flin_replica_differs{pod="once"}', values: 0x2 1x27}
      - {series: 'flin_replica_differs{pod="replaced"}', values: 1x10 0x19}
      - {series: 'flin_replica_differs{pod="restarted"}', values: 1x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinReplicasDiffer", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="once"}', value: 1}
          - {labels: '{pod="from-its-start"}', value: 1}
          - {labels: '{pod="restarted"}', value: 1}
  - name: FlinDataDamaged
    interval: 1m
    input_series:
      - {series: 'flin_data_damaged{pod="lasting"}', values: 1x30}
      - {series: 'flin_data_damaged{pod="just-found"}', values: 0x25 1x4}
      - {series: 'flin_data_damaged{pod="repaired"}', values: 1x20 0x9}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinDataDamaged", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="lasting"}', value: 1}
  - name: FlinClockSkew
    interval: 1m
    input_series:
      - {series: 'flin_clock_offset_seconds{pod="ahead"}', values: 1.5x30}
      - {series: 'flin_clock_offset_seconds{pod="behind"}', values: -90x30}
      - {series: 'flin_clock_offset_seconds{pod="close"}', values: -0.4x30}
      - {series: 'flin_clock_offset_seconds{pod="stepped"}', values: 0x28 60x1}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinClockSkew", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="ahead"}', value: 1}
          - {labels: '{pod="behind"}', value: 1}
  - name: FlinTimeAhead
    interval: 1m
    input_series:
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="ahead", pod="a"}', values: 3600-60x30}
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="ahead", pod="b"}', values: 0x30}
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="new-leader", pod="a"}', values: 3600x27 0x2}
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="new-leader", pod="b"}', values: 0x28 3600x1}
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="reset", pod="a"}', values: 3600x20 0x9}
      - {series: 'flin_partition_time_ahead_seconds{flin_cluster="a-little", pod="a"}', values: 0x27 150-60x2}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinTimeAhead", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="ahead"}', value: 1}
          - {labels: '{flin_cluster="new-leader"}', value: 1}
  - name: FlinClientsRefused
    interval: 1m
    input_series:
      - {series: 'flin_client_memory_refusals_total{pod="memory"}', values: 0+1x30}
      - {series: 'flin_client_memory_refusals_total{pod="once"}', values: 0x27 9x3}
      - {series: 'flin_front_connections_refused_total{pod="connections"}', values: 0+1x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="FlinClientsRefused", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{pod="memory"}', value: 1}
          - {labels: '{pod="connections"}', value: 1}
  - name: FlinCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'flin_tls_certificate_expiry_timestamp_seconds{flin_cluster="six-days"}', values: 518400x30}
      - {series: 'flin_tls_certificate_expiry_timestamp_seconds{flin_cluster="eight-days"}', values: 691200x30}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinCertificateExpiring", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="six-days"}', value: 1}
  - name: FlinBackupMissing
    interval: 1m
    input_series:
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{flin_cluster="old"}', values: -100000x30}
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{flin_cluster="suspended"}', values: -100000x30}
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{flin_cluster="fresh"}', values: -80000x30}
      - {series: 'flin_operator_backup_last_failed{flin_cluster="failed", schedule="daily"}', values: 1x30}
      - {series: 'flin_operator_backup_next_timestamp_seconds{flin_cluster="old"}', values: 9000x30}
      - {series: 'flin_operator_backup_next_timestamp_seconds{flin_cluster="fresh"}', values: 9000x30}
      - {series: 'flin_operator_backup_next_timestamp_seconds{flin_cluster="failed"}', values: 9000x30}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinBackupMissing", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{flin_cluster="old"}', value: 1}
          - {labels: '{flin_cluster="failed"}', value: 1}
  - name: FlinBackupStalled
    interval: 1m
    input_series:
      - {series: 'flin_operator_backup_next_timestamp_seconds{schedule="first-hangs"}', values: 90000x180}
      - {series: 'flin_operator_backup_next_timestamp_seconds{schedule="first-is-slow"}', values: 90000x180}
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{schedule="first-is-slow"}', values: _x100 6000x80}
      - {series: 'flin_operator_backup_next_timestamp_seconds{schedule="new-store"}', values: 90000x180}
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{schedule="new-store"}', values: 0x180}
      - {series: 'flin_operator_backup_schedule_ready{schedule="new-store", reason="WaitingForBackup"}', values: 0x90 stale}
      - {series: 'flin_operator_backup_schedule_ready{schedule="new-store", reason="BackupFailed"}', values: _x90 0x90}
      - {series: 'flin_operator_backup_schedule_ready{schedule="mistyped", reason="InvalidSpec"}', values: 0x180}
      - {series: 'flin_operator_backup_schedule_ready{schedule="suspended", reason="Suspended"}', values: 0x180}
      - {series: 'flin_operator_backup_next_timestamp_seconds{schedule="healthy"}', values: 90000x180}
      - {series: 'flin_operator_backup_last_success_timestamp_seconds{schedule="healthy"}', values: 0x180}
      - {series: 'flin_operator_backup_schedule_ready{schedule="healthy", reason="Settled"}', values: 1x180}
    promql_expr_test:
      - expr: count by (schedule) (ALERTS{alertname="FlinBackupStalled", alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{schedule="first-hangs"}', value: 1}
          - {labels: '{schedule="new-store"}', value: 1}
          - {labels: '{schedule="mistyped"}', value: 1}
  - name: FlinArchiveBehind
    interval: 1m
    input_series:
      - {series: 'flin_operator_backup_archive_timestamp_seconds{schedule="stopped"}', values: 0x60}
      - {series: 'flin_operator_backup_archive_timestamp_seconds{schedule="current"}', values: 0+60x60}
      - {series: 'flin_operator_backup_schedule_ready{schedule="never-started", reason="ArchiveBehind"}', values: 0x60}
      - {series: 'flin_operator_backup_schedule_ready{schedule="restarting", reason="ArchiveBehind"}', values: _x55 0x5}
      - {series: 'flin_operator_backup_archive_timestamp_seconds{schedule="suspended"}', values: 0x60}
      - {series: 'flin_operator_backup_schedule_ready{schedule="suspended", reason="Suspended"}', values: 1x60}
      - {series: 'flin_operator_backup_archive_timestamp_seconds{schedule="old-source"}', values: 0x60}
      - {series: 'flin_operator_backup_schedule_ready{schedule="old-source", reason="Standby"}', values: 1x60}
      - {series: 'flin_operator_backup_archive_timestamp_seconds{schedule="hibernated"}', values: 0x60}
      - {series: 'flin_operator_backup_schedule_ready{schedule="hibernated", reason="ClusterNotAvailable"}', values: 0x60}
    promql_expr_test:
      - expr: count by (schedule) (ALERTS{alertname="FlinArchiveBehind", alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{schedule="stopped"}', value: 1}
          - {labels: '{schedule="never-started"}', value: 1}
  - name: FlinStandbyBehind
    interval: 1m
    input_series:
      - {series: 'flin_operator_standby_timestamp_seconds{flin_cluster="stopped"}', values: 0x60}
      - {series: 'flin_operator_standby_timestamp_seconds{flin_cluster="current"}', values: 0+60x60}
      - {series: 'flin_operator_standby_promotable{flin_cluster="current"}', values: 1x60}
      - {series: 'flin_operator_standby_promotable{flin_cluster="never-loaded"}', values: 0x60}
      - {series: 'flin_operator_standby_promotable{flin_cluster="new"}', values: _x55 0x5}
    promql_expr_test:
      - expr: count by (flin_cluster) (ALERTS{alertname="FlinStandbyBehind", alertstate="firing"})
        eval_time: 1h
        exp_samples:
          - {labels: '{flin_cluster="stopped"}', value: 1}
          - {labels: '{flin_cluster="never-loaded"}', value: 1}
  - name: FlinDeadLetters
    interval: 1m
    input_series:
      - {series: 'flin_operator_queue_messages{name="failing", state="dead"}', values: 2x30}
      - {series: 'flin_operator_queue_messages{name="busy", state="dead"}', values: 0x30}
      - {series: 'flin_operator_queue_messages{name="busy", state="ready"}', values: 9x30}
    promql_expr_test:
      - expr: count by (name) (ALERTS{alertname="FlinDeadLetters", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{name="failing"}', value: 1}
  - name: FlinOperatorDown
    interval: 1m
    input_series:
      - {series: 'flin_operator_leading{job="no-leader", pod="a"}', values: 0x30}
      - {series: 'flin_operator_leading{job="healthy", pod="a"}', values: 0x30}
      - {series: 'flin_operator_leading{job="healthy", pod="b"}', values: 1x30}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FlinOperatorDown", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{job="no-leader"}', value: 1}
  - name: FlinOperatorDown
    interval: 1m
    input_series:
      - {series: 'flin_operator_leading{job="gone"}', values: 1x10 stale}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FlinOperatorDown", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{}', value: 1}
