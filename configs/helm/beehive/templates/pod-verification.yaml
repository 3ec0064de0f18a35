{{- if .Values.allowPodVerification }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: beehive-pod-verification
  labels: {{- include "beehive.labels" . | nindent 4 }}
rules:
  - apiGroups: [""] # for jobs with spec.verify.pods
    resources: [pods]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: beehive-pod-verification
  labels: {{- include "beehive.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: beehive-pod-verification
subjects:
  - kind: ServiceAccount
    name: beehive
    namespace: {{ .Release.Namespace }}
{{- end }}
