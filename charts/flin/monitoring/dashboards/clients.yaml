# A dashboard for templates/dashboards.yaml. Each query has the form `legend: expression`, and
# CLUSTER is replaced by a selector for the chosen cluster.
title: Flin / Clients
panels:
  - title: Commands
    unit: ops
    queries:
      "{{command}}": sum by (command) (rate(flin_front_command_calls_total{CLUSTER}[$__rate_interval])) > 0
  - title: Errors
    unit: ops
    queries:
      "{{command}}": sum by (command) (rate(flin_front_command_errors_total{CLUSTER}[$__rate_interval])) > 0
  - title: Latency, 99th percentile
    unit: s
    queries:
      "{{command}}": histogram_quantile(0.99, sum by (command, le) (rate(flin_front_command_seconds_bucket{CLUSTER}[$__rate_interval])))
  - title: Connections
    unit: short
    queries:
      "{{pod}}": flin_front_connections{CLUSTER}
  - title: Traffic
    unit: Bps
    queries:
      received: sum(rate(flin_front_input_bytes_total{CLUSTER}[$__rate_interval]))
      sent: sum(rate(flin_front_output_bytes_total{CLUSTER}[$__rate_interval]))
  - title: Refusals
    unit: ops
    queries:
      memory: sum(rate(flin_client_memory_refusals_total{CLUSTER}[$__rate_interval]))
      connections: sum(rate(flin_front_connections_refused_total{CLUSTER}[$__rate_interval]))
      passwords: sum(rate(flin_front_wrong_passwords_total{CLUSTER}[$__rate_interval]))
  - title: Transactions
    unit: ops
    queries:
      runs: sum(rate(flin_transaction_runs_total{CLUSTER}[$__rate_interval]))
      spanning Raft groups: sum(rate(flin_spanning_transactions_total{CLUSTER}[$__rate_interval]))
      committed: sum(rate(flin_transactions_committed_total{CLUSTER}[$__rate_interval]))
      aborted: sum(rate(flin_transactions_aborted_total{CLUSTER}[$__rate_interval]))
      unknown: sum(rate(flin_transactions_unknown_total{CLUSTER}[$__rate_interval]))
  - title: Publish and subscribe
    unit: ops
    queries:
      published: sum(rate(flin_pubsub_published_total{CLUSTER}[$__rate_interval]))
      delivered: sum(rate(flin_pubsub_delivered_total{CLUSTER}[$__rate_interval]))
  - title: Messages in the FlinQueues of the namespace
    unit: short
    queries:
      "{{name}} {{state}}": max by (name, state) (flin_operator_queue_messages{namespace="$namespace"})
