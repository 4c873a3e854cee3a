{{- /*
The operator creates the nodes' PodMonitors, because each must be in the same namespace as its
Secret.
*/ -}}
{{- if (.Values.monitoring).enabled -}}
{{- if not .Values.monitoring.alerts -}}
{{- fail "the defaults of `monitoring` are missing: use --reset-then-reuse-values instead of --reuse-values" -}}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "flin.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- merge (include "flin.labels" . | fromYaml) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "flin.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # Keep the resource's `namespace` label instead of replacing it with the operator's.
      honorLabels: true
{{- end }}
