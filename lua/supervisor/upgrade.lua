-- upgrade.lua - etcd's next minor version on all machines, one after the other, while the cluster works.
--
-- With `upgrade` a machine starts the older etcd as long as its cluster has that version.  When all is well, it takes
-- its turn, a key in the cluster under a lease, and starts the newer one on its data.  What etcd itself does not
-- refuse, and dies of, is looked for before: versions that were left out, and entries in the log that the newer one
-- cannot read.  Of these it reads none that are older than a snapshot, so the older etcd is had to take one first.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local backup = require "backup.take"
local datadir = require "etcd.storage.datadir"
local facts = require "sdk.facts.clusters"
local gateway = require "etcd.gateway"
local lease = require "etcd.lease"
local minor = require "etcd.version".minor
local told = require "etcd.overrides"

local upgrade = {}

local SEAT <const> = "upgrade" -- which one machine has at a time
local TURN = 600 -- seconds that it gets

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
	log.info(("upgrade pending: using %s (upgrade.from) for now"):format(set.from))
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

local function of_members(f, new)
	local said, mine, behind = answers(f), f.me.running.member_id, 0
	for _, member in ipairs(f.cluster.members) do
		local probe = said[member.id]
		if member.learner then return ("%s is still a learner"):format(member.name) end
		if not probe then return ("%s is unhealthy or unreachable"):format(member.name) end
		if probe.downgrading then return "a cluster downgrade is in progress" end
		local version = minor(probe.version)
		if version ~= new and version ~= new - 1 then
			return ("%s runs etcd %s, and a minor version cannot be skipped"):format(member.name, probe.version or "unknown")
		end
		if version ~= new and member.id ~= mine then behind = behind + 1 end
	end
	if f.cluster.leader == mine and behind > 0 then return "the leader is upgraded last" end
end

-- (waits) Why this machine's etcd is not to be upgraded now -> message | nil
local function refusal(kept, f)
	local new, place = minor(f.me.etcd_version), kept.run.place
	if not new then return "cannot determine the version of the new etcd binary; set etcd.version" end
	if not f.cluster or not f.me.running then return "no cluster with quorum is reachable" end
	if f.paused then return "this node is paused; run etcd-bootstrap resume" end
	if f.cluster.alarms[1] then return ("alarm %s is active"):format(f.cluster.alarms[1].alarm) end
	if not kept.policy.backup then return "an upgrade requires a backup; set backup in the policy" end
	if minor(f.cluster.version) ~= new - 1 then
		return ("the cluster version is %s, and a minor version cannot be skipped"):format(
			f.cluster.version or "unknown")
	end
	local why = of_members(f, new)
	if why then return why end
	local entry = kept.snapshot == "taken" and datadir.unreadable(place, new)
	if entry then
		return ("etcd 3.%d cannot read WAL entry %d, written by an older version, and --snapshot-count=1 did not force a "
			.. "snapshot; temporarily set a low snapshot-count in etcd's configuration file"):format(new, entry)
	end
	local why_not = datadir.unfit(place, f.cluster.members, new)
	if why_not or new ~= 6 or not told.on(kept.policy, "enable-v2") then return why_not end
	return "etcd runs with --enable-v2, whose health checks crash etcd 3.6 members; delete the v2 keys and remove "
		.. "--enable-v2 on all nodes"
end

-- (waits) Whoever was upgraded lets the next one begin.
local function give_way(kept, f, version)
	local seat = kept.turn_to_upgrade
	if not seat or not f.cluster then return end
	kept.turn_to_upgrade = nil
	lease.leave(seat, gateway.via(kept.run, f.cluster))
	log.info(("local etcd upgraded to %s"):format(version))
end

-- It bears the name of this machine's member, by which others see whether that still is one.
local function new_seat(kept, f)
	local seat = lease.new(kept.policy.keep, SEAT)
	local mine = f.cluster and facts.find(f.cluster.members, f.me.running.member_id)
	seat.name, seat.seconds = (mine or f.me).name, TURN
	return seat
end

-- (waits) Who has the turn -> true, name | nil, message; true alone: nobody, or a machine that was replaced meanwhile
local function holder(seat, via, members)
	local asked, name = lease.look(seat, via)
	if not asked then return nil, name end
	for _, member in ipairs(members) do
		if member.name == name then return true, name end
	end
	return true
end

-- (waits) Takes the turn -> whether | nil, message.  That of a machine that was replaced is given up in its name.
local function take(seat, via, members)
	local taken, why = lease.take(seat, via)
	if taken ~= false then return taken, why end
	local asked, name = holder(seat, via, members)
	if asked and not name and seat.holder then
		lease.resign({ key = seat.key, name = seat.holder }, via)
		return lease.take(seat, via)
	end
	return false
end

-- (waits) Takes a backup -> why this machine may not go on after it | nil
local function back_up(kept, f, via, seat)
	local name, why = backup.take(kept.policy.backup, via, f.cluster)
	return not name and why or refusal(kept, kept.facts) or not lease.held(seat) and "the upgrade lease expired" or nil
end

-- (waits) Takes this machine's turn, and a backup -> whether it may go on
local function take_turn(kept, f)
	if kept.turn_to_upgrade and lease.held(kept.turn_to_upgrade) then return true end -- it has taken its snapshot
	local via, seat = gateway.via(kept.run, f.cluster), new_seat(kept, f)
	kept.once("turns", nil) -- where a reload cuts this off, the turn is given up as after a supervisor that was killed
	local taken, why = take(seat, via, f.cluster.members)
	if taken then why = back_up(kept, f, via, seat) else why = why or "another node is upgrading" end
	kept.once("turns", true)
	if kept.once("turn", why) then
		log[taken and "warn" or "info"]("waiting to upgrade etcd: " .. why)
	end
	if not why then kept.turn_to_upgrade = seat elseif taken then lease.leave(seat, via) end
	return not why
end

-- (waits) Where an older etcd runs here than the policy wants, has it replaced when all is well: then `kept.switch` is
-- set.
---@param kept Kept
---@param f Facts
function upgrade.see(kept, f)
	if not kept.policy.upgrade or kept.switch or not f.me.running then return end
	local mine = answers(f)[f.me.running.member_id]
	if not mine or not f.me.etcd_version or kept.state ~= "run" then return end
	if kept.once("turns", true) then lease.resign(new_seat(kept, f), gateway.via(kept.run, f.cluster)) end
	if minor(mine.version) == minor(f.me.etcd_version) then
		kept.snapshot = nil
		return give_way(kept, f, mine.version)
	end
	local why = refusal(kept, f)
	if kept.once("upgrade", why) then log.info("waiting to upgrade etcd: " .. why) end
	if why or not take_turn(kept, f) then return end
	if datadir.unreadable(kept.run.place, minor(f.me.etcd_version)) then
		kept.snapshot = "wanted"
	else
		remember(kept, f.me.etcd_version)
	end
	kept.switch = true
end

-- (waits) Whether some machine has its turn -> in words; nil: none has
---@param run Run
---@param cluster Cluster
---@return string?
function upgrade.under_way(run, cluster)
	local asked, name = holder(lease.new(run.policy.keep, SEAT), gateway.via(run, cluster), cluster.members)
	if not asked then return "cannot check for an upgrade in progress: " .. name end
	return name and name .. " is upgrading etcd" or nil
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
