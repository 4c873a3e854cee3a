apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "flin.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "flin.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "flin.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "flin.selector" . | fromYaml) (.Values.podLabels | default dict) (include "flin.labels" . | fromYaml) | toYaml | nindent 8 }}
      annotations:
        {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" "prometheus.io/path" "/metrics" }}
        {{- mergeOverwrite $scrape (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "flin.name" . }}
      automountServiceAccountToken: true
      # The environment variables that Kubernetes adds for Services would be mistaken for settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      securityContext:
        # The pod runs as the image's user, unless the platform assigns one, as OpenShift does.
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | replace "+" "_") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
              value: {{ printf "%s:%s" .Values.nodeImage.repository (.Values.nodeImage.tag | default .Chart.AppVersion | replace "+" "_") | quote }}
            - name: FLIN_OPERATOR_WATCH_NAMESPACE
              value: {{ include "flin.namespaces" . | quote }}
            {{- with .Values.operatorClass }}
            - name: FLIN_OPERATOR_CLASS
              value: {{ quote . }}
            {{- end }}
            {{- if (.Values.monitoring).enabled }}
            - name: FLIN_OPERATOR_POD_MONITOR_LABELS
              value: {{ .Values.monitoring.labels | default dict | toJson | quote }}
            {{- end }}
            - name: FLIN_OPERATOR_CLUSTER_DOMAIN
              value: {{ .Values.clusterDomain | quote }}
            - name: FLIN_OPERATOR_CONCURRENCY
              value: {{ .Values.concurrency | quote }}
            - name: FLIN_OPERATOR_LOG
              value: {{ .Values.log.level | quote }}
            - name: FLIN_OPERATOR_LOG_FORMAT
              value: {{ .Values.log.format | quote }}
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
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
