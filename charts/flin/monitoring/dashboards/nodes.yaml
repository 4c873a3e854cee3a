# A dashboard for templates/dashboards.yaml. Each query has the form `legend: expression`, and
# CLUSTER is replaced by a selector for the chosen cluster.
title: Flin / Nodes
panels:
  - title: Conditions
    unit: bool
    queries:
      "{{condition}}": max by (condition) (flin_operator_cluster_condition{CLUSTER})
  - title: Partitions without a leader
    unit: short
    queries:
      "{{pod}}": flin_partitions_leaderless{CLUSTER}
  - title: Leaders
    unit: short
    queries:
      "{{pod}}": flin_raft_leaders{CLUSTER}
  - title: Replicas
    unit: short
    queries:
      "{{pod}}": flin_raft_replicas{CLUSTER}
  - title: Raft groups
    unit: short
    queries:
      groups: max(flin_raft_groups{CLUSTER})
  - title: Splits and merges
    unit: short
    queries:
      running: max(flin_handovers_running{CLUSTER})
      "{{outcome}}": sum by (outcome) (increase(flin_handovers_total{CLUSTER}[$__rate_interval]))
  - title: Data left to move
    unit: bytes
    queries:
      left: sum(flin_rebalance_bytes_left{CLUSTER})
  - title: Fsync, 99th percentile
    unit: s
    queries:
      "{{pod}}": histogram_quantile(0.99, rate(flin_log_sync_seconds_bucket{CLUSTER}[$__rate_interval]))
  - title: Volume used
    unit: percentunit
    queries:
      "{{pod}}": 1 - flin_disk_free_bytes{CLUSTER} / flin_disk_size_bytes{CLUSTER}
  - title: Live data
    unit: bytes
    queries:
      "{{pod}}": flin_data_bytes{CLUSTER}
  - title: Memory
    unit: bytes
    queries:
      "{{pod}}": flin_process_resident_bytes{CLUSTER}
  - title: Evicted keys
    unit: ops
    queries:
      "{{pod}}": rate(flin_keys_evicted_total{CLUSTER}[$__rate_interval])
  - title: Age of the last backup
    unit: s
    queries:
      age: time() - max(flin_operator_backup_last_success_timestamp_seconds{CLUSTER})
  - title: Lag of the standby
    unit: s
    queries:
      lag: time() - max(flin_operator_standby_timestamp_seconds{CLUSTER})
  - title: Certificates expire in
    unit: s
    queries:
      "{{certificate}}": min by (certificate) (flin_tls_certificate_expiry_timestamp_seconds{CLUSTER}) - time()
