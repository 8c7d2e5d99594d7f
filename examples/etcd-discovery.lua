-- Replaces gambol99/etcd-discovery: accepts its flags and writes the same environment file.
--
--	etcd-bootstrap run etcd-discovery.lua -- -environment-file /run/etcd.env
--	etcd-bootstrap run etcd-discovery.lua -- -environment-file /run/etcd.env -proxy-mode -scaling-group-name etcd
--
-- docs/guides/migration.md lists the differences and the volumes that a container needs.
local o = assert(flags.parse(args, {
	["environment-file"] = "", ["scaling-group-name"] = "", ["proxy-mode"] = false, gateway = "",
	["etcd-client-port"] = 2379, ["etcd-client-schema"] = { "https", "http" },
	["etcd-peer-port"] = 2380, ["etcd-peer-scheme"] = { "https", "http" },
	["private-addresses"] = false, ["private-hostnames"] = true,
	v = 0, logtostderr = false, alsologtostderr = false,
	stderrthreshold = "", vmodule = "", log_dir = "", log_backtrace_at = "",
}))
if o.v > 0 then log.warn "-v is ignored; use etcd-bootstrap --log-level debug" end
for _, name in ipairs { "stderrthreshold", "vmodule", "log_dir", "log_backtrace_at" } do
	if o[name] ~= "" then log.warn(("-%s is ignored; all logs go to stderr"):format(name)) end
end
assert(o.environment_file ~= "", "-environment-file is required")
assert(not o.proxy_mode or o.scaling_group_name ~= "", "-proxy-mode needs -scaling-group-name")
assert(o.private_addresses ~= o.private_hostnames, "-private-addresses needs -private-hostnames=false")

local function file(config)
	local env = config.env
	if env.ETCD_GATEWAY_ENDPOINTS then
		return ('\nETCD_NAME=%s\nETCD_GATEWAY_ENDPOINTS="%s"\n'):format(env.ETCD_NAME, env.ETCD_GATEWAY_ENDPOINTS)
	end
	return ('\nETCD_INITIAL_CLUSTER_STATE=%s\nETCD_NAME=%s\nETCD_INITIAL_CLUSTER="%s"\nETCD_PROXY="%s"\n'):format(
		env.ETCD_INITIAL_CLUSTER_STATE, env.ETCD_NAME, env.ETCD_INITIAL_CLUSTER, env.ETCD_PROXY or "off")
		.. template.founding(config)
end

return {
	discover = o.scaling_group_name ~= "" and aws.asg { name = o.scaling_group_name } or aws.asg(),
	decide   = o.proxy_mode and standby { gateway = o.gateway ~= "" and o.gateway or nil } or steady {},
	output   = { [o.environment_file] = { template = file, mode = "0444" } },
	etcd     = inherited.etcd {
		address = o.private_hostnames and "hostname" or "private_v4", name = function(i) return i.id end,
		scheme = o.etcd_client_schema, client_port = o.etcd_client_port,
		peer_scheme = o.etcd_peer_scheme, peer_port = o.etcd_peer_port,
	},
}
