# The operator image. The tag defaults to the chart's appVersion.
image:
  repository: flin-operator
  tag: ""
  pullPolicy: IfNotPresent
  # The names of the image pull Secrets.
  pullSecrets: []

# The default node image, for FlinClusters that do not specify one.
nodeImage:
  repository: flin-node
  tag: ""

# The number of operator pods. One pod is active, and the rest wait to take over.
replicas: 1

# Watch only these namespaces, which must exist. The operator then has no permissions in other
# namespaces. If both values are empty, it watches all namespaces.
watchNamespace: ""
watchNamespaces: []

# Manage the resources whose flin.io/operator-class label has this value, instead of the resources
# without that label.
operatorClass: ""

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local

# The number of resources of each kind that are reconciled concurrently.
concurrency: 4

log:
  # error, warn, info, debug, trace, or a filter such as "flin_operator=debug,info".
  level: info
  # text or json.
  format: text

crds:
  # Install and upgrade the CustomResourceDefinitions and their admission policies with the chart.
  install: true
  # Keep the definitions when the release is uninstalled or Argo CD prunes them. Otherwise, every
  # FlinCluster is deleted with them.
  keep: true

rbac:
  # Add Flin's resources to the built-in view, edit and admin roles. Requires crds.install.
  aggregate: true
  # Allow an operator that watches only some namespaces to read Nodes, StorageClasses and Flin's
  # admission policies.
  clusterReads: false

# Requires the Prometheus Operator. See docs/operate/monitoring.md.
monitoring:
  enabled: false
  labels: {}
  alerts:
    enabled: true
    disabled: []
    labels: {}
    backupAgeHours: 26
    runbookUrl: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md
  dashboards:
    enabled: true
    namespace: ""
    labels: {grafana_dashboard: "1"}

# Restrict who may connect to the nodes and the operator. `clients` and `monitoring` are lists of
# NetworkPolicy peers.
networkPolicy:
  enabled: false
  namespaces: []
  clients:
    - podSelector: {}
  monitoring:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}

serviceAccount:
  # Annotations for the operator's ServiceAccount.
  annotations: {}

resources:
  requests:
    cpu: 100m
    memory: 32Mi
  limits:
    memory: 128Mi

# Metadata and scheduling options for the operator's pod.
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
