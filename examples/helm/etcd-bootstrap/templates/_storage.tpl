{{/* Volumes and backup stores. */}}

{{/* The spec of a PersistentVolumeClaim, from `persistence` or `backup.persistence`. */}}
{{- define "etcd-bootstrap.claim" -}}
accessModes: {{ toJson .accessModes }}
{{- with .storageClass }}
storageClassName: {{ ternary "" . (eq . "-") | quote }}
{{- end }}
resources:
  requests:
    storage: {{ include "etcd-bootstrap.text" .size | quote }}
{{- end }}

{{/* Where backups go: s3, gcs, azure or volume. Empty if there are no backups. */}}
{{- define "etcd-bootstrap.store" -}}
{{- with .Values.backup }}
{{- if not .enabled }}
{{- else if .s3.bucket }}s3
{{- else if .gcs.bucket }}gcs
{{- else if .azure.container }}azure
{{- else }}volume
{{- end }}
{{- end }}
{{- end }}

{{- define "etcd-bootstrap.backupClaim" -}}
{{ .Values.backup.persistence.existingClaim | default (printf "%s-backups" (include "etcd-bootstrap.fullname" .)) }}
{{- end }}

{{/* The store as a Lua expression. */}}
{{- define "etcd-bootstrap.luaStore" -}}
{{- $store := include "etcd-bootstrap.store" . }}
{{- $directory := .Values.backup.directory | default (include "etcd-bootstrap.id" .) }}
{{- if eq $store "volume" -}}
directory {{ include "etcd-bootstrap.lua" (dict "path" (print "/backups/" $directory)) }}
{{- else }}
  {{- $options := dict }}
  {{- range $key, $value := get .Values.backup $store }}
    {{- if $value }}{{ $_ := set $options (ternary "kms_key" $key (eq $key "kmsKey")) $value }}{{ end }}
  {{- end }}
  {{- $parts := list (get $options "prefix" | trimSuffix "/") $directory | compact }}
  {{- $_ := set $options "prefix" (printf "%s/" (join "/" $parts)) }}
  {{- ternary "azure_blob" $store (eq $store "azure") }} {{ include "etcd-bootstrap.lua" $options }}
{{- end }}
{{- end }}
