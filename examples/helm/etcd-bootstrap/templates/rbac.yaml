{{- /*
An account and its binding outlive a rename, so that the old pods can still learn of a scale-down. After an uninstall, a
pod that has only lost its role stops much sooner than one whose token is rejected.
*/}}
{{- $keep := dict "helm.sh/resource-policy" "keep" }}
{{- $account := include "etcd-bootstrap.serviceAccountName" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "etcd-bootstrap.labels" . | nindent 4 }}
  annotations:
    {{- include "etcd-bootstrap.strings" (merge (dict) (.Values.serviceAccount.annotations | default dict) $keep) | nindent 4 }}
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
{{ include "etcd-bootstrap.metadata" (dict "root" . "suffix" (printf "-%.8s" (sha256sum $account)) "annotations" $keep) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "etcd-bootstrap.fullname" . | quote }}
subjects:
  - kind: ServiceAccount
    name: {{ quote $account }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
