{{- $root := . -}}
{{- $defaults := "[beehive-admission, beehive-ca, beehive-hub, beehive-revoked, beehive-tokens]" -}}
{{- range splitList "\n---\n" (.Files.Get "files/rbac.yaml") }}
{{- if not (contains "kind: Namespace\n" .) }}
---
{{ include "beehive.shipped" (dict "text" . "root" $root) | replace $defaults (include "beehive.secrets" $root) }}
{{- if eq (fromYaml .).kind "ServiceAccount" }}
{{- range $field, $value := $root.Values.serviceAccount }}
{{- with $value }}{{ dict $field . | toYaml | nindent 2 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
