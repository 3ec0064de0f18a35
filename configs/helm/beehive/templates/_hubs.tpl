{{- /* "true" if hubs are a Deployment of their own. The values of an older release may lack the key. */ -}}
{{- define "beehive.separate" -}}
{{- if gt (int (.Values.hub.replicas | default 0)) 0 }}true{{ end -}}
{{- end -}}

{{- /* The hubs' `replicas`, or nothing if the field is left to the autoscaler. A field that leaves the manifest is reset
  to 1, so a release that has set it repeats the present number. Older charts set it unless there was an autoscaler. */ -}}
{{- define "beehive.hub.replicas" -}}
{{- if not .Values.hub.autoscaling.enabled -}}
{{- .Values.hub.replicas -}}
{{- else -}}
{{- with lookup "apps/v1" "Deployment" .Release.Namespace "beehive-hub" -}}
{{- $autoscaler := lookup "autoscaling/v2" "HorizontalPodAutoscaler" $.Release.Namespace "beehive-hub" -}}
{{- if or (not $autoscaler) (dig "annotations" "beehive/sets-replicas" "" .metadata) }}{{ .spec.replicas }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "beehive.ownNats" -}}
{{- if and (include "beehive.separate" .) (not .Values.nats.servers) }}true{{ end -}}
{{- end -}}

{{- /* The Pods of hubs and NATS carry no version, so that an upgrade restarts them only if they have changed. */ -}}
{{- define "beehive.hub.selector" -}}
app.kubernetes.io/name: beehive
app.kubernetes.io/component: hub
{{- end -}}

{{- define "beehive.nats.selector" -}}
app.kubernetes.io/name: beehive
app.kubernetes.io/component: nats
{{- end -}}

{{- define "beehive.hub.labels" -}}
{{ include "beehive.labels" . | replace "component: cloud" "component: hub" }}
{{- end -}}

{{- define "beehive.nats.labels" -}}
{{ include "beehive.labels" . | replace "component: cloud" "component: nats" }}
{{- end -}}

{{- define "beehive.nats.members" -}}
{{- range $n := until 3 }}beehive-nats-{{ $n }}.beehive-nats.{{ $.Release.Namespace }}.svc {{ end -}}
{{- end -}}

{{- /* The section `bridge`. Controllers and hubs mount different Secrets at the same path. */ -}}
{{- define "beehive.bridge" -}}
servers:
{{- range .Values.nats.servers }}
  - {{ . | quote }}
{{- else }}
{{- range include "beehive.nats.members" . | trim | splitList " " }}
  - {{ . }}:4222
{{- end }}
{{- end }}
caFile: /var/run/beehive/nats/ca.crt
certFile: /var/run/beehive/nats/tls.crt
keyFile: /var/run/beehive/nats/tls.key
{{- end -}}

{{- /* hub.yaml has only the sections that a hub reads, so that a change for the controller restarts no hub. */ -}}
{{- define "beehive.hub.config" -}}
{{- toYaml (pick (include "beehive.config" . | fromYaml) "runtime" "cloudhub" "bridge") -}}
{{- end -}}

{{- define "beehive.mirror.mounts" -}}
{{- if .Values.mirror.enabled }}
- { name: mirror-cache, mountPath: /var/cache/beehive }
{{- if .Values.mirror.pullSecret }}
- { name: mirror-pull-secret, mountPath: /var/run/beehive/pull-secret, readOnly: true }
{{- end }}
{{- if .Values.mirror.layoutVolume }}
- { name: mirror-layout, mountPath: /var/run/beehive/layout, readOnly: true }
{{- end }}
{{- end }}
{{- end -}}

{{- define "beehive.mirror.volumes" -}}
{{- if .Values.mirror.enabled }}
- name: mirror-cache
  {{- .Values.mirror.cacheVolume | default (dict "emptyDir" dict) | toYaml | nindent 2 }}
{{- with .Values.mirror.pullSecret }}
- { name: mirror-pull-secret, secret: { secretName: {{ . | quote }} } }
{{- end }}
{{- with .Values.mirror.layoutVolume }}
- name: mirror-layout
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}
