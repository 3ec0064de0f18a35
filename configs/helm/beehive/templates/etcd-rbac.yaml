{{- if (.Values.etcd).distribution }}
# The permissions of the DaemonSet beehive-etcd. It reads no jobs and no Secrets.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: beehive-etcd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: beehive-etcd
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch, patch]
  - apiGroups: [""] # the condition EtcdIsVoter
    resources: [nodes/status]
    verbs: [patch]
  - apiGroups: [""] # Events about Nodes are in `default`
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: beehive-etcd
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: beehive-etcd }
subjects:
  - { kind: ServiceAccount, name: beehive-etcd, namespace: {{ .Release.Namespace }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: beehive-etcd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
rules:
  - apiGroups: [""] # the report
    resources: [configmaps]
    resourceNames: [beehive-etcd]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: beehive-etcd
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.etcd.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: beehive-etcd }
subjects:
  - { kind: ServiceAccount, name: beehive-etcd, namespace: {{ .Release.Namespace }} }
{{- end }}
