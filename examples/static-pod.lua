-- Writes a static pod manifest for etcd on three Kubernetes control plane nodes. Run it before the kubelet starts:
--
--	[Service]                                   # in /etc/systemd/system/kubelet.service.d/etcd.conf
--	ExecStartPre=/usr/local/bin/etcd-bootstrap run /etc/etcd-bootstrap.lua
--	TimeoutStartSec=infinity
return {
	discover = static { "10.0.0.11", "10.0.0.12", "10.0.0.13" },
	output   = { ["/etc/kubernetes/manifests/etcd.yaml"] = "static-pod" },
	etcd     = { image = "registry.example.com/etcd:v3.6.5", version = "3.6.5" },      -- must match
}
