{{- /* Where each distribution keeps etcd's certificates, and which of its Nodes run a member. */ -}}
{{- define "beehive.etcd.preset" -}}
{{- $distribution := .Values.etcd.distribution -}}
{{- $preset := dict
  "certificates" (printf "/var/lib/rancher/%s/server/tls/etcd" $distribution) "ca" "server-ca.crt" "client" "client"
  "nodeSelector" (dict "node-role.kubernetes.io/etcd" "true")
-}}
{{- if eq $distribution "kubeadm" -}}
{{- $preset = dict
  "certificates" "/etc/kubernetes/pki/etcd" "ca" "ca.crt" "client" "healthcheck-client"
  "nodeSelector" (dict "node-role.kubernetes.io/control-plane" "")
-}}
{{- end -}}
{{- with .Values.etcd.certificates }}{{ $_ := set $preset "certificates" . }}{{ end -}}
{{- with .Values.etcd.nodeSelector }}{{ $_ := set $preset "nodeSelector" . }}{{ end -}}
{{- toYaml $preset -}}
{{- end -}}

{{- /* The etcdmanager settings on which the Deployment and the DaemonSet must agree. After
  `helm upgrade --reuse-values` from an older chart, .Values.etcd does not exist. */ -}}
{{- define "beehive.etcd.shared" -}}
{{- $shared := dict "report" (printf "%s/beehive-etcd" .Release.Namespace) -}}
{{- with (.Values.etcd).distribution }}{{ $_ := set $shared "distribution" . }}{{ end -}}
{{- with (.Values.etcd).nodeSelector }}{{ $_ := set $shared "nodeSelector" . }}{{ end -}}
{{- toYaml $shared -}}
{{- end -}}

{{- /* The DaemonSet's settings, with .Values.etcd.config merged over its etcdmanager section. */ -}}
{{- define "beehive.etcd.config" -}}
{{- $preset := include "beehive.etcd.preset" . | fromYaml -}}
{{- $local := dict
  "endpoints" (list "https://127.0.0.1:2379") "localEndpoint" "https://127.0.0.1:2379"
  "caFile" (printf "/etc/beehive-etcd/%s" $preset.ca)
  "certFile" (printf "/etc/beehive-etcd/%s.crt" $preset.client)
  "keyFile" (printf "/etc/beehive-etcd/%s.key" $preset.client)
-}}
{{- toYaml (dict
  "runtime" (dict "data" "/var/lib/beehive" "logFormat" "json" "admin" (dict "address" "0.0.0.0" "port" (int .Values.etcd.port)))
  "informer" (dict "namespace" .Release.Namespace "leaderElection" false "nodesOnly" true)
  "etcdmanager" (mergeOverwrite $local (include "beehive.etcd.shared" . | fromYaml) (deepCopy .Values.etcd.config))
) -}}
{{- end -}}

{{- define "beehive.etcd.selector" -}}
app.kubernetes.io/name: beehive
app.kubernetes.io/component: etcd
{{- end -}}

{{- define "beehive.etcd.labels" -}}
{{- toYaml (mergeOverwrite (include "beehive.labels" . | fromYaml) (include "beehive.etcd.selector" . | fromYaml)) -}}
{{- end -}}
