{{- if and .Values.podDisruptionBudget.enabled (gt (int (.Values.replicaCount | default .Values.replicas)) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: beehive
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.labels" . | nindent 4 }}
spec:
  minAvailable: 1
  selector:
    matchLabels: {{- include "beehive.selector" . | nindent 6 }}
{{- end }}
