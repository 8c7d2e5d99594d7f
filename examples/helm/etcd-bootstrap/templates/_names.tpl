{{/* The names, labels and addresses of a release. */}}

{{- define "etcd-bootstrap.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/*
A StatefulSet cannot create pods if its name has more than 52 characters. A shortened name ends in a digest, so that
two long names stay different.
*/}}
{{- define "etcd-bootstrap.fullname" -}}
{{- $name := include "etcd-bootstrap.name" . }}
{{- $full := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) }}
{{- $full = .Values.fullnameOverride | default $full }}
{{- if gt (len $full) 52 }}
{{- $full = printf "%s-%s" (trunc 43 $full | trimSuffix "-") (sha256sum $full | trunc 8) }}
{{- end }}
{{- $full }}
{{- end }}

{{- define "etcd-bootstrap.headless" -}}
{{ include "etcd-bootstrap.fullname" . }}-headless
{{- end }}

{{/* Tells this release from all others in the Kubernetes cluster: in its token, its backups and its metrics. */}}
{{- define "etcd-bootstrap.id" -}}
{{ .Release.Namespace }}/{{ include "etcd-bootstrap.fullname" . }}
{{- end }}

{{/* What follows a Service's name in its host name. */}}
{{- define "etcd-bootstrap.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "etcd-bootstrap.serviceAccountName" -}}
{{ .Values.serviceAccount.name | default (include "etcd-bootstrap.fullname" .) }}
{{- end }}

{{- define "etcd-bootstrap.image" -}}
{{- with .Values.image }}
{{- if .digest }}{{ .repository }}@{{ .digest }}
{{- else }}{{ .repository }}:{{ include "etcd-bootstrap.text" (.tag | default $.Chart.AppVersion) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Selectors cannot change, so these have no version. */}}
{{- define "etcd-bootstrap.selectorLabels" -}}
app.kubernetes.io/name: {{ include "etcd-bootstrap.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "etcd-bootstrap.labels" -}}
{{ include "etcd-bootstrap.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | quote }}
{{- end }}

{{/* An object's metadata. Takes `root`, and optionally a `suffix` for the name, `labels` and `annotations`. */}}
{{- define "etcd-bootstrap.metadata" -}}
{{- $labels := merge (include "etcd-bootstrap.labels" .root | fromYaml) (.labels | default dict) -}}
metadata:
  name: {{ print (include "etcd-bootstrap.fullname" .root) (.suffix | default "") | quote }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels:
    {{- include "etcd-bootstrap.strings" $labels | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- include "etcd-bootstrap.strings" . | nindent 4 }}
  {{- end }}
{{- end }}
