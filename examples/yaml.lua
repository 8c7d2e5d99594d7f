-- Configures etcd with a YAML file instead of environment variables.
local file = args.file or "/run/etcd/etcd.yaml"

return {
	discover = aws.asg(),
	output   = { [file] = { template = "yaml", mode = "0640" } },
	exec     = { "etcd", "--config-file", file },
}
