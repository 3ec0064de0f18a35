{{- if or (.Values.agent).enabled (.Values.agent).uninstall }}
# The identity of the installer's Pods. It has no permissions; only the hub accepts its tokens.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: beehive-agent
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.agent.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
# The hub writes the digest of its CA here. The installer's Pods start once it has.
apiVersion: v1
kind: ConfigMap
metadata:
  name: beehive-agent
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.agent.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: beehive-pod-join
  labels: {{- include "beehive.labels" . | nindent 4 }}
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: beehive-pod-join
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.labels" . | nindent 4 }}
rules:
  - apiGroups: [""] # the Node to which a token's Pod is bound
    resources: [pods]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [beehive-agent]
    verbs: [patch]
{{- range $kind := list "ClusterRole" "Role" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: beehive-pod-join
  {{- if eq $kind "Role" }}
  namespace: {{ $.Release.Namespace }}
  {{- end }}
  labels: {{- include "beehive.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: beehive-pod-join
subjects:
  - kind: ServiceAccount
    name: beehive
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- end }}
