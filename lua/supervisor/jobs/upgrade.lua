-- upgrade.lua - moves the local etcd to the next minor version, in a rolling restart.
--
-- With `upgrade`, a node starts the older etcd for as long as its cluster has that version. What etcd does not refuse
-- but crashes on is checked first, without the lock: skipped versions, unfit patch releases, the v2 API, and WAL
-- entries that the newer etcd cannot read. It reads none that precede a Raft snapshot, so the older one may take one.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backup = require "backup.take"
local datadir = require "etcd.storage.datadir"
local etcd_version = require "etcd.version"
local gateway = require "etcd.gateway"
local job = require "supervisor.job"
local origin = require "standing.origin"
local pending = require "launch.pending"
local plans = require "sdk.plan"
local precondition = require "facts.precondition"
local program = require "launch.program"
local standing = require "standing.standing"
local store_access = require "supervisor.store_access"
local tables = require "util.tables"
local told = require "etcd.overrides"
local v2_api = require "etcd.v2_api"

---@class UpgradeJob : Job
---@field private tracker Tracker
---@field private error string?  why the newer etcd cannot be used
---@field private backup_failed boolean?  in the last attempt
---@field private snapshot "wanted"|"taken"|nil  the older etcd is restarted once, to take a Raft snapshot
local upgrade = job.class(function(services)
	return { tracker = services.operations:track("upgrade", "upgrade etcd") }
end)
function upgrade.needs_policy(policy) return policy.upgrade end

local minor = etcd_version.minor
-- The oldest release from which etcd's upgrade guides allow an upgrade, by the newer minor version.
local MINIMUM = { [6] = "3.5.32", [7] = "3.6.11" }

local function remember(store, version)
	store:remember("upgrade", { to = minor(version) })
	store:save()
end

-- What has etcd take a snapshot as soon as it has started.  etcd refuses a setting that is given in both ways.
local function with_snapshot(argv, env)
	local without = tables.copy(env)
	without.ETCD_SNAPSHOT_COUNT = false
	table.insert(argv, "--snapshot-count=1")
	return argv, without
end

