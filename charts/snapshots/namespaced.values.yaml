# Two namespaces, a registry of one's own, and everything else that can be set.
image:
  repository: registry.example.com/flin-operator
  tag: 0.1.0-custom
  pullPolicy: Always
  pullSecrets: [registry]
nodeImage:
  repository: registry.example.com/flin-node
  tag: 0.1.0-custom
replicas: 2
enabled: true
watchNamespace: data
watchNamespaces: [shop, data]
operatorClass: canary
monitoring:
  enabled: true
  labels: {release: prometheus}
  alerts: {disabled: [FlinDeadLetters], labels: {team: storage}, backupAgeHours: 170}
  dashboards: {enabled: false}
networkPolicy: {enabled: true}
clusterDomain: example.local
concurrency: 8
log: {level: "flin_operator=debug,info", format: json}
crds: {install: false}
serviceAccount:
  annotations: {example.com/role: flin}
podAnnotations: {example.com/team: storage}
podLabels: {team: storage}
nodeSelector: {kubernetes.io/os: linux}
tolerations:
  - {key: dedicated, operator: Exists, effect: NoSchedule}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {app.kubernetes.io/component: operator}
priorityClassName: system-cluster-critical
