{{- $namespaces := include "flin.namespaces" . -}}
{{- range splitList "," $namespaces }}
{{ include "flin.grant" (dict "root" $ "suffix" "" "namespace" . "rules" (include "flin.rules" $)) }}
{{- end }}
{{- if or (not $namespaces) (.Values.rbac).clusterReads }}
{{ include "flin.grant" (dict "root" . "suffix" "-cluster-reads" "namespace" "" "rules" (include "flin.clusterRules" .)) }}
{{- end }}
{{ include "flin.grant" (dict "root" . "suffix" "-lease" "namespace" .Release.Namespace "rules" (include "flin.leaseRules" .)) }}

{{- define "flin.clusterRules" -}}
# The operator reads the zones of Kubernetes nodes, and checks whether volumes can be expanded.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
# The operator checks whether deletionProtection is enforced.
- apiGroups: [admissionregistration.k8s.io]
  resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
  resourceNames: [protect-clusters.flin.io, protect-namespaces.flin.io]
  verbs: [get]
{{- end }}

{{- define "flin.leaseRules" -}}
# The leader election Lease, which the active operator holds.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [flin-operator{{ with .Values.operatorClass }}-{{ . }}{{ end }}]
  verbs: [get, patch]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
{{- end }}

{{- /*
Grants the operator's permissions in one namespace, or cluster-wide if the namespace is empty.
*/ -}}
{{- define "flin.grant" -}}
{{- $kind := ternary "ClusterRole" "Role" (empty .namespace) -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
{{ include "flin.grantMetadata" . }}
rules:
  {{- .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
{{ include "flin.grantMetadata" . }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ include "flin.name" .root }}{{ .suffix }}
subjects:
  - kind: ServiceAccount
    name: {{ include "flin.name" .root }}
    namespace: {{ quote .root.Release.Namespace }}
{{- end }}

{{- define "flin.grantMetadata" -}}
metadata:
  name: {{ include "flin.name" .root }}{{ .suffix }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "flin.labels" .root | nindent 4 }}
{{- end }}
