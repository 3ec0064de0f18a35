{{- $root := . -}}
{{- $defaults := "[beehive-admission, beehive-ca, beehive-hub, beehive-revoked, beehive-tokens]" -}}
{{- range splitList "\n---\n" (.Files.Get "files/rbac.yaml") }}
{{- if not (contains "kind: Namespace\n" .) }}
---
{{ include "beehive.shipped" (dict "text" . "root" $root) | replace $defaults (include "beehive.secrets" $root) }}
{{- end }}
{{- end }}
