apiVersion: flin.io/v1alpha1
kind: FlinCluster
metadata:
  name: {{ .Release.Name }}
spec: {{ toJson .Values.spec }}
---
apiVersion: flin.io/v1alpha1
kind: FlinBackupSchedule
metadata:
  name: {{ .Release.Name }}
spec:
  cluster: {{ .Release.Name }}
  schedule: "@yearly"
  store: {{ toJson .Values.store }}
  logArchive: {intervalSeconds: 1}
---
apiVersion: flin.io/v1alpha1
kind: FlinQueue
metadata:
  name: {{ .Release.Name }}
spec:
  cluster: {{ .Release.Name }}
  queue: jobs
