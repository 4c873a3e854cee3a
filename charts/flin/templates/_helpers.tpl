{{- /* The name of all objects: flin-operator for the release "flin". */ -}}
{{- define "flin.name" -}}
{{- printf "%s-operator" (.Release.Name | trunc 50 | trimSuffix "-") -}}
{{- end -}}

{{- define "flin.selector" -}}
app.kubernetes.io/name: flin
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "flin.labels" -}}
{{ include "flin.selector" . }}
app.kubernetes.io/version: {{ include "flin.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "flin.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end -}}

{{- /*
A version can contain "+" and exceed the length limit, neither of which a label value allows.
*/ -}}
{{- define "flin.labelValue" -}}
{{- . | replace "+" "_" | trunc 63 | trimAll "-_." | quote -}}
{{- end -}}

{{- /*
The watched namespaces, separated by commas. Empty if the operator watches all namespaces.
*/ -}}
{{- define "flin.namespaces" -}}
{{- append (.Values.watchNamespaces | default list) .Values.watchNamespace | compact | uniq | join "," -}}
{{- end -}}

{{- /* The operator's permissions in the namespaces that it watches. */ -}}
{{- define "flin.rules" -}}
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
{{- if (.Values.monitoring).enabled }}
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
{{- end }}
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
{{- end -}}
