-- upgrade.lua - etcd's next minor version on all machines, one after the other, while the cluster works.
--
-- With `upgrade` a machine starts the older etcd as long as its cluster has that version.  When all is well, it takes
-- the cluster-wide operation lock and starts the newer one on its data.  What etcd itself does not
-- refuse, and dies of, is looked for before: versions that were left out, and entries in the log that the newer one
-- cannot read.  Of these it reads none that are older than a snapshot, so the older etcd is had to take one first.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backup = require "backup.take"
local datadir = require "etcd.storage.datadir"
local gateway = require "etcd.gateway"
local minor = require "etcd.version".minor
local operations = require "supervisor.operations"
local told = require "etcd.overrides"

local upgrade = {}

local function remember(kept, version)
	kept.store:remember("upgrade", { to = minor(version) })
	kept.store:save()
end

-- What has etcd take a snapshot as soon as it has started.  etcd refuses a setting that is given in both ways.
local function with_snapshot(argv, env)
	local without = {}
	for name, value in pairs(env) do without[name] = value end
	without.ETCD_SNAPSHOT_COUNT = false
	table.insert(argv, "--snapshot-count=1")
	return argv, without
end

-- The words to start etcd with, and its environment: the policy's, or those with the older etcd in front.
---@param kept Kept
---@param argv string[]
---@param env table<string, string>
---@return string[], table<string, string|false>  false: not set
function upgrade.choose(kept, argv, env)
	local set, f = kept.policy.upgrade, kept.facts
	kept.switch = nil
	if not set then return argv, env end
	local new = minor(f.me.etcd_version)
	local done = kept.store:recall "upgrade"
	local all = f.cluster and minor(f.cluster.version) == new or kept.turn.plan.action == "new"
	if all or done and done.to == new then
		remember(kept, f.me.etcd_version)
		return argv, env
	end
	log.info(("upgrade pending: using %s (upgrade.from), the older etcd binary, until it is this node's turn to upgrade")
		:format(set.from))
	argv = table.move(argv, 2, #argv, 2, { set.from })
	if kept.snapshot ~= "wanted" then return argv, env end
	kept.snapshot = "taken"
	return with_snapshot(argv, env)
end

-- What each member's etcd says, by the member's id.
local function answers(f)
	local by_id = {}
	for _, probe in pairs(f.probes) do
		if probe.member_id and probe.verdict == "quorum" then by_id[probe.member_id] = probe end
	end
	return by_id
end

local function of_members(kept, f, new)
	local said, mine, behind = answers(f), f.me.running.member_id, 0
	for _, member in ipairs(f.cluster.members) do
		local probe = said[member.id]
		if member.learner then return ("member %s is still a learner and must be promoted first"):format(member.name) end
		if not probe then
			return ("member %s is unhealthy or unreachable, and all members must be healthy; run etcd-bootstrap diagnose")
				:format(member.name)
		end
		if probe.downgrading then
			return "a cluster downgrade is in progress; let it finish, or abort it with etcdctl downgrade cancel"
		end
		local version = minor(probe.version)
		if not probe.version then return ("member %s has not reported its etcd version"):format(member.name) end
		if version ~= new and version ~= new - 1 then
			return ("member %s runs etcd %s, and a minor version cannot be skipped: every member must run 3.%d or 3.%d")
				:format(member.name, probe.version, new - 1, new)
		end
		if version ~= new and member.id ~= mine then behind = behind + 1 end
	end
	-- A member that won an election after its restart for a snapshot must finish: the others wait for its lock.
	local begun = kept.snapshot == "taken" and operations.current(kept, "upgrade")
	if f.cluster.leader == mine and behind > 0 and not begun then
		return "the leader is upgraded last; this node is the leader, and other members still run the older version"
	end
end

-- (waits) Why this machine's etcd is not to be upgraded now -> message | nil
local function refusal(kept, f)
	local new, place = minor(f.me.etcd_version), kept.run.place
	if not new then return "cannot determine the version of the new etcd binary; set the policy key etcd.version" end
	if not f.cluster or not f.me.running then return "no cluster with quorum is reachable; run etcd-bootstrap diagnose" end
	if f.paused then return "this node is paused; run etcd-bootstrap resume" end
	if f.cluster.alarms[1] then
		return ("alarm %s is active; etcd-bootstrap diagnose shows how to clear it"):format(f.cluster.alarms[1].alarm)
	end
	if not kept.policy.backup then
		return "an upgrade requires a backup, but no backup store is configured; set the policy key backup"
	end
	if not f.cluster.version then return "etcd has not reported the cluster version yet" end
	if minor(f.cluster.version) ~= new - 1 then
		return ("the cluster version is %s, but the new etcd 3.%d (policy key exec) can only upgrade a 3.%d cluster; "
			.. "upgrade one minor version at a time"):format(f.cluster.version, new, new - 1)
	end
	local why = of_members(kept, f, new)
	if why then return why end
	local entry = kept.snapshot == "taken" and datadir.unreadable(place, new)
	if entry then
		return ("etcd 3.%d cannot read WAL entry %d, written by an older version. A new Raft snapshot would skip that "
			.. "entry. To force one, temporarily set a low `snapshot-count` for etcd and restart the service"):format(new, entry)
	end
	local why_not = datadir.unfit(place, f.cluster.members, new)
	if why_not or new ~= 6 or not told.on(kept.policy, "enable-v2") then return why_not end
	return "etcd runs with --enable-v2, whose health checks crash etcd 3.6 members; delete the v2 keys and remove "
		.. "--enable-v2 on all nodes"
end

-- (waits) Takes the operation lock and a backup. Returns whether the upgrade may proceed.
local function prepare(kept, f)
	local operation = operations.current(kept, "upgrade")
	if operation and operation:held() then return true end -- after the restart that forced a Raft snapshot
	operation = operations.begin(kept, f, "upgrade", "to etcd " .. f.me.etcd_version)
	if not operation then return false end
	local ready = false
	local _ <close> = setmetatable({}, { __close = function() return ready or operation:cancel() end })
	local name, why = backup.take(kept.policy.backup, gateway.via(kept.run, f.cluster), f.cluster)
	why = not name and why or refusal(kept, kept.facts) or not operation:held()
		and "the backup before the upgrade took so long that the cluster-wide maintenance lock expired; retrying" or nil
	if why then operation:finish(false, why) end
	ready = not why
	return ready
end

-- (waits) Where an older etcd runs here than the policy wants, has it replaced when all is well: then `kept.switch` is
-- set.
---@param kept Kept
---@param f Facts
function upgrade.see(kept, f)
	local operation = operations.current(kept, "upgrade")
	if not kept.policy.upgrade then
		if operation then operation:cancel() end
		return operations.waiting(kept, "upgrade", nil)
	end
	if kept.switch or not f.me.running then return end
	local mine = answers(f)[f.me.running.member_id]
	if not mine or not f.me.etcd_version or kept.state ~= "run" then return end
	if minor(mine.version) == minor(f.me.etcd_version) then
		kept.snapshot = nil
		if operation then operation:finish(true, "local etcd upgraded to " .. mine.version) end
		return operations.waiting(kept, "upgrade", nil)
	end
	if operation and not operation:held() then
		operation:finish(false, ("timed out with the local etcd still running %s; retrying, but look for etcd's errors "
			.. "earlier in this log"):format(mine.version or "the older version"))
	end
	local why = refusal(kept, f)
	if why then return operations.waiting(kept, "upgrade", why) end
	if not prepare(kept, f) then return end
	if datadir.unreadable(kept.run.place, minor(f.me.etcd_version)) then
		kept.snapshot = "wanted"
	else
		remember(kept, f.me.etcd_version)
	end
	kept.switch = true
end

-- Whether the older etcd has ended because its cluster is newer by now; then the newer one is next.
---@param kept Kept
---@param class string  of its end
---@return boolean
function upgrade.outdated(kept, class)
	local set = kept.policy.upgrade
	if class ~= "version" or not set or kept.words.argv[1] ~= set.from then return false end
	remember(kept, kept.facts.me.etcd_version)
	return true
end

return upgrade
