{{- include "etcd-bootstrap.validate" . }}
{{- $fullname := include "etcd-bootstrap.fullname" . }}
{{- $selector := include "etcd-bootstrap.selectorLabels" . | fromYaml }}
{{- $files := include "etcd-bootstrap.files" . }}
{{- $store := include "etcd-bootstrap.store" . }}
{{- $storeSecret := and $store .Values.backup.existingSecret }}
{{- $limits := dict "resources" (.Values.resources | default dict) "securityContext" (.Values.securityContext | default dict) | toYaml }}

{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
{{- $presets := dict
  "soft" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)))
  "hard" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
{{- if not (hasKey $affinity "podAntiAffinity") }}
  {{- $_ := set $affinity "podAntiAffinity" (get $presets .Values.podAntiAffinityPreset) }}
{{- end }}

{{- /* Before 1.34, a parallel StatefulSet ignores minReadySeconds, so the pod must be unready for that long instead. */}}
{{- $probe := deepCopy .Values.readinessProbe }}
{{- if semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version }}
  {{- $_ := set $probe "initialDelaySeconds" (max $probe.initialDelaySeconds .Values.minReadySeconds) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "etcd-bootstrap.metadata" (dict "root" .) }}
spec:
  serviceName: {{ include "etcd-bootstrap.headless" . | quote }}
  replicas: {{ int .Values.replicaCount }}
  podManagementPolicy: Parallel # all pods must start before any is ready
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "etcd-bootstrap.strings" (merge (dict) $selector (.Values.podLabels | default dict)) | nindent 8 }}
      annotations:
        {{- $annotations := dict "checksum/policy" (sha256sum $files) "kubectl.kubernetes.io/default-container" "etcd" }}
        {{- include "etcd-bootstrap.strings" (merge $annotations (.Values.podAnnotations | default dict)) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "etcd-bootstrap.serviceAccountName" . | quote }}
      automountServiceAccountToken: true
      enableServiceLinks: false # a Service whose name begins with etcd would add ETCD_* variables
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- toYaml $affinity | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "tolerations" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{ $key }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "etcd-bootstrap.strings" . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.podSecurityContext }}
      securityContext:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      initContainers:
        # A pod that was deleted by force may still use the volume. Restarts would back off for minutes after it has ended.
        - name: wait
          image: {{ include "etcd-bootstrap.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              lock=/data/etcd.state/supervisor.lock
              if [ ! -e $lock ] || flock --shared --nonblock $lock true; then exit; fi
              echo "waiting for the container of an earlier pod of this name to end"
              flock --shared --timeout {{ int .Values.terminationGracePeriodSeconds }} $lock true || true
          {{- $limits | nindent 10 }}
          volumeMounts:
            - name: data
              mountPath: /data
      containers:
        - name: etcd
          image: {{ include "etcd-bootstrap.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [supervise, /policy/policy.lua]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: ETCD_BOOTSTRAP_POLICY # for commands run with `kubectl exec`
              value: /policy/policy.lua
            - name: XDG_STATE_HOME # lets a pod find its data if the policy has an error
              value: /data
            {{- if .Values.tls.enabled }}
            - name: ETCDCTL_ENDPOINTS
              value: https://$(POD_NAME).{{ include "etcd-bootstrap.headless" . }}.{{ include "etcd-bootstrap.domain" . }}:2379
            - name: ETCDCTL_CACERT
              value: /secrets/tls/ca.crt
            - name: ETCDCTL_CERT
              value: /secrets/tls/tls.crt
            - name: ETCDCTL_KEY
              value: /secrets/tls/tls.key
            {{- end }}
            {{- if and $storeSecret (eq $store "gcs") }}
            - name: GOOGLE_APPLICATION_CREDENTIALS
              value: /secrets/backup/credentials.json
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if and $storeSecret (ne $store "gcs") }}
          envFrom:
            - secretRef:
                name: {{ quote $storeSecret }}
          {{- end }}
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: etcd-metrics
              containerPort: 2381
            - name: metrics # the supervisor's, with its status page
              containerPort: 2382
          lifecycle:
            preStop: # ends at once, unless replicaCount has made this pod surplus
              exec:
                command: [etcd-bootstrap, leave, --if-surplus, --override, paused, --timeout, {{ sub .Values.terminationGracePeriodSeconds 120 }}s]
          {{- if .Values.auth.enabled }}
          startupProbe:
            exec:
              command: [/usr/local/sbin/enable-auth]
            periodSeconds: 5
            timeoutSeconds: 60
            failureThreshold: 1000000 # a restart would not help, and would interrupt a restore
          {{- end }}
          readinessProbe:
            httpGet:
              path: /readyz
              port: 2382
            {{- toYaml $probe | nindent 12 }}
          {{- $limits | nindent 10 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: policy
              mountPath: /policy
            - name: tmp
              mountPath: /tmp
            {{- if .Values.tls.enabled }}
            - name: tls
              mountPath: /secrets/tls
            {{- end }}
            {{- if .Values.auth.enabled }}
            - name: auth
              mountPath: /secrets/auth
            - name: auth-scripts
              mountPath: /usr/local/sbin # first in PATH
            {{- end }}
            {{- if eq $store "volume" }}
            - name: backups
              mountPath: /backups
            {{- else if and $storeSecret (eq $store "gcs") }}
            - name: backup-credentials
              mountPath: /secrets/backup
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: policy
          configMap:
            name: {{ quote $fullname }}
            {{- $paths := fromJson $files | keys | sortAlpha }}
            {{- if contains "/" (join "" $paths) }}
            items:
              {{- range $paths }}
              - key: {{ include "etcd-bootstrap.key" . | quote }}
                path: {{ quote . }}
              {{- end }}
            {{- end }}
        - name: tmp
          emptyDir: {}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tls.existingSecret }}
            defaultMode: 0440
            items: # a missing key then stops the pod, and an event names it
              {{- range list "ca.crt" "tls.crt" "tls.key" }}
              - key: {{ . }}
                path: {{ . }}
              {{- end }}
        {{- end }}
        {{- if .Values.auth.enabled }}
        - name: auth
          secret:
            secretName: {{ quote .Values.auth.existingSecret }}
            defaultMode: 0440
            items:
              - key: {{ quote .Values.auth.existingSecretPasswordKey }}
                path: password
        - name: auth-scripts
          configMap:
            name: {{ printf "%s-auth" $fullname | quote }}
            defaultMode: 0555
        {{- end }}
        {{- if eq $store "volume" }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ include "etcd-bootstrap.backupClaim" . | quote }}
        {{- else if and $storeSecret (eq $store "gcs") }}
        - name: backup-credentials
          secret:
            secretName: {{ quote $storeSecret }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        {{- include "etcd-bootstrap.claim" .Values.persistence | nindent 8 }}
