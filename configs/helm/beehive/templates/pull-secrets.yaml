{{- range (.Values.pullSecrets).namespaces | default list | uniq }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: beehive-pull-secrets
  namespace: {{ . | quote }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
rules: # for ImagePrePullJobs. RBAC cannot select by label, so Beehive checks the label itself.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: beehive-pull-secrets
  namespace: {{ . | quote }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: beehive-pull-secrets
subjects:
  - kind: ServiceAccount
    name: beehive
    namespace: {{ $.Release.Namespace }}
{{- end }}
