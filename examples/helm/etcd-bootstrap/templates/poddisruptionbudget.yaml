{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
spec:
  maxUnavailable: {{ int .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "etcd-bootstrap.selectorLabels" . | nindent 6 }}
{{- end }}
