-- Writes a static pod manifest for etcd on three Kubernetes control plane nodes, with mutual TLS. Put the CA into
-- `pki`, and run `kubeadm init phase certs etcd-server` and `etcd-peer` on each. Run this before the kubelet starts:
--
--	# /etc/systemd/system/kubelet.service.d/etcd.conf
--	[Service]
--	ExecStartPre=/usr/local/bin/etcd-bootstrap run /etc/etcd-bootstrap.lua
--	TimeoutStartSec=0
local pki = "/etc/kubernetes/pki/etcd/"

return {
	discover = static { "10.0.0.11", "10.0.0.12", "10.0.0.13" },
	output = { ["/etc/kubernetes/manifests/etcd.yaml"] = { template = "static-pod", mode = "0600" } },
	etcd = {
		image = "registry.example.com/etcd:v3.6.5", version = "3.6.5", -- must match
		scheme = "https", peer_scheme = "https",
		tls = {
			ca = pki .. "ca.crt", cert = pki .. "server.crt", key = pki .. "server.key", client_auth = true,
			peer_ca = pki .. "ca.crt", peer_cert = pki .. "peer.crt", peer_key = pki .. "peer.key", peer_client_auth = true,
		},
		extra = { -- as kubeadm sets them
			ETCD_SNAPSHOT_COUNT = "10000", ETCD_LISTEN_METRICS_URLS = "http://127.0.0.1:2381",
			ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL = "5s", ETCD_FEATURE_GATES = "InitialCorruptCheck=true",
		},
	},
}
