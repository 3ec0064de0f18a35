{{- if include "beehive.separate" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: beehive-hub-config
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.hub.labels" . | nindent 4 }}
data:
  hub.yaml: |
    {{- include "beehive.hub.config" . | nindent 4 }}
---
# The hubs have no access to the API server. They get what they need from the leader, through NATS.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: beehive-hub
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.hub.labels" . | nindent 4 }}
  {{- $replicas := include "beehive.hub.replicas" . }}
  {{- if $replicas }}
  annotations: { beehive/sets-replicas: "true" }
  {{- end }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  strategy: { type: RollingUpdate, rollingUpdate: { maxUnavailable: 0, maxSurge: 1 } }
  minReadySeconds: 30 # A Deployment does not wait for a terminating Pod, which is still handing its nodes over.
  selector:
    matchLabels: {{- include "beehive.hub.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "beehive.hub.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "beehive.hub.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      {{- include "beehive.unprivileged" (dict "root" . "selector" (include "beehive.hub.selector" .)) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      containers:
        - name: beehive
          image: {{ .Values.hub.image | default (include "beehive.image" .) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [--mode, hub, --config, /etc/beehive/hub.yaml]
          env:
            - { name: TMPDIR, value: /var/lib/beehive } # the root file system is read-only
            {{- with include "beehive.env" . }}{{ . | nindent 12 }}{{ end }}
          ports:
            - { name: websocket, containerPort: 10000 }
            - { name: https, containerPort: 10002 }
            - { name: admin, containerPort: 10350 }
          startupProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 2, failureThreshold: 30 }
          livenessProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 10, timeoutSeconds: 8, failureThreshold: 3 }
          readinessProbe: { httpGet: { path: /readyz, port: admin }, periodSeconds: 5, timeoutSeconds: 5 }
          securityContext: {{- include "beehive.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.hub.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/beehive, readOnly: true }
            - { name: data, mountPath: /var/lib/beehive }
            - { name: nats, mountPath: /var/run/beehive/nats, readOnly: true }
            {{- with include "beehive.mirror.mounts" . }}{{ trim . | nindent 12 }}{{ end }}
            {{- range $name, $place := .Values.hub.secretMounts }}
            - { name: {{ printf "secret-%s" $name | quote }}, mountPath: {{ $place | quote }}, readOnly: true }
            {{- end }}
            {{- with .Values.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- with .Values.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
        - { name: config, configMap: { name: beehive-hub-config } }
        - { name: data, emptyDir: {} }
        - { name: nats, secret: { secretName: beehive-nats-hub } }
        {{- with include "beehive.mirror.volumes" . }}{{ trim . | nindent 8 }}{{ end }}
        {{- range $name, $_ := .Values.hub.secretMounts }}
        - { name: {{ printf "secret-%s" $name | quote }}, secret: { secretName: {{ $name | quote }} } }
        {{- end }}
---
# For Prometheus. Its labels are those that the ServiceMonitor selects.
apiVersion: v1
kind: Service
metadata:
  name: beehive-hub-metrics
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.labels" . | nindent 4 }}
    beehive/port: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "beehive.hub.selector" . | nindent 4 }}
  ports:
    - { name: admin, port: 10350, targetPort: admin }
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: beehive-hub
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.hub.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "beehive.hub.selector" . | nindent 6 }}
{{- end }}
{{- with .Values.hub.autoscaling }}
{{- if .enabled }}
{{- if lt (int .maxReplicas) (int $.Values.hub.replicas) }}
{{- fail "hub.autoscaling.maxReplicas is less than hub.replicas, which is the autoscaler's minimum; raise it" }}
{{- end }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: beehive-hub
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "beehive.hub.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: beehive-hub }
  minReplicas: {{ $.Values.hub.replicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    - type: Pods
      pods:
        metric: { name: beehive_connected_nodes }
        target: { type: AverageValue, averageValue: {{ int .nodesPerHub | quote }} }
  behavior:
    # A fleet that has lost its network must find enough hubs when it returns.
    scaleDown: { stabilizationWindowSeconds: 3600, policies: [{ type: Pods, value: 1, periodSeconds: 600 }] }
{{- end }}
{{- end }}
{{- end }}
