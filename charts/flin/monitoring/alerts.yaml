# The alerting rules. Each alert has a runbook in docs/operate/runbooks.md and tests in
# charts/tests/alerts.yaml.
- alert: FlinClusterUnavailable
  # The nodes' metric works while the operator is down, and the operator's while the nodes are down.
  expr: |
    min by (namespace, flin_cluster) (flin_partitions_leaderless) > 0
    or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Available", reason!~"Demoted|Forming|Hibernated|Restoring|StandbyLoading"}) == 0
  for: 2m
  labels: {severity: critical}
  annotations:
    summary: "Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} cannot serve all of its keys."
- alert: FlinClusterDegraded
  expr: |
    max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Degraded", reason!~"NodeInMaintenance|NodeRestarting"}) == 1
  for: 15m
  labels: {severity: warning}
  annotations:
    summary: "Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} is missing a node, replica or Secret, or a node has a defect."
- alert: FlinRolloutBlocked
  expr: |
    count by (namespace, flin_cluster) (flin_operator_cluster_condition{reason="RolloutBlocked"})
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "A restarted node of {{ $labels.namespace }}/{{ $labels.flin_cluster }} is not becoming ready."
- alert: FlinNodesBlocked
  expr: |
    max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="NodesBlocked"}) == 1
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "Kubernetes is failing to create or start a node of {{ $labels.namespace }}/{{ $labels.flin_cluster }}."
- alert: FlinSpecNotApplied
  # A webhook that is down makes Kubernetes reject a change without the cluster being stalled.
  expr: |
    max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Stalled", reason!="RolloutBlocked"}) == 1
    or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Progressing", reason="RefusedByKubernetes"}) == 0
    or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="DeletionProtected", reason="PolicyMissing"}) == 0
  for: 15m
  labels: {severity: warning}
  annotations:
    summary: "Part of the spec of {{ $labels.namespace }}/{{ $labels.flin_cluster }} has not been applied."
- alert: FlinZonesShared
  expr: |
    count by (namespace, flin_cluster) (flin_operator_cluster_condition{reason="ZonesShared"})
  for: 30m
  labels: {severity: warning}
  annotations:
    summary: "Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} has several replicas of a partition in the same zone."
- alert: FlinMoveStalled
  # The nodes only set the gauge after 30 s without progress. The range covers the gap when a
  # different node takes over reporting it.
  expr: |
    max by (namespace, flin_cluster) (max_over_time(flin_rebalance_stalled[1m])) > 0
  labels: {severity: warning}
  annotations:
    summary: "A replica move or repair in {{ $labels.namespace }}/{{ $labels.flin_cluster }} is making no progress."
- alert: FlinHandoverStuck
  # A series of splits or merges also keeps the gauge above 0, so check that none has finished.
  expr: |
    max by (namespace, flin_cluster) (max_over_time(flin_handovers_running[2m])) > 0
    unless sum by (namespace, flin_cluster) (increase(flin_handovers_total{outcome=~"split|merge"}[5m])) > 0
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "A Raft group split or merge in {{ $labels.namespace }}/{{ $labels.flin_cluster }} is stuck."
- alert: FlinDiskFillingUp
  expr: |
    flin_disk_full == 1
    or (flin_disk_free_bytes / flin_disk_size_bytes < 0.4 and predict_linear(flin_disk_free_bytes[6h], 24 * 3600) < 0)
  for: 5m
  labels: {severity: critical}
  annotations:
    summary: "The volume of {{ $labels.namespace }}/{{ $labels.pod }} is full, or will be full within a day."
- alert: FlinSlowDisk
  expr: |
    histogram_quantile(0.99, rate(flin_log_sync_seconds_bucket[5m])) > 0.1
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "The 99th percentile fsync latency on {{ $labels.namespace }}/{{ $labels.pod }} is over 100 ms."
- alert: FlinNodeOverloaded
  # An autoscaler can miss this, because it only sees the average, which idle nodes pull down.
  expr: |
    rate(flin_event_loop_busy_seconds_total[5m]) > 0.9
  for: 15m
  labels: {severity: warning}
  annotations:
    summary: "The event loops of {{ $labels.namespace }}/{{ $labels.pod }} are saturated."
