apiVersion: v2
name: flin
description: The Flin operator, which runs Flin clusters from FlinCluster resources.
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/flin-io/flin
sources:
  - https://github.com/flin-io/flin
keywords:
  - database
  - key-value
  - raft
  - redis
