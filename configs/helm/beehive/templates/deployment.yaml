apiVersion: apps/v1
kind: Deployment
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.labels" . | nindent 4 }}
  {{- $annotations := deepCopy (.Values.deploymentAnnotations | default dict) }}
  {{- /* `beehive doctor` must not advise upgrading the parent's release with this chart. */}}
  {{- if contains "/charts/" .Template.BasePath }}{{ $_ := set $annotations "beehive/subchart" .Chart.Name }}{{ end }}
  {{- with $annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.replicaCount | default .Values.replicas }}
  # Replace one Pod at a time, and always keep one available.
  strategy: { type: RollingUpdate, rollingUpdate: { maxUnavailable: 0, maxSurge: 1 } }
  selector:
    matchLabels: {{- include "beehive.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "beehive.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "beehive.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: beehive
      terminationGracePeriodSeconds: 60
      {{- include "beehive.unprivileged" (dict "root" . "selector" (include "beehive.selector" .)) | nindent 6 }}
      containers:
        - name: beehive
          image: {{ include "beehive.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [--mode, cloud, --config, /etc/beehive/cloud.yaml]
          env:
            - name: BEEHIVE_INFORMER_POD # its label beehive/role shows whether it is the leader
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: TMPDIR, value: /var/lib/beehive } # the root file system is read-only
            {{- with include "beehive.env" . }}{{ . | nindent 12 }}{{ end }}
          ports:
            - { name: websocket, containerPort: 10000 }
            - { name: https, containerPort: 10002 }
            - { name: webhook, containerPort: {{ include "beehive.webhookPort" . }} }
            - { name: admin, containerPort: 10350 }
          startupProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 2, failureThreshold: 30 }
          livenessProbe: { httpGet: { path: /livez, port: admin }, periodSeconds: 10, timeoutSeconds: 8, failureThreshold: 3 }
          readinessProbe: { httpGet: { path: /readyz, port: admin }, periodSeconds: 5, timeoutSeconds: 5 }
          securityContext: {{- include "beehive.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/beehive, readOnly: true }
            - { name: data, mountPath: /var/lib/beehive }
            {{- if include "beehive.separate" . }}
            - { name: nats, mountPath: /var/run/beehive/nats, readOnly: true }
            {{- end }}
            {{- with include "beehive.mirror.mounts" . }}{{ trim . | nindent 12 }}{{ end }}
            {{- range $name, $place := .Values.secretMounts }}
            - { name: {{ printf "secret-%s" $name | quote }}, mountPath: {{ $place | quote }}, readOnly: true }
            {{- end }}
            {{- with .Values.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- with .Values.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
        - { name: config, configMap: { name: beehive-config } }
        - { name: data, emptyDir: {} }
        {{- if include "beehive.separate" . }}
        - { name: nats, secret: { secretName: beehive-nats-controller } }
        {{- end }}
        {{- with include "beehive.mirror.volumes" . }}{{ trim . | nindent 8 }}{{ end }}
        {{- range $name, $_ := .Values.secretMounts }}
        - { name: {{ printf "secret-%s" $name | quote }}, secret: { secretName: {{ $name | quote }} } }
        {{- end }}
