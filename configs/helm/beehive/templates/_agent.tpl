{{- define "beehive.agent.selector" -}}
app.kubernetes.io/name: beehive
app.kubernetes.io/component: agent
{{- end -}}

{{- define "beehive.agent.labels" -}}
{{ include "beehive.labels" . | replace "component: cloud" "component: agent" }}
{{- end -}}

{{- define "beehive.agent.image" -}}
{{- with .Values.agent.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default (printf "v%s" $.Chart.AppVersion) }}{{ end }}
{{- end -}}
{{- end -}}

{{- /* The image's repository with its registry, as allow-lists name it. */ -}}
{{- define "beehive.agent.repository" -}}
{{- $name := .Values.agent.image.repository -}}
{{- if not (contains "/" $name) }}docker.io/library/{{ else if not (regexMatch "^(localhost|[^/]*[.:][^/]*)/" $name) }}docker.io/{{ end }}{{ $name }}
{{- end -}}

{{- /* The hosts' settings: the hub's addresses and the agent's own repository, overridden by .Values.agent.config. */ -}}
{{- define "beehive.agent.config" -}}
{{- $service := .Values.hub.service -}}
{{- $nodePort := eq $service.type "NodePort" -}}
{{- $websocket := int (ternary $service.websocketNodePort $service.websocketPort $nodePort) -}}
{{- $https := int (ternary $service.httpsNodePort $service.httpsPort $nodePort) -}}
{{- $edgehub := dict -}}
{{- range $name := .Values.hub.advertise -}}
{{- $host := contains ":" $name | ternary (printf "[%s]" $name) $name -}}
{{- if and $websocket $https -}}
{{- $_ := set $edgehub "servers" (append ($edgehub.servers | default list) (printf "%s:%d" $host $websocket)) -}}
{{- $_ = set $edgehub "cloud" ($edgehub.cloud | default (printf "https://%s:%d" $host $https)) -}}
{{- end -}}
{{- end -}}
{{- $known := dict
  "runtime" (dict "admin" (dict "port" 10360))
  "edgehub" $edgehub
  "upgrader" (dict "targets" (dict "beehive" (dict "allow" (list (include "beehive.agent.repository" .)))))
-}}
{{- $config := mergeOverwrite $known (deepCopy (.Values.agent.config | default dict)) -}}
{{- if not (and $config.edgehub.servers $config.edgehub.cloud) -}}
{{- fail "agent.enabled needs the hub's address: set hub.advertise and, for a NodePort, hub.service.websocketNodePort and hub.service.httpsNodePort" -}}
{{- end -}}
{{- toJson $config -}}
{{- end -}}

{{- /* `DesiredState` in cmd/beehive_cli/installer/pod/request.py. It may hold logins, so it travels in a Secret. */ -}}
{{- define "beehive.agent.request" -}}
{"config":{{ include "beehive.agent.config" . }},"files":{{ toJson (.Values.agent.files | default dict) }}}
{{- end -}}

{{- /* Each edit makes a new Secret, so that a host gets it only with its next Pod. */ -}}
{{- define "beehive.agent.secret" -}}
beehive-agent-{{ include "beehive.revision" (include "beehive.agent.request" .) }}
{{- end -}}

{{- /* What every viewer may know of the request. `beehive doctor` and `beehive status` read it. */ -}}
{{- define "beehive.agent.summary" -}}
{{- if .Values.agent.uninstall -}}
{"uninstall":true}
{{- else -}}
{{- $config := include "beehive.agent.config" . | fromJson -}}
{{- $allow := dig "upgrader" "targets" "beehive" "allow" list $config -}}
{{- $upgrader := dict "targets" (dict "beehive" (dict "allow" $allow)) -}}
{{- dict "config" (dict "edgehub" (pick $config.edgehub "cloud" "servers") "upgrader" $upgrader) | toJson -}}
{{- end -}}
{{- end -}}
