{{- if .Values.waitForResources }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: beehive-wait-for
  labels: {{- include "beehive.labels" . | nindent 4 }}
rules:
  {{- range .Values.waitForResources }}
  {{- $parts := splitn "." 2 . }}
  - apiGroups: [{{ default "" $parts._1 | quote }}] # for jobs with spec.waitFor
    resources: [{{ $parts._0 | quote }}]
    verbs: [list]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: beehive-wait-for
  labels: {{- include "beehive.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: beehive-wait-for
subjects:
  - kind: ServiceAccount
    name: beehive
    namespace: {{ .Release.Namespace }}
{{- end }}
