# Two queues and a topic for the FlinCluster in examples/flincluster.yaml. Run `kubectl apply -f
# examples/queue-and-topic.yaml`, then `kubectl get flinqueue,flintopic -n flin`.
apiVersion: flin.io/v1alpha1
kind: FlinQueue
metadata:
  name: mails
  namespace: flin
spec:
  cluster: demo
  # A message is leased for one minute, and becomes a dead letter after five deliveries.
  visibilitySeconds: 60
  maxDeliveries: 5
  # At most 20 mails are sent at a time, and each attempt ends after five minutes.
  maxLeased: 20
  timeoutSeconds: 300
  # Two weeks.
  deadLetterRetentionSeconds: 1209600
---
apiVersion: flin.io/v1alpha1
kind: FlinQueue
metadata:
  name: reports
  namespace: flin
spec:
  cluster: demo
  # Pushes one message every day at 03:00 UTC.
  schedule:
    cron: "0 3 * * *"
    payload: '{"report": "daily"}'
---
apiVersion: flin.io/v1alpha1
kind: FlinTopic
metadata:
  name: orders
  namespace: flin
spec:
  cluster: demo
  # The maximum number of consumer group members that can read concurrently. It cannot be changed.
  shards: 8
  # One week.
  retentionSeconds: 604800
