{{- if and .Values.metrics.podMonitor.enabled .Values.metrics.prometheusRule.enabled }}
{{- /* files/alerts.yaml is a copy of examples/alerts.yaml. Each metric in it is limited to this release's job. */}}
{{- $group := first (.Files.Get "files/alerts.yaml" | fromYaml).groups }}
{{- $job := printf "job=%q" (include "etcd-bootstrap.id" .) }}
{{- $disabled := .Values.metrics.prometheusRule.disabledAlerts | default list }}
{{- $unknown := $disabled }}
{{- $rules := list }}
{{- range $group.rules }}
  {{- $unknown = without $unknown .alert }}
  {{- $expr := regexReplaceAll `\betcd_bootstrap_\w+` .expr (printf "${0}{%s}" $job) | replace "}{" "," }}
  {{- if not (has .alert $disabled) }}{{ $rules = append $rules (set . "expr" $expr) }}{{ end }}
{{- end }}
{{- with $unknown }}
  {{- fail (printf "metrics.prometheusRule.disabledAlerts: there is no alert %s; see files/alerts.yaml" (first .)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "etcd-bootstrap.metadata" (dict "root" . "labels" .Values.metrics.prometheusRule.labels) }}
spec:
  groups:
    - name: {{ $group.name }}
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}
