{{- if or (.Values.agent).enabled (.Values.agent).uninstall }}
{{- if not .Values.agent.uninstall }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "beehive.agent.secret" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.agent.labels" . | nindent 4 }}
immutable: true # A kubelet then keeps its copy for a Pod that outlives the Secret.
data:
  request: {{ include "beehive.agent.request" . | b64enc }}
---
{{- end }}
# Installs the agent on each host as a systemd service, which does not depend on this Pod.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: beehive-agent
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.agent.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "beehive.agent.selector" . | nindent 6 }}
  updateStrategy: { type: RollingUpdate, rollingUpdate: { maxUnavailable: {{ .Values.agent.maxUnavailable }} } }
  template:
    metadata:
      labels:
        {{- include "beehive.agent.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        beehive/request: {{ include "beehive.agent.summary" . | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: beehive-agent
      automountServiceAccountToken: false
      hostPID: true
      hostNetwork: true # it opens no port; this lets it start on a node that has no Pod network
      dnsPolicy: Default
      enableServiceLinks: false
      {{- with .Values.agent.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      # The Pod of an offline host would count against maxUnavailable, and so would one that is still terminating.
      terminationGracePeriodSeconds: 0
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - { key: beehive/offline, operator: DoesNotExist }
                  {{- if not .Values.agent.nodeSelector }}
                  - { key: node-role.kubernetes.io/edge, operator: Exists }
                  {{- end }}
      {{- with .Values.agent.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: installer
          image: {{ include "beehive.agent.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/launcher, --pod, $(NODE_NAME)]
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          readinessProbe: { exec: { command: [/launcher, --pod-ready] }, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 2 }
          securityContext: { privileged: true, runAsUser: 0 }
          resources: {{- toYaml .Values.agent.resources | nindent 12 }}
          volumeMounts:
            - { name: request, mountPath: /beehive, readOnly: true }
      volumes:
        - name: request
          projected:
            defaultMode: 0400
            sources:
              - downwardAPI:
                  items:
                    - { path: uid, fieldRef: { fieldPath: metadata.uid } }
              {{- if .Values.agent.uninstall }}
                    - { path: request, fieldRef: { fieldPath: "metadata.annotations['beehive/request']" } }
              {{- else }}
              - secret: { name: {{ include "beehive.agent.secret" . }}, items: [{ key: request, path: request }] }
              - serviceAccountToken: { path: token, audience: beehive-hub, expirationSeconds: 3600 }
              - configMap: { name: beehive-agent, items: [{ key: ca, path: ca }] }
              {{- end }}
{{- end }}
