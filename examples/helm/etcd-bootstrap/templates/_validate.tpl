{{/* Refuses combinations of values. values.schema.json checks each value alone, but cannot say what to do. */}}
{{- define "etcd-bootstrap.validate" -}}
{{- $fullname := include "etcd-bootstrap.fullname" . }}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $fullname) }}
  {{- fail (printf "%q cannot name a Service, which must begin with a letter and have no dot; set fullnameOverride" $fullname) }}
{{- end }}

{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
  {{- fail "tls.enabled needs tls.existingSecret, the name of a Secret with ca.crt, tls.crt and tls.key" }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
  {{- fail "auth.enabled needs auth.existingSecret, the name of a Secret with the password of etcd's user root" }}
{{- end }}
{{- if not (or .Values.serviceAccount.create .Values.serviceAccount.name) }}
  {{- fail "serviceAccount.create=false needs serviceAccount.name, the account with which the pods find each other" }}
{{- end }}
{{- if and .Values.upgrade.from (not .Values.backup.enabled) (not .Values.policy) }}
  {{- fail "upgrade.from needs backup.enabled, because each member takes a backup before it is upgraded" }}
{{- end }}

{{- range $label, $_ := include "etcd-bootstrap.selectorLabels" . | fromYaml }}
  {{- if hasKey ($.Values.podLabels | default dict) $label }}
    {{- fail (printf "podLabels cannot set %s, by which the release selects its pods" $label) }}
  {{- end }}
{{- end }}
{{- range $path, $_ := .Values.scripts }}
  {{- if has $path (list "policy.lua" "chart.lua") }}
    {{- fail (printf "scripts cannot have %s, which the chart writes; put your own policy in the value policy" $path) }}
  {{- end }}
{{- end }}
{{- $managed := "^ETCD_(NAME|DATA_DIR|FORCE_NEW_CLUSTER|PROXY|CONFIG_FILE|(INITIAL_CLUSTER|DISCOVERY).*|.*_URLS)$" }}
{{- range $name, $_ := .Values.etcd.extra }}
  {{- if regexMatch $managed $name }}
    {{- fail (printf "etcd.extra cannot set %s, because the chart manages the members' names, addresses and data; remove it" $name) }}
  {{- end }}
{{- end }}

{{- if .Values.backup.enabled }}{{ include "etcd-bootstrap.validateBackup" . }}{{ end }}
{{- end }}

{{- define "etcd-bootstrap.validateBackup" -}}
{{- $backup := .Values.backup }}
{{- $stores := list }}
{{- range $store, $required := dict "s3" "bucket" "gcs" "bucket" "azure" "container" }}
  {{- $options := get $backup $store }}
  {{- if get $options $required }}
    {{- $stores = append $stores (print "backup." $store) }}
  {{- else if values $options | compact }}
    {{- fail (printf "backup.%s needs backup.%s.%s" $store $store $required) }}
  {{- end }}
{{- end }}
{{- if $backup.persistence.existingClaim }}{{ $stores = append $stores "backup.persistence.existingClaim" }}{{ end }}
{{- if gt (len $stores) 1 }}
  {{- fail (printf "backups go to one store, but %s are set; remove all but one" (join " and " $stores)) }}
{{- end }}

{{- if eq (include "etcd-bootstrap.store" .) "volume" }}
  {{- if $backup.existingSecret }}
    {{- fail "backup.existingSecret is for an object store; set backup.s3.bucket, backup.gcs.bucket or backup.azure.container" }}
  {{- end }}
  {{- $shared := or $backup.persistence.existingClaim (has "ReadWriteMany" $backup.persistence.accessModes) }}
  {{- if and (not $shared) (gt (int .Values.replicaCount) 1) }}
    {{- fail "backup.persistence.accessModes needs ReadWriteMany, because every pod mounts the volume; or use an object store" }}
  {{- end }}
{{- end }}

{{- if and $backup.encrypt (not $backup.decrypt) (or $backup.testRestore (eq $backup.restore "auto")) }}
  {{- fail "backup.testRestore and backup.restore=auto read encrypted backups, so they need backup.decrypt" }}
{{- end }}
{{- end }}
