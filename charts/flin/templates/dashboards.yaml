{{- /* Creates a ConfigMap with Grafana JSON for each file in monitoring/dashboards. */ -}}
{{- if and (.Values.monitoring).enabled .Values.monitoring.dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "monitoring/dashboards/*.yaml" }}
{{- $name := base $path | trimSuffix ".yaml" }}
{{- $source := $.Files.Get $path | replace "CLUSTER" `namespace="$namespace", flin_cluster="$cluster"` | fromYaml }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "flin.name" $ }}-dashboard-{{ $name }}
  namespace: {{ $.Values.monitoring.dashboards.namespace | default $.Release.Namespace | quote }}
  labels:
    {{- merge (include "flin.labels" $ | fromYaml) $.Values.monitoring.dashboards.labels | toYaml | nindent 4 }}
data:
  flin-{{ $name }}.json: |
    {{- include "flin.dashboard" (set $source "name" $name) | fromYaml | toRawJson | nindent 4 }}
{{- end }}
{{- end }}

{{- define "flin.dashboard" -}}
uid: flin-{{ .name }}
title: {{ .title }}
tags: [flin]
schemaVersion: 39
graphTooltip: 1
refresh: 30s
time: {from: now-1h, to: now}
templating:
  list:
    - {name: datasource, type: datasource, query: prometheus}
    - name: namespace
      type: query
      datasource: &prometheus {type: prometheus, uid: $datasource}
      query: label_values(flin_build_info, namespace)
      refresh: 2
    - name: cluster
      type: query
      datasource: *prometheus
      query: label_values(flin_build_info{namespace="$namespace"}, flin_cluster)
      refresh: 2
panels:
  {{- range $index, $panel := .panels }}
  - id: {{ add1 $index }}
    type: timeseries
    title: {{ .title | quote }}
    datasource: *prometheus
    gridPos: {w: 8, h: 8, x: {{ mod $index 3 | mul 8 }}, "y": {{ div $index 3 | mul 8 }}}
    fieldConfig: {defaults: {unit: {{ .unit }}, min: 0}, overrides: []}
    targets:
      {{- range $number, $legend := keys .queries | sortAlpha }}
      - {refId: Q{{ $number }}, legendFormat: {{ quote $legend }}, expr: {{ get $panel.queries $legend | quote }}}
      {{- end }}
  {{- end }}
{{- end }}
