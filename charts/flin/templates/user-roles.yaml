{{- /*
Adds permissions for Flin's resources to the built-in Kubernetes roles. `edit` includes `view`, and
`admin` includes `edit`.
*/ -}}
{{- if and .Values.crds.install (ne (.Values.rbac).aggregate false) }}
{{- range $role, $verbs := dict "view" "get, list, watch" "edit" "create, update, patch, delete, deletecollection" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "flin.name" $ }}-{{ $role }}
  labels:
    {{- include "flin.labels" $ | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
  - apiGroups: [flin.io]
    resources: [flinclusters, flinclusters/scale, flinqueues, flintopics, flinusers, flinbackups, flinbackupschedules]
    verbs: [{{ $verbs }}]
{{- end }}
{{- end }}
