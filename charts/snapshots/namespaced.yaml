---
# Source: flin/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flin-operator
  namespace: "flin-system"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: flin
      app.kubernetes.io/instance: "flin"
      app.kubernetes.io/component: operator
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports: [{port: http}]
---
# Source: flin/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flin-operator-nodes
  namespace: "shop"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: node}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: backup}
      ports: [{port: 6380}, {port: 6381}]
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: "flin-system"}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: flin
              app.kubernetes.io/instance: "flin"
              app.kubernetes.io/component: operator
      ports: [{port: 6381}, {port: 6382}]
    - from:
        - podSelector: {}
      ports: [{port: 6380}, {port: 6381}, {port: 6384}]
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports: [{port: 6382}]
---
# Source: flin/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flin-operator-nodes
  namespace: "data"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: node}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: flin, app.kubernetes.io/component: backup}
      ports: [{port: 6380}, {port: 6381}]
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: "flin-system"}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: flin
              app.kubernetes.io/instance: "flin"
              app.kubernetes.io/component: operator
      ports: [{port: 6381}, {port: 6382}]
    - from:
        - podSelector: {}
      ports: [{port: 6380}, {port: 6381}, {port: 6384}]
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports: [{port: 6382}]

---
# Source: flin/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flin-operator
  namespace: "flin-system"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
  annotations:
    example.com/role: flin
automountServiceAccountToken: false

---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flin-operator
  namespace: "shop"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
rules:
  # The resources that the operator reconciles, and their status.
  - apiGroups: [flin.io]
    resources: [flinclusters]
    # The operator patches a FlinCluster to annotate it with the cluster id.
    verbs: [get, list, watch, patch]
  - apiGroups: [flin.io]
    resources: [flinqueues, flintopics, flinusers, flinbackups, flinbackupschedules]
    # The operator patches these resources to add and remove its finalizer.
    verbs: [get, list, watch, patch]
  # The backups that the operator manages for a schedule.
  - apiGroups: [flin.io]
    resources: [flinbackups]
    verbs: [create, delete]
  - apiGroups: [flin.io]
    resources:
      - flinclusters/status
      - flinqueues/status
      - flintopics/status
      - flinusers/status
      - flinbackups/status
      - flinbackupschedules/status
    verbs: [update, patch]
  # OpenShift requires this permission to create an object that blocks the deletion of its owner.
  - apiGroups: [flin.io]
    resources: [flinclusters/finalizers, flinusers/finalizers, flinbackups/finalizers, flinbackupschedules/finalizers]
    verbs: [update]
  # The objects that the operator creates for a FlinCluster. OpenShift requires the delete permission
  # to change an object's owner.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # The Secrets with passwords and keys, which the operator reads by name.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, update, delete]
  # Pods and their volume claims. The operator deletes pods to restart nodes, and only creates them in
  # dry runs.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  # The Jobs for backups, restores and the log archive, which report their progress in pod logs.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Events are the only way to find out why a Job has no pod, or why a pod has no volume.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flin-operator
  namespace: "data"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
rules:
  # The resources that the operator reconciles, and their status.
  - apiGroups: [flin.io]
    resources: [flinclusters]
    # The operator patches a FlinCluster to annotate it with the cluster id.
    verbs: [get, list, watch, patch]
  - apiGroups: [flin.io]
    resources: [flinqueues, flintopics, flinusers, flinbackups, flinbackupschedules]
    # The operator patches these resources to add and remove its finalizer.
    verbs: [get, list, watch, patch]
  # The backups that the operator manages for a schedule.
  - apiGroups: [flin.io]
    resources: [flinbackups]
    verbs: [create, delete]
  - apiGroups: [flin.io]
    resources:
      - flinclusters/status
      - flinqueues/status
      - flintopics/status
      - flinusers/status
      - flinbackups/status
      - flinbackupschedules/status
    verbs: [update, patch]
  # OpenShift requires this permission to create an object that blocks the deletion of its owner.
  - apiGroups: [flin.io]
    resources: [flinclusters/finalizers, flinusers/finalizers, flinbackups/finalizers, flinbackupschedules/finalizers]
    verbs: [update]
  # The objects that the operator creates for a FlinCluster. OpenShift requires the delete permission
  # to change an object's owner.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services, configmaps, serviceaccounts]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # The Secrets with passwords and keys, which the operator reads by name.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, update, delete]
  # Pods and their volume claims. The operator deletes pods to restart nodes, and only creates them in
  # dry runs.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  # The Jobs for backups, restores and the log archive, which report their progress in pod logs.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Events are the only way to find out why a Job has no pod, or why a pod has no volume.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flin-operator-lease
  namespace: "flin-system"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
