{{- if include "beehive.ownNats" . }}
{{- $members := include "beehive.nats.members" . | trim | splitList " " }}
{{- $certificates := dict }}
{{- if .Values.nats.createSecrets }}
{{- /* Keep the existing certificates. If one is missing, replace all of them, because no CA's key is stored. */}}
{{- range $role := list "server" "routes" "controller" "hub" }}
{{- with (lookup "v1" "Secret" $.Release.Namespace (printf "beehive-nats-%s" $role)).data }}
{{- $_ := set $certificates $role . }}
{{- end }}
{{- end }}
{{- if ne (len $certificates) 4 }}
{{- /* Routes have a CA of their own. Otherwise a hub could join the cluster as a server, which has no restrictions. */}}
{{- $ca := genCA "beehive-nats" 3650 }}
{{- $authorities := dict "server" $ca "controller" $ca "hub" $ca "routes" (genCA "beehive-nats-routes" 3650) }}
{{- range $role, $authority := $authorities }}
{{- $names := has $role (list "server" "routes") | ternary (concat $members) list }}
{{- $made := genSignedCert (printf "beehive-%s" $role) list $names 3650 $authority }}
{{- $_ := set $certificates $role (dict "ca.crt" (b64enc $authority.Cert) "tls.crt" (b64enc $made.Cert) "tls.key" (b64enc $made.Key)) }}
{{- end }}
{{- end }}
{{- range $role, $data := $certificates }}
---
apiVersion: v1
kind: Secret
metadata:
  name: beehive-nats-{{ $role }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "beehive.nats.labels" $ | nindent 4 }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- $config := dict "authorization.conf" (.Files.Get "files/nats-authorization.conf") "nats.conf" (tpl (.Files.Get "files/nats.conf") .) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: beehive-nats
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.nats.labels" . | nindent 4 }}
data: {{- toYaml $config | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: beehive-nats
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.nats.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "beehive.nats.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 4222 }
    - { name: routes, port: 6222 }
---
# Core NATS stores nothing. The StatefulSet only gives the members stable names.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: beehive-nats
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.nats.labels" . | nindent 4 }}
spec:
  replicas: {{ len $members }}
  serviceName: beehive-nats
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "beehive.nats.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "beehive.nats.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ list $config $certificates | toJson | sha256sum }}
    spec:
      automountServiceAccountToken: false
      {{- include "beehive.unprivileged" (dict "root" . "selector" (include "beehive.nats.selector" .)) | nindent 6 }}
      containers:
        - name: nats
          image: {{ .Values.nats.image }}
          args: [--config, /etc/nats/config/nats.conf]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          ports:
            - { name: client, containerPort: 4222 }
            - { name: routes, containerPort: 6222 }
            - { name: monitor, containerPort: 8222 }
          livenessProbe: { httpGet: { path: /healthz, port: monitor }, initialDelaySeconds: 10, timeoutSeconds: 8 }
          readinessProbe: { httpGet: { path: /healthz, port: monitor }, periodSeconds: 5, timeoutSeconds: 5 }
          securityContext: {{- include "beehive.containerSecurityContext" . | nindent 12 }}
          resources: {{- toYaml .Values.nats.resources | nindent 12 }}
          volumeMounts:
            - { name: config, mountPath: /etc/nats/config, readOnly: true }
            - { name: server, mountPath: /etc/nats/server, readOnly: true }
            - { name: routes, mountPath: /etc/nats/routes, readOnly: true }
      volumes:
        - { name: config, configMap: { name: beehive-nats } }
        - { name: server, secret: { secretName: beehive-nats-server } }
        - { name: routes, secret: { secretName: beehive-nats-routes } }
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: beehive-nats
  namespace: {{ .Release.Namespace }}
  labels: {{- include "beehive.nats.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "beehive.nats.selector" . | nindent 6 }}
{{- end }}
{{- end }}
