{{- /* What the Pods of the cloud side, the hubs and NATS have in common. It takes `root` and `selector`. */ -}}
{{- define "beehive.unprivileged" -}}
{{- $values := .root.Values -}}
enableServiceLinks: false # a Service's variables must not be mistaken for BEEHIVE_… settings
{{- with $values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
securityContext:
{{- with $values.securityContext }}
  {{- toYaml . | nindent 2 }}
{{- else }}
  runAsNonRoot: true
  {{- if not ($.root.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
  seccompProfile: { type: RuntimeDefault }
{{- end }}
{{- $spread := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" }}
topologySpreadConstraints:
{{- range $values.topologySpreadConstraints | default (list $spread) }}
  - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (dict "matchLabels" (fromYaml $.selector))) | toYaml | nindent 4 | trim }}
{{- end }}
{{- $copied := dict
  "nodeSelector" $values.nodeSelector
  "affinity" (include "beehive.affinity" .root | fromYaml)
  "tolerations" $values.tolerations
  "hostAliases" $values.hostAliases
  "dnsPolicy" $values.podDnsPolicy
  "dnsConfig" $values.podDnsConfig
}}
{{- range $field, $value := $copied }}
{{- with $value }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "beehive.containerSecurityContext" -}}
{{- with .Values.containerSecurityContext -}}
{{ toYaml . }}
{{- else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end -}}
{{- end -}}

{{- define "beehive.webhookPort" -}}
{{ .Values.webhook.securePort | default 9443 }}
{{- end -}}
