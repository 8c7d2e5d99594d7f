-- Never removes another node's member. An operator removes dead members with `etcd-bootstrap evict --member NAME`.
return {
	discover = aws.asg(),
	decide   = cautious {},
	output   = { ["/run/etcd/etcd.env"] = "env" },
	exec     = { "etcd" },
}
