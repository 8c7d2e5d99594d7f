# A three-member etcd cluster in etcd's own image.  An init container, built from the Dockerfile, joins or bootstraps
# the cluster and writes etcd's configuration file.  A sidecar does the same whenever etcd stays down, and runs the
# commands of `kubectl exec`.
#
#	kubectl apply -f kubernetes-init.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd
data:
  policy.lua: |
    return {
    	discover = kubernetes.endpoints { service = "etcd" },
    	output   = { ["/config/etcd.yaml"] = "yaml" },
    	etcd     = {
    		data_dir = "/data/etcd", address = "hostname", listen = "any",
    		version  = "3.6.5",            -- of the image below
    	},
    }
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  clusterIP: None
  publishNotReadyAddresses: true     # no pod is ready until etcd has quorum
  selector:
    app: etcd
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel      # all pods must start before any is ready
  minReadySeconds: 45                # longer than DNS caches a replaced pod's old address
  selector:
    matchLabels:
      app: etcd
  template:
    metadata:
      labels:
        app: etcd
      annotations:
        kubectl.kubernetes.io/default-container: sidecar
    spec:
      serviceAccountName: etcd
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: etcd
      initContainers:
        - name: etcd-bootstrap
          image: etcd-bootstrap
          args: ["run", "/policy/policy.lua"]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
            - name: policy
              mountPath: /policy
      containers:
        - name: etcd
          image: etcd:v3.6.5
          # This path resolves only while the WAL directory exists. The kubelet restarts etcd without the init
          # container, and on an empty disk the old member would vote without the writes that it had acknowledged.
          command: ["/usr/local/bin/etcd", "--config-file=/data/etcd/member/wal/../../../../config/etcd.yaml"]
          readinessProbe:
            httpGet:
              path: /health
              port: 2379
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
        - name: sidecar
          image: etcd-bootstrap
          command:
            - sh
            - -c
            - |
              trap 'exit 0' TERM
              while sleep 10; do
                curl --silent --noproxy '*' --max-time 5 --output /dev/null http://127.0.0.1:2380/version
                [ $? = 7 ] || continue # 7 means that nothing listens
                # Without a WAL, etcd must not start until `run` has configured a new member.
                ls /data/etcd/member/wal/*.wal >/dev/null 2>&1 || rm -f /config/etcd.yaml
                etcd-bootstrap run
              done &
              wait
          env:
            - name: ETCD_BOOTSTRAP_POLICY
              value: /policy/policy.lua
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
            - name: policy
              mountPath: /policy
      volumes:
        - name: config
          emptyDir: {}
        - name: policy
          configMap:
            name: etcd
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 8Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: etcd
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd
rules:
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["get"]
  - apiGroups: ["apps"]
    resources: ["statefulsets"]
    verbs: ["list"]
  - apiGroups: ["discovery.k8s.io"]
    resources: ["endpointslices"]
    verbs: ["list"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: etcd
subjects:
  - kind: ServiceAccount
    name: etcd
