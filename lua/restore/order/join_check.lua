-- Finds out on a supervised node, before it stops for an order, whether it could join the successor.
-- SPDX-License-Identifier: MIT
local actions = require "reconcile.apply.actions"
local certificates = require "etcd.certificates"
local claims = require "etcd.storage.claims"
local clusters = require "facts.clusters"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local log = require "core.log"
local minor = require "etcd.version".minor
local observe = require "reconcile.observe.observe"
local runs = require "reconcile.runs"
local states = require "etcd.storage.state"
local task = require "core.task"

local join_check = {}

local TIMEOUT = 10 -- seconds for discovery and probes
local SERVES_CLIENTS = { quorum = true, learner = true, ["no-quorum"] = true }
local WAL_SEGMENTS = 2 * 64000000 -- bytes that a new member preallocates

---Returns why a node's disks could not take a new member beside the old one.
---@param place table
---@param bytes integer?  of its database
---@return string?
function join_check.disk(place, bytes)
	for _, path in pairs { place.path .. "/member", place.wal_dir } do
		if claims.is_mount_point(path) then return path .. " is a mount point, so it cannot be moved aside" end
	end
	return (select(2, installer.rehearse(place, bytes or 0, WAL_SEGMENTS)))
end

---Returns why a node that has stopped for an order must not join yet. Members join one at a time, so a learner that
---cannot store the successor's database would keep the other nodes out.
---@param place table
---@param f Facts  with an order
---@return string?
function join_check.room(place, f)
	local bytes = 0
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == f.order.successor then bytes = math.max(bytes, probe.db_size or 0) end
	end
	local message = join_check.disk(place, bytes)
	return message and ("cannot join the new cluster: %s; fix that first"):format(message)
end

local function state_directory(run)
	return (select(2, fs.rehearse(run.policy.state_dir .. "/journal.json", "{}\n", { mode = "0600" })))
end

local function certificate(run, f)
	for _, finding in ipairs(certificates.check(run.policy.etcd, f.now)) do
		if finding.level == "error" then return finding.text end
	end
end

local function installed_version(run, f)
	local installed, wanted = minor(f.me.etcd_version), minor(f.cluster and f.cluster.version)
	local settled = wanted and wanted > 0 and not run.overrides.version -- a young cluster reports 3.0
	return settled and installed and (installed < wanted or installed > wanted + 1)
		and ("etcd %s is installed, but the cluster runs version 3.%d"):format(f.me.etcd_version, wanted)
end

local function discovery(_, f)
	return not f.desired and (f.inventory_why or "set the policy key size")
end

local function surplus(_, f)
	if not f.desired then return nil end
	local staying = 0
	for _, member in ipairs(f.cluster and f.inventory and clusters.voters(f.cluster) or {}) do
		local instance = member.instance and clusters.instance(f.inventory, member.instance)
		local stays = clusters.answered(member, f.probes, "quorum") and (not instance or clusters.counts_in(instance))
		staying = staying + (stays and 1 or 0)
	end
	return staying > f.desired and ("the cluster has %d voters, but the desired size is %d"):format(staying, f.desired)
end

-- A member needs only the others' peer ports, but a node that joins needs their client ports too.
local function client_ports(_, f)
	if not f.cluster then return clusters.obstacle(f) end
	for _, probe in pairs(f.probes) do
		if probe.cluster_id == f.cluster.id and not SERVES_CLIENTS[probe.verdict] then
			return ("%s responds only on its peer port: %s"):format(probe.name or probe.key, probe.why or probe.verdict)
		end
	end
end

-- A node reports the position in this list, so new entries go at the end.
---@type {[1]: string, [2]: fun(run: Run, f: Facts): string|false|nil}[]
local OBSTACLES = {
	{ "its policy is invalid", function(run) return run.policy.last_good and "it runs on its last good launch" end },
	{ "its data disk has too little free space, or the old data cannot be moved aside",
		function(run) return join_check.disk(run.place, (database.size(run.place.database))) end },
	{ "its state directory is full or not writable", state_directory },
	{ "its TLS certificate is unusable", certificate },
	{ "it cannot discover the cluster's size", discovery },
	{ "it cannot reach or log in to a member's client port", client_ports },
	{ "etcd would not start there as a new member",
		function(run, f) return (select(2, actions.add.rehearse(run, f))) end },
	{ "its installed etcd has an unsuitable version", installed_version },
	{ "its policy or instance list gives too small a size", surplus },
}

---(waits) Returns the number of the first obstacle, or nil if there is none, and logs its details. It observes anew,
---because the supervisor's facts describe the running etcd's launch, and its login may predate the password file.
---@param services Services
---@return integer?
function join_check.obstacle(services)
	local policy, current = services.policy, services.run or {}
	local run <close> = runs.observing(policy, assert(states.open(policy.state_dir, { readonly = true })),
		{ timeout = TIMEOUT, overrides = current.overrides, words = current.words })
	local f = observe.look(run)
	if f.cluster and client_ports(run, f) then -- a busy member may miss one probe
		run.deadline = task.now() + TIMEOUT
		f = observe.look(run)
	end
	run.supervisor = { falls_back = function(...) return services.fallback:can_replace(...) end } --[[@as table]]
	for number, obstacle in ipairs(OBSTACLES) do
		local detail = obstacle[2](run, f)
		if detail then
			log.warn(("this node could not join a restored cluster, because %s: %s"):format(obstacle[1], detail))
			return number
		end
	end
end

---Returns the reason that a node has reported, or nil if the issuing node shows that the cluster is meant to shrink.
---@param number integer
---@param f Facts  of the issuing node, which may see the same member fail
---@return string?
function join_check.describe(number, f)
	local reason, check = table.unpack(OBSTACLES[number] or { "it reports an obstacle" })
	if check == surplus and surplus(nil, f) then return nil end
	return ("%s (%s)"):format(reason, check == client_ports and client_ports(nil, f) or "see its log")
end

return join_check
