-- Replaces etcd-aws-cluster: prints building5's seven variables, and reads the environment of Monsanto's
-- script (ETCD_CLIENT_SCHEME, ETCD_PEER_SCHEME, ETCD_CLIENT_PORT, ETCD_SERVER_PORT, PROXY_ASG, ASG_BY_TAG).
--
--	etcd-bootstrap run etcd-aws-cluster.lua >/run/etcd.env        # EnvironmentFile=, docker --env-file
--	variables=$(etcd-bootstrap run etcd-aws-cluster.lua) && exec env $variables etcd
--	PROXY_ASG=etcd-group etcd-bootstrap run etcd-aws-cluster.lua -- -o /etc/sysconfig/etcd-peers
--
-- docs/guides/migration.md lists the differences and the volumes that a container needs.
local o = assert(flags.parse(args, { ["o,output"] = "-", ["d,debug"] = false }))
if o.debug then log.warn "--debug is ignored; use etcd-bootstrap --log-level debug" end
if os.getenv "ETCD_CURLOPTS" then log.warn "ETCD_CURLOPTS is ignored; set ETCD_CERT_FILE etc. for TLS" end
local env = assert(flags.environment {
	PROXY_ASG = "", ASG_BY_TAG = "", ETCD_CLIENT_SCHEME = { "http", "https" }, ETCD_PEER_SCHEME = { "http", "https" },
	ETCD_CLIENT_PORT = 2379, ETCD_SERVER_PORT = 2380,
})
local proxy = env.PROXY_ASG ~= ""

-- Returns the name of the only group that has a tag with this value.
local function by_tag(value, deadline)
	local t, why, code = aws.request {
		service = "autoscaling", action = "DescribeAutoScalingGroups", deadline = deadline,
		params = { Filters = { { Name = "tag-value", Values = { value } } } },
		shape = { DescribeAutoScalingGroupsResponse = { DescribeAutoScalingGroupsResult = {
			AutoScalingGroups = { member = { { AutoScalingGroupName = true } } } } } },
	}
	if not t then return nil, why, code end
	local found = t.DescribeAutoScalingGroupsResponse.DescribeAutoScalingGroupsResult.AutoScalingGroups.member
	if #found == 1 then return found[1].AutoScalingGroupName end
	return nil, ("%d Auto Scaling groups have a tag with the value %s; expected one"):format(#found, value), "missing"
end

local find = not proxy and aws.asg() or env.ASG_BY_TAG == "" and aws.asg { name = env.PROXY_ASG } or nil

local function discover(ask)
	if not find then
		local name, why, code = by_tag(env.PROXY_ASG, ask.deadline)
		if not name then return nil, why, code end
		find = aws.asg { name = name }
	end
	return find(ask)
end

return {
	discover = discover,
	decide   = proxy and standby {} or steady {},
	output   = { [o.output] = template.lines {
		"ETCD_INITIAL_CLUSTER_STATE", "ETCD_INITIAL_CLUSTER", "ETCD_NAME", "ETCD_LISTEN_PEER_URLS", "ETCD_LISTEN_CLIENT_URLS",
		"ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_ADVERTISE_CLIENT_URLS", "ETCD_PROXY", "ETCD_GATEWAY_ENDPOINTS",
	} },
	etcd     = inherited.etcd {
		listen = "any", scheme = env.ETCD_CLIENT_SCHEME, peer_scheme = env.ETCD_PEER_SCHEME,
		client_port = env.ETCD_CLIENT_PORT, peer_port = env.ETCD_SERVER_PORT, name = function(i) return i.id end,
	},
}
