-- Makes etcd.internal resolve to the healthy members, through /etc/hosts on each node.
return {
	discover = static { "10.0.0.11", "10.0.0.12", "10.0.0.13" },
	register = { hosts { path = args.hosts or "/etc/hosts", name = "etcd.internal" } },
	finish   = true, -- the unit runs `etcd-bootstrap finish` after etcd's start
	output   = { ["/run/etcd.env"] = "env" },
	exec     = { "etcd" },
}
