{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The alerts and the dashboard expect the scrape job `beehive`, which would otherwise have the Service's name.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "beehive.selector" . | nindent 6 }}
      beehive/port: metrics
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "beehive.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $alerts := .Files.Get "files/alerts.yaml" }}
  {{- with .Values.metrics.prometheusRule.runbookBaseUrl }}
  {{- $alerts = replace "runbook_url: " (printf "runbook_url: %s/" (trimSuffix "/" .)) $alerts }}
  {{- end }}
  {{- $alerts | nindent 2 }}
{{- end }}
