{{- /*
Restricts who may connect to the operator and the nodes. Outgoing connections are unrestricted.
*/ -}}
{{- if (.Values.networkPolicy).enabled -}}
{{- $policy := .Values.networkPolicy -}}
{{- $namespaces := $policy.namespaces | default (include "flin.namespaces" . | splitList "," | compact) -}}
{{- if not $namespaces -}}
{{- fail "networkPolicy.enabled needs networkPolicy.namespaces: the namespaces that have FlinClusters" -}}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "flin.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "flin.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "flin.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- with $policy.monitoring }}
  ingress:
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: http}]
  {{- end }}
{{- range $namespaces }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "flin.name" $ }}-nodes
  namespace: {{ quote . }}
  labels:
    {{- include "flin.labels" $ | nindent 4 }}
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
            matchLabels: {kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}}
          podSelector:
            matchLabels:
              {{- include "flin.selector" $ | nindent 14 }}
      ports: [{port: 6381}, {port: 6382}]
    {{- with $policy.clients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: 6380}, {port: 6381}, {port: 6384}]
    {{- end }}
    {{- with $policy.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: 6382}]
    {{- end }}
{{- end }}
{{- end }}
