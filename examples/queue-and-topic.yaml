# A queue and a topic for the FlinCluster in examples/flincluster.yaml. Run `kubectl apply -f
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
