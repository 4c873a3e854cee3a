# Autoscales the FlinCluster in examples/flincluster.yaml based on CPU usage and data size. Run
# `kubectl apply -f examples/hpa.yaml`.
#
# The autoscaler needs metrics-server for CPU usage, and an adapter such as prometheus-adapter for
# flin_data_bytes. The kind cluster that `cargo xtask up` creates has neither, so it does not scale,
# and `kubectl describe hpa demo -n flin` reports why.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: demo
  namespace: flin
spec:
  scaleTargetRef:
    apiVersion: flin.io/v1alpha1
    kind: FlinCluster
    name: demo
  # Must be at least spec.replicationFactor.
  minReplicas: 3
  maxReplicas: 9
  metrics:
    # CPU usage from metrics-server, relative to spec.resources.requests.cpu.
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: 70
    # The live data per node, from the adapter. Without an adapter, only CPU usage counts. Keep the
    # target well below spec.storage.size, because the disk also holds the log and uncompacted data.
    - type: Pods
      pods:
        metric:
          name: flin_data_bytes
        target:
          type: AverageValue
          averageValue: 1Gi
  behavior:
    # Each scaling step moves data. The delays let the cluster rebalance before the next step, and
    # avoid removing nodes during short lulls. With three zones, only growing to 6 or 9 nodes
    # reduces the load in every zone, so a step may add or remove up to three nodes.
    scaleUp:
      stabilizationWindowSeconds: 120
      policies:
        - type: Pods
          value: 3
          periodSeconds: 300
    scaleDown:
      stabilizationWindowSeconds: 3600
      policies:
        - type: Pods
          value: 3
          periodSeconds: 900
