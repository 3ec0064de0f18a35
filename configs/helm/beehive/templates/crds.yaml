{{- /* Helm does not render crds/, in which the conversion webhook is in the namespace kubeedge. The cloud side corrects
  that. A tool that only renders the chart, and so finds nothing with `lookup`, would undo the correction at each sync, so
  it gets those CRDs again, and the later copy applies. No CRD is ever part of a Helm release, which could remove it. */ -}}
{{- $wanted := toString (.Values.crds).enabled }}
{{- if and .Release.IsInstall (ne $wanted "false") (not (lookup "v1" "Namespace" "" "kube-system")) }}
{{- range $path, $_ := .Files.Glob "crds/*.yaml" }}
{{- $moved := include "beehive.shipped" (dict "text" ($.Files.Get $path) "root" $) }}
{{- if or (eq $wanted "true") (ne $moved ($.Files.Get $path)) }}
---
{{ $moved }}
{{- end }}
{{- end }}
{{- end }}
