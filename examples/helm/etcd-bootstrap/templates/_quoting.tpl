{{/* Writes values as YAML or Lua, so that text stays text. */}}

{{/* A scalar as text. Helm reads numbers as floats, and toString would print a large one with an exponent. */}}
{{- define "etcd-bootstrap.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* A map as YAML in which every value is a string, as labels and annotations must be. */}}
{{- define "etcd-bootstrap.strings" -}}
{{- $lines := list }}
{{- range $key, $value := . }}
{{- $lines = append $lines (printf "%q: %q" $key (include "etcd-bootstrap.text" $value)) }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}

{{/*
A value as a Lua expression. The keys of a map must be Lua names.
Go and Lua have the same escapes, except for \u and \U. Escaped backslashes are set aside while those are rewritten.
*/}}
{{- define "etcd-bootstrap.lua" -}}
{{- if kindIs "string" . }}
  {{- $quoted := printf "%q" . | replace `\\` `\x5c` }}
  {{- regexReplaceAll `\\u([0-9a-f]{4})|\\U([0-9a-f]{8})` $quoted `\u{${1}${2}}` | replace `\x5c` `\\` }}
{{- else if or (kindIs "map" .) (kindIs "slice" .) }}
  {{- $fields := list }}
  {{- range $key, $value := . }}
    {{- $prefix := ternary (printf "%v = " $key) "" (kindIs "string" $key) }}
    {{- $fields = append $fields (print $prefix (include "etcd-bootstrap.lua" $value)) }}
  {{- end }}
  {{- printf "{ %s }" (join ", " $fields) }}
{{- else }}
  {{- toJson . }}
{{- end }}
{{- end }}
