{{- define "beehive.selector" -}}
app.kubernetes.io/name: beehive
app.kubernetes.io/component: cloud
{{- end -}}

{{- define "beehive.labels" -}}
{{ include "beehive.selector" . }}
app.kubernetes.io/instance: {{ .Release.Name | toYaml }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- range $key, $value := (.Values.global).commonLabels }}
{{- if not (regexMatch "^(app[.]kubernetes[.]io/(name|component|instance|version|managed-by)$|helm[.]sh/|beehive/)" $key) }}
{{ $key | quote }}: {{ $value | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "beehive.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}
{{- end -}}

{{- /* .Values.affinity without edge nodes. Node selector terms are alternatives, so each one gets the exclusion. */ -}}
{{- define "beehive.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if not .Values.allowEdgeNodes -}}
{{- $notEdge := dict "key" "node-role.kubernetes.io/edge" "operator" "DoesNotExist" -}}
{{- $node := $affinity.nodeAffinity | default dict -}}
{{- $required := $node.requiredDuringSchedulingIgnoredDuringExecution | default dict -}}
{{- $terms := $required.nodeSelectorTerms | default (list dict) -}}
{{- range $term := $terms -}}
{{- $_ := set $term "matchExpressions" (append ($term.matchExpressions | default list) $notEdge) -}}
{{- end -}}
{{- $_ := set $node "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms) -}}
{{- $_ = set $affinity "nodeAffinity" $node -}}
{{- end -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- /* cloud.yaml: the chart's own settings, overridden by .Values.config. */ -}}
{{- define "beehive.config" -}}
{{- $register := dict -}}
{{- if .Values.webhook.enabled -}}
{{- $register = dict "service" "beehive-admission" "namespace" .Release.Namespace "servicePort" 443 -}}
{{- end -}}
{{- $known := dict
  "runtime" (dict "data" "/var/lib/beehive" "logFormat" "json" "admin" (dict "address" "0.0.0.0" "port" 10350))
  "informer" (dict "namespace" .Release.Namespace)
  "cloudhub" (dict "websocket" (dict "port" 10000) "https" (dict "port" 10002) "advertise" .Values.hub.advertise)
  "etcdmanager" (include "beehive.etcd.shared" . | fromYaml)
  "admission" (dict "port" (include "beehive.webhookPort" . | int) "register" $register)
-}}
{{- if (.Values.agent).enabled -}}
{{- $_ := set $known.cloudhub "agentAccount" (printf "%s/beehive-agent" .Release.Namespace) -}}
{{- end -}}
{{- with (.Values.pullSecrets).namespaces -}}
{{- $_ := set $known.informer "pullSecretNamespaces" . -}}
{{- end -}}
{{- with .Values.waitForResources -}}
{{- $_ := set $known.informer "waitForResources" . -}}
{{- end -}}
{{- if include "beehive.separate" . -}}
{{- $_ := set $known "bridge" (include "beehive.bridge" . | fromYaml) -}}
{{- $_ = set $known.cloudhub "maxNodes" (int64 .Values.hub.maxNodes) -}}
{{- end -}}
{{- if .Values.mirror.enabled -}}
{{- $_ := set $known.cloudhub "mirror" (dict
  "enabled" true
  "allow" .Values.mirror.allow
  "sharedWithPulls" (.Values.mirror.sharedWithPulls | default list)
  "maxBytesPerSecond" (int64 .Values.mirror.maxBytesPerSecond)
  "cache" "/var/cache/beehive"
  "cacheBytes" (int64 .Values.mirror.cacheBytes)
  "authFile" (empty .Values.mirror.pullSecret | ternary "" "/var/run/beehive/pull-secret/.dockerconfigjson")
  "layout" (empty .Values.mirror.layoutVolume | ternary "" "/var/run/beehive/layout")
) -}}
{{- end -}}
{{- toYaml (mergeOverwrite $known (deepCopy .Values.config)) -}}
{{- end -}}

{{- /* The shipped manifests are the single source; only the namespace and labels come from the release. */ -}}
{{- define "beehive.shipped" -}}
{{- .text | replace "namespace: kubeedge" (printf "namespace: %s" .root.Release.Namespace) -}}
{{- end -}}

{{- /* Identifies a secret text in public. derivePassword is scrypt, which makes guessing a password from it slow. */ -}}
{{- define "beehive.revision" -}}
{{ derivePassword 1 "maximum" . "beehive" "revision" | sha256sum | trunc 10 }}
{{- end -}}

{{- /* The variables whose value is a URL with a password, such as a proxy's, as a JSON object. */ -}}
{{- define "beehive.env.logins" -}}
{{- $logins := dict -}}
{{- range concat (.Values.env | default list) (.Values.extraEnv | default list) -}}
{{- $value := .value | default "" | toString -}}
{{- if and (regexMatch "^([a-zA-Z0-9+]+://)?[^/:@]*:[^/@]+@" $value) (not (contains "$(" $value)) -}}
{{- $_ := set $logins .name $value -}}
{{- end -}}
{{- end -}}
{{- toJson $logins -}}
{{- end -}}

{{- define "beehive.env.secret" -}}
beehive-env-{{ include "beehive.revision" (include "beehive.env.logins" .) }}
{{- end -}}

{{- /* The user's variables. Every viewer can read a Deployment, so the logins among them come from a Secret. */ -}}
{{- define "beehive.env" -}}
{{- $logins := include "beehive.env.logins" . | fromJson -}}
{{- $variables := list -}}
{{- range concat (.Values.env | default list) (.Values.extraEnv | default list) -}}
{{- if and (hasKey $logins .name) (eq (get $logins .name) (toString .value)) -}}
{{- $source := dict "secretKeyRef" (dict "name" (include "beehive.env.secret" $) "key" .name) -}}
{{- $variables = append $variables (dict "name" .name "valueFrom" $source) -}}
{{- else -}}
{{- $variables = append $variables . -}}
{{- end -}}
{{- end -}}
{{- with $variables }}{{ toYaml . }}{{ end -}}
{{- end -}}
