# Scales workers based on their backlog in the cluster from flincluster.yaml. This requires KEDA
# 2.18 or newer, the three Deployments named below, and the Secret keda-client, which the following
# commands create. See docs/build/keda.md.
#
#   openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=keda -keyout keda.key -out keda.crt
#   kubectl create secret tls keda-client -n flin --cert keda.crt --key keda.key
apiVersion: flin.io/v1alpha1
kind: FlinUser
metadata:
  name: keda
  namespace: flin
spec:
  cluster: demo
  access: read
  # Only needed for BullMQ, because KEDA's Redis scaler counts the jobs with a script.
  rules: [+eval]
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: flin
  namespace: flin
spec:
  secretTargetRef:
    - {parameter: username, name: keda, key: username}
    - {parameter: password, name: keda, key: password}
    - {parameter: ca, name: demo-ca, key: ca.crt}
    # The metrics-api scaler uses `ca` only in the mode `tls`, which requires a client certificate.
    # Flin never asks for that certificate, so any certificate works, even an expired one.
    - {parameter: cert, name: keda-client, key: tls.crt}
    - {parameter: key, name: keda-client, key: tls.key}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mail-worker
  namespace: flin
spec:
  scaleTargetRef:
    name: mail-worker
  pollingInterval: 5
  triggers:
    - type: metrics-api
      metadata:
        url: https://demo-metrics.flin.svc:6382/backlog/queues/mails
        valueLocation: backlog
        targetValue: "100"
        authMode: basic,tls
      authenticationRef:
        name: flin
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
  namespace: flin
spec:
  scaleTargetRef:
    name: billing
  pollingInterval: 5
  # The topic's number of shards. Any additional members would be idle.
  maxReplicaCount: 8
  triggers:
    - type: metrics-api
      metadata:
        url: https://demo-metrics.flin.svc:6382/backlog/topics/orders/billing
        valueLocation: backlog
        targetValue: "1000"
        authMode: basic,tls
      authenticationRef:
        name: flin
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: bullmq-worker
  namespace: flin
spec:
  scaleTargetRef:
    name: bullmq-worker
  pollingInterval: 5
  # Keep one worker running, because only a worker can make BullMQ's delayed jobs ready.
  minReplicaCount: 1
  triggers:
    - type: redis
      metadata:
        address: demo.flin.svc:6380
        enableTLS: "true"
        listName: bull:photos:wait
        listLength: "100"
      authenticationRef:
        name: flin
