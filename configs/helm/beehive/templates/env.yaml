{{- with include "beehive.env.logins" . | fromJson }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "beehive.env.secret" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
immutable: true
data:
  {{- range $name, $value := . }}
  {{ $name | quote }}: {{ b64enc $value }}
  {{- end }}
{{- end }}
