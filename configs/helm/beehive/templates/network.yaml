{{- define "beehive.metricsIngress" -}}
- ports: [{ port: 10350 }]
  from:
    {{- if .Values.networkPolicy.metricsFrom }}
    {{- toYaml .Values.networkPolicy.metricsFrom | nindent 4 }}
    {{- else }}
    - namespaceSelector: {}
    {{- end }}
{{- end -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "beehive.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Edge hosts and the API server come from outside the Pod network, so no selector can match them.
    - ports: [{ port: 10000 }, { port: 10002 }, { port: {{ include "beehive.webhookPort" . }} }]
    {{- include "beehive.metricsIngress" . | nindent 4 }}
{{- if include "beehive.separate" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: beehive-hub
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.hub.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "beehive.hub.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 10000 }, { port: 10002 }]
    {{- include "beehive.metricsIngress" . | nindent 4 }}
{{- end }}
{{- if include "beehive.ownNats" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: beehive-nats
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.nats.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "beehive.nats.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 4222 }]
      from:
        - podSelector:
            matchLabels: {{- include "beehive.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "beehive.hub.selector" . | nindent 14 }}
    - ports: [{ port: 6222 }]
      from:
        - podSelector:
            matchLabels: {{- include "beehive.nats.selector" . | nindent 14 }}
{{- end }}
{{- end }}
