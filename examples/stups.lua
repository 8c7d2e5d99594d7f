-- Replaces zalando/stups-etcd-cluster: supervises etcd with the same environment variables, DNS names and ports.
--
--	HOSTED_ZONE=example.com etcd-bootstrap supervise stups.lua
--	HOSTED_ZONE=example.com ACTIVE_REGIONS=eu-west-1,eu-central-1 etcd-bootstrap supervise stups.lua
--	docker run --network host --stop-timeout 120 -e HOSTED_ZONE=example.com -v /var/lib/etcd:/home/etcd \
--		etcd-bootstrap supervise /usr/local/share/doc/etcd-bootstrap/examples/stups.lua
--
-- The members are the instances of this CloudFormation stack's Auto Scaling groups, in every active region.
-- docs/guides/migration.md lists the DNS records and the differences.
local env = assert(flags.environment { HOSTED_ZONE = "", ACTIVE_REGIONS = "", ETCDVERSION_PREV = "" })
local STACK = "aws:cloudformation:stack-name"

-- A single region is always this instance's, and needs no public addresses.
local regions = {}
for name in env.ACTIVE_REGIONS:gmatch "[^,%s]+" do regions[#regions + 1] = name end
if not regions[2] then regions = nil end

local etcd = inherited.etcd {
	data_dir = "/home/etcd/data", address = regions and "hostname" or "private_v4", listen = "any",
	token = function(instance) return instance.tags[STACK] end,
	extra = { ETCD_LISTEN_METRICS_URLS = os.getenv "ETCD_LISTEN_METRICS_URLS" or "http://0.0.0.0:2381" },
}
for _, dir in ipairs { etcd.data_dir, etcd.data_dir:match "^(.+)/" } do
	if (fs.read "/proc/mounts" or ""):find((" %s tmpfs "):format(dir), 1, true) then
		log.warn(dir .. " is a tmpfs, so etcd's data is lost when this node stops; mount a disk there")
	end
end

-- Open each region's security groups to the nodes of the other regions.
local machines, ingress = aws.stack { regions = regions, public = regions ~= nil }, nil
local function let_in(stack, whom)
	ingress = ingress or aws.ingress { tags = { [STACK] = stack }, regions = regions }
	return ingress(whom)
end

local function discover(ask)
	local list, why, code = machines(ask)
	if not list then return nil, why, code end
	for _, one in ipairs(regions and ask.acts and list.instances or {}) do
		if one.id == list.self then
			local done, problem, kind = let_in(one.tags[STACK], list)
			if not done then return nil, problem, kind end
		end
	end
	return list, why, code
end

-- Records below the stack's version, which is the last part of its name.
local function records(prefix, srv)
	return function(want)
		for _, one in ipairs(regions and want.members or {}) do one.address = one.addresses.public_v4 or one.address end
		local name = ("%s%s.%s"):format(prefix, want.name:match "[^-]+$", env.HOSTED_ZONE)
		return route53 { zone = env.HOSTED_ZONE, name = name, srv = srv, adopt = args.adopt == "true" } (want)
	end
end

local upgrade, backup
if env.ETCDVERSION_PREV ~= "" then
	upgrade = { from = "/opt/etcd.old/etcd" }
	backup = { to = directory { path = etcd.data_dir .. ".backups" }, keep = 3 }
end

local register = env.HOSTED_ZONE ~= "" and { records("", { "etcd" }), records "etcd-server." } or {}
if regions then register[#register + 1] = function(want) return let_in(want.name, want) end end

return {
	discover = discover,
	output   = { ["-"] = function() return "" end },
	exec     = { "etcd" },
	register = register[1] and register or nil,
	upgrade  = upgrade,
	backup   = backup,
	etcd     = etcd,
}
