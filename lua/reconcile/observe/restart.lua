-- restart.lua - the short way of a machine with intact data: where a working cluster lists its member at its address,
-- one read of etcd is enough, and neither the provider nor anybody else is waited for.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local task = require "core.task"
local datadir = require "etcd.storage.datadir"
local etcd_version = require "etcd.version"
local facts = require "facts.clusters"
local identity = require "facts.identity"
local machines = require "reconcile.observe.discovery"
local me = require "reconcile.observe.local_node"
local multihomed = require "reconcile.observe.multihomed"
local names = require "reconcile.observe.hostnames"
local probes = require "reconcile.observe.probes"
local probing = require "standing.probing"

local restart = {}

local LOCAL = 1 -- seconds within which a list on this machine is read, unless its disk hangs

-- (waits) Whether a member's address is not this machine's any more.
local function has_moved(run, member, mine)
	if facts.at_my_address(member, mine) then return false end
	local resolved = names.resolve(run, names.of { probes = { { members = { member } } }, data_dir = {}, me = mine })
	mine.addresses = names.mine(mine, facts.myself(machines.last(run)), resolved)
	return facts.moved(member, mine, resolved)
end

-- (waits) Whether what members answered settles it: every list is of this data's cluster and has this
-- member at its address, and one that gave it has quorum.
local function all_list_me(run, answers, data, mine)
	local working = false
	for _, got in ipairs(answers) do
		local from_me = got.peer_url == mine.peer_urls[1]
		if got.members and not from_me then
			local member = got.cluster_id == data.cluster_id and facts.find(got.members, data.member_id)
			if not member or has_moved(run, member, mine) then return false end
			working = working or got.healthy
		elseif from_me and not got.members and got.code ~= "refused" then
			return false
		end
	end
	return working
end

-- Returns whether the policy may now select another network. Versions before 0.7.0 recorded no checksum.
local function policy_changed(run, mine)
	return mine.policy ~= nil and mine.policy ~= run.policy.checksum
end

-- This machine as remembered, unless the provider has said something else by now -> Me | nil
-- An address that is on no interface of this machine may have changed, so for that one the provider is waited for; and
-- for a moment where a person keeps the list, who may have given this machine another address.
local function same_me(run, data, asking)
	local mine = me.remembered(run, data)
	if mine and mine.wanted and mine.wanted ~= run.policy.etcd.address then return nil end
	if mine and mine.trails and policy_changed(run, mine) then return nil end
	local patience = mine and (not mine.on_interface and machines.PATIENCE or not mine.trails and LOCAL)
	if patience then machines.await(run, asking, patience) end
	local last = machines.last(run)
	multihomed.apply(run, last, data)
	local now = last and identity.me(run.policy, last)
	if mine and now and not (now.name == mine.name and now.address == mine.address) then return nil end
	if mine and now then mine.own = now.own end
	return mine
end

-- Whether etcd is another version here than the one last configured, or cannot read the log, as where it has just
-- joined and was sent entries of an older one: then the cluster's version matters.
local function another_etcd(run, data, version)
	local last, new = run.state:recall "config", etcd_version.minor(version)
	if version and last and last.version ~= version then return true end
	return new ~= nil and not data.locked and datadir.unreadable(run.place, new) ~= nil
end

local function probe_of(f, got)
	return {
		key = got.key, peer_url = got.peer_url, verdict = "unknown",
		why = "the health check is skipped on a restart; run etcd-bootstrap status to see this member's health",
		cluster_id = got.cluster_id, members = got.members, sent = f.clock, at = task.now(),
	}
end

-- Whether the disk holds data of a cluster whose members this node remembers, and the run allows a quick pass.
local function eligible(run, data)
	local known = run.state:recall "members"
	return data.state == "member" and not data.unused and known and known.cluster_id == data.cluster_id
		and not run.thorough and not run.memory.insufficient
end

-- Whether the members' word may be enough, so that the provider need not be asked: the disk holds data of a cluster
-- whose members this machine remembers, and the address that it had there is still its own.  Only a cloud's list, which
-- may trail the truth anyway, is done without: one that a person keeps may give this machine another address.
---@param run Run
---@param f Facts
---@return boolean
function restart.likely(run, f)
	local mine = eligible(run, f.data_dir) and me.remembered(run, f.data_dir)
	return mine and mine.on_interface and mine.trails and not policy_changed(run, mine) or false
end

---(waits) Returns this node's identity and the members' lists, if they suffice for a restart. `asking` and `version`
---are the tasks that query the provider and the etcd binary.
---@param run Run
---@param f Facts
---@param asking Task
---@param version Task
---@return {me: Me, probes: table<string, Probe>}?
function restart.look(run, f, asking, version)
	local data, lists = f.data_dir, {}
	local mine = eligible(run, data) and same_me(run, data, asking)
	if not mine then return nil end
	local o = probing.connection(run, probes.targets(run, { me = mine, data_dir = data }, true))
	o.timeout = o.connect_timeout
	local answers = etcd.lists(o)
	if not all_list_me(run, answers, data, mine) or not same_me(run, data, asking) then return nil end
	if another_etcd(run, data, version:join()) then return nil end
	for _, got in ipairs(answers) do
		if got.members then lists[got.key] = probe_of(f, got) end
	end
	return { me = mine, probes = lists }
end

return restart
