# Gives each member its host name, and lists the pods for discovery.
apiVersion: v1
kind: Service
{{ include "etcd-bootstrap.metadata" (dict "root" . "suffix" "-headless") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # no pod is ready until etcd has quorum
  selector:
    {{- include "etcd-bootstrap.selectorLabels" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
---
apiVersion: v1
kind: Service
{{ include "etcd-bootstrap.metadata" (dict "root" . "annotations" .Values.service.annotations) }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "etcd-bootstrap.selectorLabels" . | nindent 4 }}
  ports:
    - name: client
      port: {{ int .Values.service.port }}
      targetPort: client
