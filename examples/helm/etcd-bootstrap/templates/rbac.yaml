{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "etcd-bootstrap.serviceAccountName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "etcd-bootstrap.labels" . | nindent 4 }}
  annotations:
    {{- /* Kept, because a stopping pod whose token is rejected waits much longer than one that has only lost its role. */}}
    {{- $annotations := merge (dict) (.Values.serviceAccount.annotations | default dict) (dict "helm.sh/resource-policy" "keep") }}
    {{- include "etcd-bootstrap.strings" $annotations | nindent 4 }}
{{- end }}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
rules:
  - apiGroups: [""]
    resources: [services]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "etcd-bootstrap.fullname" . | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ include "etcd-bootstrap.serviceAccountName" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
