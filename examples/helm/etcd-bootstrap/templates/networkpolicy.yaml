{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
spec:
  podSelector:
    matchLabels:
      {{- include "etcd-bootstrap.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "etcd-bootstrap.selectorLabels" . | nindent 14 }}
      ports:
        - { protocol: TCP, port: 2380 }
    # A policy can only allow, so this lists every other port. Ours are named singly, for plugins without port ranges.
    - ports:
        - { protocol: TCP, port: 2379 }
        - { protocol: TCP, port: 2381 }
        - { protocol: TCP, port: 2382 }
        - { protocol: TCP, port: 1, endPort: 2378 }
        - { protocol: TCP, port: 2383, endPort: 65535 }
        - { protocol: UDP }
        - { protocol: SCTP }
{{- end }}