-- Puts the older binary in front of the policy's command until this node has been upgraded.
function upgrade:launch(command, turn)
	local set, store, f = self.services.policy.upgrade, self.services.state_dir.store, turn.facts
	if not set then return nil end
	local new, done = minor(f.me.etcd_version), store:recall "upgrade"
	if f.cluster and minor(f.cluster.version) == new or turn.plan.action == "new" or done and done.to == new then
		return remember(store, f.me.etcd_version)
	end
	log.info(("upgrade pending: using %s (upgrade.from), the older etcd binary, until it is this node's turn to upgrade")
		:format(set.from))
	local argv, env = table.move(command.argv, 2, #command.argv, 2, { set.from }), command.env
	if self.snapshot == "wanted" then
		self.snapshot, argv, env = "taken", with_snapshot(argv, env)
	end
	return { argv = argv, env = env, fallback = command, temporary = env ~= command.env }
end

-- What each member's etcd says, by the member's id.
local function answers(f)
	local by_id = {}
	for _, probe in pairs(f.probes) do
		if probe.member_id and probe.verdict == "quorum" then by_id[probe.member_id] = probe end
	end
	return by_id
end

local function of_members(f, new, snapshot)
	local said, mine, behind = answers(f), f.me.running.member_id, 0
	for _, member in ipairs(f.cluster.members) do
		local probe = said[member.id]
		if member.learner then return ("member %s is still a learner and must be promoted first"):format(member.name) end
		if probe.downgrading then
			return "a cluster downgrade is in progress; let it finish, or abort it as in docs/runbooks/upgrade.md"
		end
		local version = minor(probe.version)
		if not probe.version then return ("member %s has not reported its etcd version"):format(member.name) end
		if version ~= new and version ~= new - 1 then
			return ("member %s runs etcd %s, and a minor version cannot be skipped: every member must run 3.%d or 3.%d")
				:format(member.name, probe.version, new - 1, new)
		end
		if version ~= new and MINIMUM[new] and not etcd_version.at_least(probe.version, MINIMUM[new]) then
			return ("member %s runs etcd %s, but an upgrade to 3.%d requires %s or later on every member; install that "
				.. "patch release as upgrade.from, and restart each member"):format(member.name, probe.version, new, MINIMUM[new])
		end
		if version ~= new and member.id ~= mine then behind = behind + 1 end
	end
	-- The restart for a snapshot can make this member the leader. It must not wait then, with --snapshot-count=1.
	if f.cluster.leader == mine and behind > 0 and snapshot ~= "taken" then
		return "the leader is upgraded last; this node is the leader, and other members still run the older version"
	end
end

-- Asks the running members, since their policies may have changed.
local function v2_obstacle(run, f)
	local via, names = gateway.via(run, f.cluster), {}
	for _, member in ipairs(f.cluster.members) do
		local url = (answers(f)[member.id] or {}).client_url
		local served, message = false, nil ---@type boolean?, string?
		if url then served, message = v2_api.is_served(via, url) end
		if message then return ("cannot check whether member %s serves the v2 API: %s"):format(member.name, message) end
		names[#names + 1] = served and member.name or nil
	end
	if not names[1] and not told.on(run.policy, "enable-v2") then return nil end
	return ("etcd runs with --enable-v2, whose health checks crash etcd 3.6 members; delete the v2 keys, remove that "
		.. "setting, and run `etcd-bootstrap restart` on %s"):format(names[1] and table.concat(names, ", ") or "every node")
end

---Returns why the local etcd cannot be upgraded now, or nil.
---@private
function upgrade:obstacle(f)
	local new, place, policy = minor(f.me.etcd_version), self.services.run.place, self.services.policy
	if f.paused then return plans.paused(f) end
	if not new then return "cannot determine the version of the new etcd binary; set the policy key etcd.version" end
	if not f.cluster or not f.me.running then return plans.no_cluster(f) end
	if f.cluster.alarms[1] then
		return ("alarm %s is active; etcd-bootstrap diagnose shows how to clear it"):format(f.cluster.alarms[1].alarm)
	end
	if not policy.backup then
		return "an upgrade requires a backup, but no backup store is configured; set the policy key backup"
	end
	if not f.cluster.version then return "etcd has not reported the cluster version yet" end
	if minor(f.cluster.version) ~= new - 1 then
		return ("the cluster version is %s, but the new etcd 3.%d (policy key exec) can only upgrade a 3.%d cluster; "
			.. "upgrade one minor version at a time"):format(f.cluster.version, new, new - 1)
	end
	local why = precondition.obstacle(f, "an upgrade") or new == 6 and v2_obstacle(self.services.run, f)
		or of_members(f, new, self.snapshot)
	if why then return why end
	local entry = self.snapshot == "taken" and datadir.unreadable(place, new)
	if entry then
		return ("etcd 3.%d cannot read WAL entry %d, written by an older version. A new Raft snapshot would skip that "
			.. "entry. To force one, temporarily set a low `snapshot-count` for etcd and restart the service"):format(new, entry)
	end
	return datadir.unfit(place, f.cluster.members, new)
end

---Returns why the newer etcd cannot be used with this policy, if it has failed before or fails a trial run.
---@private
function upgrade:failure(f)
	local services = self.services
	local _, wanted, message = pending.of(services.run, f)
	if not wanted then return message end
	for _, warning in ipairs(program.ignored_variables(wanted.env, f.me.etcd_version)) do
		if self.once(warning, true) then log.warn(warning) end
	end
	return services.fallback:rejection(wanted) or services.rolling:try(wanted)
end

---@private
function upgrade:restart(f)
	local services, version = self.services, f.me.etcd_version
	if datadir.unreadable(services.run.place, minor(version)) then
		return services.rolling:restart(f, {
			tracker = self.tracker, detail = "to force a Raft snapshot before the upgrade",
			commit = function() self.snapshot = "wanted" end,
		})
	end
	local refusal, passive = standing.current().refusal, standing.current().read_only
	if refusal and not passive then return self.tracker:wait(refusal) end
	local check = self.backup_failed and store_access.test or store_access.list
	local unusable = not passive and select(2, check(services.policy.backup.to)) -- not under the lock
	if unusable then return self.tracker:wait("an upgrade requires a backup, but cannot use " .. unusable, "warn") end
	services.rolling:restart(f, {
		tracker = self.tracker, detail = "to etcd " .. version, done = "local etcd upgraded to " .. version,
		prepare = function()
			if passive then return self:obstacle(services.history.facts) end
			local name, message = backup.take(services.policy.backup, gateway.via(services.run, f.cluster), f.cluster,
				{ record = origin.of(services.state_dir.store, f.cluster.id) })
			self.backup_failed = not name
			return not name and tostring(message) or self:obstacle(services.history.facts)
		end,
		commit = function() remember(services.state_dir.store, version) end,
		finished = function() self.snapshot = nil end,
	})
end

-- An attempt that was interrupted or given up must not let a later start skip the checks, the lock and the backup.
local function forget_attempt(services, f)
	local store, probe = services.state_dir.store, f.me.running and answers(f)[f.me.running.member_id]
	local attempt, running = store:recall "upgrade", probe and minor(probe.version)
	if not attempt or not running or attempt.to == running then return end
	if not services.fallback:rejection((select(2, pending.of(services.run, f)))) then store:remember("upgrade", nil) end
end

function upgrade:step(f)
	local services = self.services
	if services.rolling.active then return end
	forget_attempt(services, f)
	local mine = services.policy.upgrade and f.me.running and answers(f)[f.me.running.member_id]
	if services.policy.upgrade and (not mine or not f.me.etcd_version or not services.etcd.ready) then return end
	if not mine or minor(mine.version) == minor(f.me.etcd_version) then
		self.snapshot, self.error = nil, nil
		return self.tracker:wait(nil)
	end
	local failure = self:failure(f)
	local known = failure == self.error or failure == services.fallback.reverted
	if failure and not known then self.tracker:record(false, failure) end
	if self.error and not failure then self.tracker:forget() end
	self.error = failure
	local obstacle = not failure and (self:obstacle(f) or services.rolling:obstacle(f, {})) or nil
	if failure or obstacle then return self.tracker:block(f, obstacle) end
	self:restart(f)
end

-- If the older etcd exited because its cluster is newer by now, the newer one is next.
function upgrade:exited(exit)
	local services = self.services
	local set = services.policy.upgrade
	if exit.class ~= "version" or not set or services.etcd.command.argv[1] ~= set.from then return false end
	remember(services.state_dir.store, services.history.facts.me.etcd_version)
	return true
end

function upgrade:report()
	return self.tracker:report("fix that and run `etcd-bootstrap reload`; the older etcd keeps running", self.error)
end

return upgrade
