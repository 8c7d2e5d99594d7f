{{- if and (eq (include "etcd-bootstrap.store" .) "volume") (not .Values.backup.persistence.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "etcd-bootstrap.metadata" (dict "root" . "suffix" "-backups" "annotations" (dict "helm.sh/resource-policy" "keep")) }}
spec:
  {{- include "etcd-bootstrap.claim" .Values.backup.persistence | nindent 2 }}
{{- end }}