rules:
  # The leader election Lease, which the active operator holds.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [flin-operator-canary]
    verbs: [get, patch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flin-operator
  namespace: "shop"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: flin-operator
subjects:
  - kind: ServiceAccount
    name: flin-operator
    namespace: "flin-system"
---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flin-operator
  namespace: "data"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: flin-operator
subjects:
  - kind: ServiceAccount
    name: flin-operator
    namespace: "flin-system"
---
# Source: flin/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flin-operator-lease
  namespace: "flin-system"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: flin-operator-lease
subjects:
  - kind: ServiceAccount
    name: flin-operator
    namespace: "flin-system"

---
# Source: flin/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: flin-operator
  namespace: "flin-system"
  labels:
    app.kubernetes.io/name: flin
    app.kubernetes.io/instance: "flin"
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.6.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: "flin-0.6.0"
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: flin
      app.kubernetes.io/instance: "flin"
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: flin
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: flin
        app.kubernetes.io/version: 0.6.0
        helm.sh/chart: flin-0.6.0
        team: storage
      annotations:
        example.com/team: storage
        prometheus.io/path: /metrics
        prometheus.io/port: "8080"
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: flin-operator
      automountServiceAccountToken: true
      # The environment variables that Kubernetes adds for Services would be mistaken for settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      priorityClassName: "system-cluster-critical"
      imagePullSecrets:
        - name: "registry"
      securityContext:
        # The pod runs as the image's user, unless the platform assigns one, as OpenShift does.
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "registry.example.com/flin-operator:0.1.0-custom"
          imagePullPolicy: Always
          env:
            - name: FLIN_OPERATOR_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: FLIN_OPERATOR_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Nodes also listen on IPv6 if pods have an IPv6 address.
            - name: POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
            - name: FLIN_OPERATOR_NODE_IMAGE
              value: "registry.example.com/flin-node:0.1.0-custom"
            - name: FLIN_OPERATOR_WATCH_NAMESPACE
              value: "shop,data"
            - name: FLIN_OPERATOR_CLASS
              value: "canary"
            - name: FLIN_OPERATOR_POD_MONITOR_LABELS
              value: "{\"release\":\"prometheus\"}"
            - name: FLIN_OPERATOR_CLUSTER_DOMAIN
              value: "example.local"
            - name: FLIN_OPERATOR_CONCURRENCY
              value: "8"
            - name: FLIN_OPERATOR_LOG
              value: "flin_operator=debug,info"
            - name: FLIN_OPERATOR_LOG_FORMAT
              value: "json"
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 100m
              memory: 32Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      nodeSelector:
        kubernetes.io/os: linux
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: operator
              topologyKey: kubernetes.io/hostname
            weight: 100
      tolerations:
        - effect: NoSchedule
          key: dedicated
          operator: Exists

---
# Source: flin/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: flin-operator
  namespace: "flin-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: flin
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: flin
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: flin-0.6.0
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: flin
      app.kubernetes.io/instance: "flin"
      app.kubernetes.io/component: operator
  podMetricsEndpoints:
    - port: http
      # Keep the resource's `namespace` label instead of replacing it with the operator's.
      honorLabels: true

---
# Source: flin/templates/alerts.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: flin-operator
  namespace: "flin-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: flin
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: flin
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: flin-0.6.0
    release: prometheus
spec:
  groups:
    - name: flin
      rules:
        - alert: FlinClusterUnavailable
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinclusterunavailable
            summary: Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} cannot
              serve all of its keys.
          expr: |
            min by (namespace, flin_cluster) (flin_partitions_leaderless) > 0
            or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Available", reason!~"Demoted|Forming|Hibernated|Restoring|StandbyLoading"}) == 0
          for: 2m
          labels:
            severity: critical
            team: storage
        - alert: FlinClusterDegraded
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinclusterdegraded
            summary: Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} is missing
              a node, replica or Secret, or a node has a defect.
          expr: |
            max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Degraded", reason!~"NodeInMaintenance|NodeRestarting"}) == 1
          for: 15m
          labels:
            severity: warning
            team: storage
        - alert: FlinRolloutBlocked
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinrolloutblocked
            summary: A restarted node of {{ $labels.namespace }}/{{ $labels.flin_cluster }}
              is not becoming ready.
          expr: |
            count by (namespace, flin_cluster) (flin_operator_cluster_condition{reason="RolloutBlocked"})
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinNodesBlocked
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinnodesblocked
            summary: Kubernetes is failing to create or start a node of {{ $labels.namespace
              }}/{{ $labels.flin_cluster }}.
          expr: |
            max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="NodesBlocked"}) == 1
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinSpecNotApplied
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinspecnotapplied
            summary: Part of the spec of {{ $labels.namespace }}/{{ $labels.flin_cluster }}
              has not been applied.
          expr: |
            max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Stalled", reason!="RolloutBlocked"}) == 1
            or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="Progressing", reason="RefusedByKubernetes"}) == 0
            or max by (namespace, flin_cluster) (flin_operator_cluster_condition{condition="DeletionProtected", reason="PolicyMissing"}) == 0
          for: 15m
          labels:
            severity: warning
            team: storage
        - alert: FlinZonesShared
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinzonesshared
            summary: Flin cluster {{ $labels.namespace }}/{{ $labels.flin_cluster }} has several
              replicas of a partition in the same zone.
          expr: |
            count by (namespace, flin_cluster) (flin_operator_cluster_condition{reason="ZonesShared"})
          for: 30m
          labels:
            severity: warning
            team: storage
        - alert: FlinMoveStalled
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinmovestalled
            summary: A replica move or repair in {{ $labels.namespace }}/{{ $labels.flin_cluster
              }} is making no progress.
          expr: |
            max by (namespace, flin_cluster) (max_over_time(flin_rebalance_stalled[1m])) > 0
          labels:
            severity: warning
            team: storage
        - alert: FlinHandoverStuck
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinhandoverstuck
            summary: A Raft group split or merge in {{ $labels.namespace }}/{{ $labels.flin_cluster
              }} is stuck.
          expr: |
            max by (namespace, flin_cluster) (max_over_time(flin_handovers_running[2m])) > 0
            unless sum by (namespace, flin_cluster) (increase(flin_handovers_total{outcome=~"split|merge"}[5m])) > 0
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinDiskFillingUp
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flindiskfillingup
            summary: The volume of {{ $labels.namespace }}/{{ $labels.pod }} is full, or will
              be full within a day.
          expr: |
            flin_disk_full == 1
            or (flin_disk_free_bytes / flin_disk_size_bytes < 0.4 and predict_linear(flin_disk_free_bytes[6h], 24 * 3600) < 0)
          for: 5m
          labels:
            severity: critical
            team: storage
        - alert: FlinSlowDisk
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinslowdisk
            summary: The 99th percentile fsync latency on {{ $labels.namespace }}/{{ $labels.pod
              }} is over 100 ms.
          expr: |
            histogram_quantile(0.99, rate(flin_log_sync_seconds_bucket[5m])) > 0.1
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinNodeOverloaded
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinnodeoverloaded
            summary: The event loops of {{ $labels.namespace }}/{{ $labels.pod }} are saturated.
          expr: |
            rate(flin_event_loop_busy_seconds_total[5m]) > 0.9
          for: 15m
          labels:
            severity: warning
            team: storage
        - alert: FlinReplicasDiffer
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinreplicasdiffer
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} has a replica whose data differs
              from its leader''s.'
          expr: |
            flin_replica_differs == 1
          labels:
            severity: critical
            team: storage
        - alert: FlinDataDamaged
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flindatadamaged
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} has a corrupted file and has
              not repaired itself.'
          expr: |
            flin_data_damaged == 1
          for: 15m
          labels:
            severity: critical
            team: storage
        - alert: FlinClockSkew
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinclockskew
            summary: The clock of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value |
              humanizeDuration }} off from the other nodes' clocks.
          expr: |
            abs(flin_clock_offset_seconds) > 1
          for: 5m
          labels:
            severity: warning
            team: storage
        - alert: FlinTimeAhead
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flintimeahead
            summary: Keys and leases in {{ $labels.namespace }}/{{ $labels.flin_cluster }}
              are not expiring, because a partition's time is {{ $value | humanizeDuration
              }} ahead.
          expr: |
            max by (namespace, flin_cluster) (max_over_time(flin_partition_time_ahead_seconds[1m])) > 0
          for: 5m
          labels:
            severity: warning
            team: storage
        - alert: FlinClientsRefused
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinclientsrefused
            summary: '{{ $labels.namespace }}/{{ $labels.pod }} is rejecting requests for
              lack of memory, or is rejecting connections.'
          expr: |
            rate(flin_client_memory_refusals_total[5m]) > 0 or rate(flin_front_connections_refused_total[5m]) > 0
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinCertificateExpiring
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flincertificateexpiring
            summary: The {{ $labels.certificate }} certificate of {{ $labels.namespace }}/{{
              $labels.flin_cluster }} expires within a week.
          expr: |
            min by (namespace, flin_cluster, certificate) (flin_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 24 * 3600
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinBackupMissing
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinbackupmissing
            summary: The last backup of {{ $labels.namespace }}/{{ $labels.flin_cluster }}
              failed or is over 170 hours old.
          expr: |
            (
              time() - max by (namespace, flin_cluster) (flin_operator_backup_last_success_timestamp_seconds) > 170 * 3600
              or max by (namespace, flin_cluster) (flin_operator_backup_last_failed{schedule!=""}) == 1
            )
            and on (namespace, flin_cluster) flin_operator_backup_next_timestamp_seconds
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinBackupStalled
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinbackupstalled
            summary: FlinBackupSchedule {{ $labels.namespace }}/{{ $labels.schedule }} has
              been waiting two hours for a backup.
          expr: |
            max by (namespace, flin_cluster, schedule) (
              (flin_operator_backup_next_timestamp_seconds unless on (namespace, flin_cluster, schedule) flin_operator_backup_last_success_timestamp_seconds)
              or flin_operator_backup_schedule_ready{reason=~"WaitingForBackup|BackupFailed|InvalidSpec"}
            )
          for: 2h
          labels:
            severity: warning
            team: storage
        - alert: FlinArchiveBehind
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinarchivebehind
            summary: Recent writes to {{ $labels.namespace }}/{{ $labels.flin_cluster }} are
              missing from its log archive.
          expr: |
            max by (namespace, flin_cluster, schedule) (
              time() - flin_operator_backup_archive_timestamp_seconds > 20 * 60
              or flin_operator_backup_schedule_ready{reason="ArchiveBehind"}
            )
            unless on (namespace, flin_cluster, schedule) flin_operator_backup_schedule_ready{reason=~"Suspended|Standby|ClusterNotAvailable"}
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinStandbyBehind
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinstandbybehind
            summary: The standby {{ $labels.namespace }}/{{ $labels.flin_cluster }} is missing
              recent writes from its source, or cannot be promoted.
          expr: |
            max by (namespace, flin_cluster) (
              time() - flin_operator_standby_timestamp_seconds > 10 * 60
              or flin_operator_standby_promotable == 0
            )
          for: 10m
          labels:
            severity: warning
            team: storage
        - alert: FlinOperatorDown
          annotations:
            runbook_url: https://github.com/flin-io/flin/blob/main/docs/operate/runbooks.md#flinoperatordown
            summary: No Flin operator is active.
          expr: |
            max by (job) (flin_operator_leading) == 0 or absent(flin_operator_leading)
          for: 10m
          labels:
            severity: warning
            team: storage
