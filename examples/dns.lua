-- Discovers three nodes from SRV records, and publishes the healthy members by dynamic DNS updates.
-- docs/reference/registration.md shows the name server's configuration.
return {
	discover = srv { domain = "machines.example.com", desired = 3 },
	output   = { ["/run/etcd/etcd.env"] = "env" },
	register = {
		rfc2136 { server = "10.0.0.53", zone = "cluster.example.com", name = "etcd", key_file = "/etc/etcd/dns.key" },
	},
	finish   = true,                              -- ExecStartPost=etcd-bootstrap finish THIS-FILE
	exec     = { "etcd" },
}
