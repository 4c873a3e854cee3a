# A Flin cluster of three nodes. `kubectl apply -f examples/flincluster.yaml`, then
# `kubectl get flin -n flin` until it is Running.
apiVersion: v1
kind: Namespace
metadata:
  name: flin
  labels:
    # The pods comply with the strictest Pod Security Standard.
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: flin.io/v1alpha1
kind: FlinCluster
metadata:
  name: demo
  namespace: flin
spec:
  replicas: 3
  # Each key has three replicas. An acknowledged write is on the disks of at least two.
  replicationFactor: 3
  partitions: 64
  tls:
    # The operator issues the certificates. Clients find its CA in the Secret demo-ca.
    mode: Required
  storage:
    size: 2Gi
    # Keep the volumes when the FlinCluster is deleted.
    retain: Retain
  service:
    # kind-config.yaml maps these ports to 127.0.0.1:6380 (Redis protocol) and 127.0.0.1:6381 (gRPC).
    type: NodePort
    nodePorts:
      resp: 30380
      grpc: 30381