- alert: FlinReplicasDiffer
  # This uses the gauge rather than the counter of mismatches, because the replicas still differ
  # after a restart, and even if no further entry reveals a mismatch.
  expr: |
    flin_replica_differs == 1
  labels: {severity: critical}
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.pod }} has a replica whose data differs from its leader's."
- alert: FlinDataDamaged
  # A node repairs itself as soon as the other nodes can spare it, so only persistent corruption
  # needs an administrator.
  expr: |
    flin_data_damaged == 1
  for: 15m
  labels: {severity: critical}
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.pod }} has a corrupted file and has not repaired itself."
- alert: FlinClockSkew
  # Warns before the offset reaches 2 s, at which point the node stops trusting its clock.
  expr: |
    abs(flin_clock_offset_seconds) > 1
  for: 5m
  labels: {severity: warning}
  annotations:
    summary: "The clock of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizeDuration }} off from the other nodes' clocks."
- alert: FlinTimeAhead
  # The partition's leader reports the gauge, and the range covers leader changes. If the time is
  # only slightly ahead, the clocks catch up before the alert fires.
  expr: |
    max by (namespace, flin_cluster) (max_over_time(flin_partition_time_ahead_seconds[1m])) > 0
  for: 5m
  labels: {severity: warning}
  annotations:
    summary: "Keys and leases in {{ $labels.namespace }}/{{ $labels.flin_cluster }} are not expiring, because a partition's time is {{ $value | humanizeDuration }} ahead."
- alert: FlinClientsRefused
  expr: |
    rate(flin_client_memory_refusals_total[5m]) > 0 or rate(flin_front_connections_refused_total[5m]) > 0
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "{{ $labels.namespace }}/{{ $labels.pod }} is rejecting requests for lack of memory, or is rejecting connections."
- alert: FlinCertificateExpiring
  expr: |
    min by (namespace, flin_cluster, certificate) (flin_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 24 * 3600
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "The {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{ $labels.flin_cluster }} expires within a week."
- alert: FlinBackupMissing
  # Only applies to clusters with a schedule that is not suspended.
  expr: |
    (
      time() - max by (namespace, flin_cluster) (flin_operator_backup_last_success_timestamp_seconds) > BACKUP_AGE_HOURS * 3600
      or max by (namespace, flin_cluster) (flin_operator_backup_last_failed{schedule!=""}) == 1
    )
    and on (namespace, flin_cluster) flin_operator_backup_next_timestamp_seconds
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "The last backup of {{ $labels.namespace }}/{{ $labels.flin_cluster }} failed or is over BACKUP_AGE_HOURS hours old."
- alert: FlinBackupStalled
  # Covers schedules that have never completed a backup, and so have no timestamp to compare. A
  # schedule that is suspended or belongs to a standby has no next timestamp.
  expr: |
    max by (namespace, flin_cluster, schedule) (
      (flin_operator_backup_next_timestamp_seconds unless on (namespace, flin_cluster, schedule) flin_operator_backup_last_success_timestamp_seconds)
      or flin_operator_backup_schedule_ready{reason=~"WaitingForBackup|BackupFailed|InvalidSpec"}
    )
  for: 2h
  labels: {severity: warning}
  annotations:
    summary: "FlinBackupSchedule {{ $labels.namespace }}/{{ $labels.schedule }} has been waiting two hours for a backup."
- alert: FlinArchiveBehind
  # An archive that never started has no timestamp, and an archive that was stopped deliberately
  # keeps its last timestamp.
  expr: |
    max by (namespace, flin_cluster, schedule) (
      time() - flin_operator_backup_archive_timestamp_seconds > 20 * 60
      or flin_operator_backup_schedule_ready{reason="ArchiveBehind"}
    )
    unless on (namespace, flin_cluster, schedule) flin_operator_backup_schedule_ready{reason=~"Suspended|Standby|ClusterNotAvailable"}
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "Recent writes to {{ $labels.namespace }}/{{ $labels.flin_cluster }} are missing from its log archive."
- alert: FlinStandbyBehind
  expr: |
    max by (namespace, flin_cluster) (
      time() - flin_operator_standby_timestamp_seconds > 10 * 60
      or flin_operator_standby_promotable == 0
    )
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: "The standby {{ $labels.namespace }}/{{ $labels.flin_cluster }} is missing recent writes from its source, or cannot be promoted."
- alert: FlinDeadLetters
  expr: |
    max by (namespace, name) (flin_operator_queue_messages{state="dead"}) > 0
  for: 15m
  labels: {severity: warning}
  annotations:
    summary: "FlinQueue {{ $labels.namespace }}/{{ $labels.name }} has {{ $value }} dead letters."
- alert: FlinOperatorDown
  expr: |
    max by (job) (flin_operator_leading) == 0 or absent(flin_operator_leading)
  for: 10m
  labels: {severity: warning}
  annotations:
    summary: No Flin operator is active.
