# A three-node Flin cluster. Run `kubectl apply -f examples/flincluster.yaml`, then check `kubectl
# get flin -n flin` until the cluster is Running.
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
  # Each key has three replicas. A write is on at least two disks before it is acknowledged.
  replicationFactor: 3
  partitions: 64
  tls:
    # The operator issues the certificates. Clients find the CA certificate in the demo-ca Secret.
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
