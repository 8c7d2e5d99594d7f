# The chart's manual is docs/guides/kubernetes.md. A changed value restarts the pods one at a time, if they use it.

# The number of members. 0 stops the cluster and keeps its members and data.
replicaCount: 3

# etcd may take 120 s to stop. A surplus pod has the rest of this time, at least 120 s, to remove its member.
# That must outlast a partition, and the recovery of etcd's connections, which can take over two minutes.
terminationGracePeriodSeconds: 600

image:
  repository: etcd-bootstrap
  # The default is the chart's appVersion.
  tag: ""
  # If set, as in sha256:..., it replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The members and their volumes are named after these, so do not change them after the first installation.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# Each member's volume. Kubernetes does not allow these to change after the installation.
persistence:
  # Four times etcd's quota, plus 2 GB.
  size: 11Gi
  # Empty selects the default class, and "-" selects volumes without a class.
  storageClass: ""
  accessModes: [ReadWriteOnce]

resources:
  requests:
    cpu: 100m
    memory: 512Mi

etcd:
  # The cluster token, which is not a secret. The default is NAMESPACE/FULLNAME.
  token: ""
  # etcd's settings, as its environment variables. They are stored in a ConfigMap.
  extra:
    # Discards history that is older than this. Set "0" if your application compacts the history itself.
    ETCD_AUTO_COMPACTION_RETENTION: 1h

upgrade:
  # During an upgrade to the next minor version of etcd, the older binary in the image: /opt/etcd.old/etcd.
  from: ""

# Mutual TLS on the client and peer ports.
tls:
  enabled: false
  # A Secret with the keys ca.crt, tls.crt and tls.key, as cert-manager writes it.
  existingSecret: ""

# Creates etcd's user root and enables authentication.
auth:
  enabled: false
  # A Secret with root's password, which must have no spaces.
  existingSecret: ""
  existingSecretPasswordKey: password

backup:
  enabled: false
  every: 1h
  # How many backups to retain: a number, or tiers such as {hourly: 24, daily: 7, weekly: 4}. The default is 48.
  keep:
  # "auto" restores the newest backup once every member has lost its data.
  restore: manual
  # Also archives the WAL: true, or the interval between uploads.
  continuous: false
  # The interval between restore tests, such as 24h.
  testRestore: ""
  # "zstd" compresses each backup.
  compress: ""
  # Commands that filter each backup, such as [age, -R, /keys/recipients]. Mount their keys with extraVolumes.
  encrypt: []
  decrypt: []
  # This release's directory on the volume, or below the object store's prefix. The default is NAMESPACE/FULLNAME.
  directory: ""

  # Backups go to this volume unless you configure an object store. Every pod mounts it, because any may take a backup.
  persistence:
    # If empty, the chart creates a claim, which `helm uninstall` keeps.
    existingClaim: ""
    size: 100Gi
    storageClass: ""
    accessModes: [ReadWriteMany]

  # The object stores; configure at most one. For a compatible server, set `endpoint` to its URL, and `ca` to the
  # path of its CA certificate in the pod.
  s3:
    bucket: ""
    prefix: ""
    region: ""
    kmsKey: ""
    endpoint: ""
    ca: ""
  gcs:
    bucket: ""
    prefix: ""
    endpoint: ""
    ca: ""
  azure:
    account: ""
    container: ""
    prefix: ""
    endpoint: ""
    ca: ""
  # A Secret with the object store's credentials. For s3 and azure, its keys become environment variables, such as
  # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AZURE_STORAGE_KEY. For gcs, its key credentials.json is the
  # service account's key file. Leave it empty if the pods get an identity through serviceAccount.annotations.
  existingSecret: ""

# The text of your own policy. `require "chart"` in it returns the policy that these values describe.
policy: ""
# Files beside the policy, by their relative paths, such as rules.lua or policies/rules/defrag.lua.
scripts: {}

# These need the Prometheus Operator.
metrics:
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  # The alerts, which are installed only together with the PodMonitor.
  prometheusRule:
    enabled: true
    labels: {}
    # The names of alerts to leave out, such as EtcdBackupOld if backup.every is three hours or more.
    disabledAlerts: []

# The Service for clients, which leads to the ready members.
service:
  type: ClusterIP
  port: 2379
  annotations: {}

# Closes the peer port to all but this release's pods, and leaves every other port open.
networkPolicy:
  enabled: true

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# How long a rollout waits after each pod. Keep it above the time for which your cluster's DNS caches an address.
minReadySeconds: 45
readinessProbe:
  # Set this to minReadySeconds to make node drains wait as well. Before Kubernetes 1.34, it is at least that.
  initialDelaySeconds: 0
  periodSeconds: 5
  timeoutSeconds: 3
  failureThreshold: 3

serviceAccount:
  create: true
  # The default is the release's full name.
  name: ""
  annotations: {}
# Lets the service account read the namespace's Services, EndpointSlices, StatefulSets and volume claims.
rbac:
  create: true

# "soft" prefers a separate node for each pod, and "hard" requires one. affinity.podAntiAffinity replaces the preset.
podAntiAffinityPreset: soft
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""

podAnnotations: {}
podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise the kubelet opens the data directory to the group at every mount.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

extraEnv: []
extraVolumes: []
extraVolumeMounts: []
