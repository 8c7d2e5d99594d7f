apiVersion: v1
kind: ConfigMap
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
data:
  {{- /* A block scalar is easier to read, but cannot hold every text. */}}
  {{- range $path, $text := include "etcd-bootstrap.files" . | fromJson }}
  {{ include "etcd-bootstrap.key" $path | quote }}:
    {{- if regexMatch `^[!-~][\t\n -~]*[!-~]\n$` $text }} |
    {{- trimSuffix "\n" $text | nindent 4 }}
    {{- else }} {{ quote $text }}
    {{- end }}
  {{- end }}
{{- if .Values.auth.enabled }}
---
apiVersion: v1
kind: ConfigMap
{{ include "etcd-bootstrap.metadata" (dict "root" . "suffix" "-auth") }}
data:
  {{- range $name := list "enable-auth" "etcdctl" }}
  {{ $name }}: |
    {{- $.Files.Get (print "files/" $name) | trim | nindent 4 }}
  {{- end }}
{{- end }}
