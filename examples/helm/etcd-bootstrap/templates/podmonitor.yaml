{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "etcd-bootstrap.metadata" (dict "root" . "labels" .Values.metrics.podMonitor.labels) }}
spec:
  selector:
    matchLabels:
      {{- include "etcd-bootstrap.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    {{- range $port := list "metrics" "etcd-metrics" }}
    - port: {{ $port }}
      {{- with $.Values.metrics.podMonitor.interval }}
      interval: {{ quote . }}
      {{- end }}
      relabelings:
        # The alerts select and group by this label.
        - action: replace
          targetLabel: job
          replacement: {{ include "etcd-bootstrap.id" $ | quote }}
        # A pod's address changes at every restart.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
    {{- end }}
{{- end }}
