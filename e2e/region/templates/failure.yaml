{{- if .Values.fail }}
# Fails the upgrade after its resources have become ready, as a smoke test would. The API server
# rejects the key.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-failure
  annotations:
    helm.sh/hook: post-upgrade
data:
  "not a valid key": ""
{{- end }}
