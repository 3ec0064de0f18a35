{{- if .Values.webhook.enabled }}
{{- $register := (include "beehive.config" . | fromYaml).admission.register }}
{{- range splitList "\n---\n" (.Files.Get "files/webhooks.yaml") }}
{{- $object := include "beehive.shipped" (dict "text" . "root" $) | fromYaml }}
{{- range ($object.spec).ports }}
{{- $_ := set . "targetPort" (include "beehive.webhookPort" $ | int) }}
{{- end }}
{{- range $object.webhooks }}
{{- $_ := set . "timeoutSeconds" ($.Values.webhook.timeoutSeconds | default .timeoutSeconds) }}
{{- $_ := set . "failurePolicy" $.Values.webhook.failurePolicy }}
{{- /* The address must be the one that the cloud side registers, or the two would conflict at the next upgrade. */}}
{{- if ($register).url }}
{{- $_ = set . "clientConfig" (dict "url" (print (trimSuffix "/" $register.url) .clientConfig.service.path)) }}
{{- else if ($register).service }}
{{- $_ = mergeOverwrite .clientConfig.service (dict "name" $register.service "namespace" $register.namespace "port" $register.servicePort) }}
{{- end }}
{{- end }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
