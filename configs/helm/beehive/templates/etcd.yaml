{{- if (.Values.etcd).distribution }}
{{- $preset := include "beehive.etcd.preset" . | fromYaml }}
# One observer on each etcd Node. It probes the members and stores the report that the quorum gate reads.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: beehive-etcd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "beehive.etcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "beehive.etcd.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "beehive.etcd.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: beehive-etcd
      hostNetwork: true # the local member is reached on loopback, and the Pod network may be down together with etcd
      enableServiceLinks: false
      nodeSelector: {{- toYaml $preset.nodeSelector | nindent 8 }}
      tolerations: [{ operator: Exists }]
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        runAsUser: 0 # only root may read the client key
        runAsGroup: 0
        seLinuxOptions: { type: spc_t } # an ordinary container may not read etcd's certificates
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: beehive
          image: {{ include "beehive.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [--mode, cloud, --config, /etc/beehive/cloud.yaml, --modules, "informer,etcdmanager"]
          ports:
            - { name: admin, containerPort: {{ .Values.etcd.port }} }
          startupProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 2, failureThreshold: 30 }
          livenessProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 10, timeoutSeconds: 8, failureThreshold: 3 }
          readinessProbe: { httpGet: { path: /readyz, port: admin }, periodSeconds: 5, timeoutSeconds: 5 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources: {{- toYaml .Values.etcd.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/beehive, readOnly: true }
            - { name: certificates, mountPath: /etc/beehive-etcd, readOnly: true }
            - { name: data, mountPath: /var/lib/beehive }
      volumes:
        - { name: config, configMap: { name: beehive-etcd-config } }
        # The whole directory is mounted, because a mounted file would keep its old content after a rotation.
        - { name: certificates, hostPath: { path: {{ $preset.certificates | quote }}, type: Directory } }
        - { name: data, emptyDir: {} }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: beehive-etcd-config
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
data:
  cloud.yaml: |
    {{- include "beehive.etcd.config" . | nindent 4 }}
---
# For Prometheus. The Pods are not Ready while etcd has no quorum, which is when their metrics matter most.
apiVersion: v1
kind: Service
metadata:
  name: beehive-etcd-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "beehive.etcd.selector" . | nindent 4 }}
  ports:
    - { name: admin, port: {{ .Values.etcd.port }}, targetPort: admin }
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: beehive-etcd
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.etcd.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "beehive.etcd.selector" . | nindent 6 }}
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- end }}
{{- end }}
