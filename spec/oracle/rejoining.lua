-- Enumerates what may happen to the member c before it is empty, and checks whether it may then change its old cluster.
-- The voters a and b respond at remembered addresses. Their predecessors were x and y.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local former_list = require "reconcile.observe.former_list"
local fresh = require "spec.support.fresh"
local gate = require "core.gate"
local tables = require "util.tables"
local token_record = require "etcd.token_record"

local rejoining = {}

---What `search` finds if a rule is disabled.
rejoining.harms = { ["foreign-cluster"] = "a node changes a cluster that it has left" }

local DEPTH, DEFAULT_TOKEN = 3, "etcd-cluster"

local recorded ---@type string|false
local partial_list = fresh("reconcile.observe.partial_list", {
	["etcd.gateway"] = { via = function() end },
	["etcd.token_record"] = setmetatable({ read = function() return recorded end }, { __index = token_record }),
})

local function run_of(node)
	local state = { dir = "/state" }
	function state.recall(_, key) return node[key] and build.with({}, node[key]) end
	function state.journal() return { clusters = { build.CLUSTER } } end
	function state.remember(_, key, value) node[key] = value end
	return { state = state, overrides = {}, policy = { keep = {}, etcd = { token = node.token } } }
end

local function facts(node, has_data, members)
	local f = build.facts(node.at, node.lists .. node.at)
	f.me.name, f.me.token, f.journal.clusters = "c", node.token, { build.CLUSTER }
	for name in node.lists:gmatch "." do f.probes["i-" .. name] = build.probe(name, node.peers) end
	for key, probe in pairs(build.voters("ab", members or "abc")) do
		probe.key = f.probes[key] and key or probe.peer_url
		f.probes[probe.key] = probe
	end
	f.probes["i-c"] = build.probe("c", "refused")
	if has_data then f.data_dir = { state = "member", why = "", cluster_id = build.CLUSTER, member_id = build.id "c" } end
	return conclude.facts(f)
end

local function start(node, f)
	former_list.update(run_of(node), f)
	former_list.start(run_of(node), f, build.CLUSTER)
	node.me = f.me
end

local function restart(node)
	start(node, facts(node, true))
	local outdated = (not node.known or node.known[node.lists]) and node.peers == "refused"
	if node.lists == "ab" or node.at == "c" and (node.lists == "" or outdated) then
		node.known = tables.copy(node.known or {}) -- every list under which it has been a member
		node.known[node.lists] = true
		if node.lists == "ab" then node.member_token = node.token end
	end
end

local function restart_without_quorum(node)
	local f = facts(node, true)
	f.cluster = nil
	start(node, f)
end

local EVENTS = {
	function(node) node.lists = "ab" end,
	function(node) node.lists = "xy" end,
	function(node) node.lists = "pq" end,
	function(node) node.lists = "" end,
	function(node) node.peers = "waiting" end, -- the listed instances are about to bootstrap
	function(node) node.at = "z" end, -- a copy
	function(node) node.token = "other" end,
	function(node) node.token = DEFAULT_TOKEN end,
	restart,
	restart_without_quorum,
}

-- Returns whether the empty node may remove its old member, and whether it may then add itself.
local function permitted(node)
	local function check(members, plan)
		local run, f = run_of(node), facts(node, false, members)
		f.unproven = not former_list.leads(run, f)
			and { cluster_id = build.CLUSTER, peer_url = build.url "a", remembered = true } or nil
		former_list.update(run, f)
		partial_list.observe(run, f)
		return gate.check(f, plan) ~= nil
	end
	return check("abc", { action = "remove", member = build.id "c" }), check("ab", { action = "add", learner = true })
end

local function belongs(node)
	if node.lists == "ab" then return true end
	return node.at == "c" and node.token == node.member_token
		and (node.lists == "" or (node.known or {})[node.lists] and node.peers == "refused")
end

local function repair(node)
	local run, f = run_of(node), facts(node, true)
	for _, probe in pairs(f.probes) do probe.digest, probe.leader = "same", build.id "a" end
	f.repair = { cluster_id = build.CLUSTER, cause = "operator", spare = 0, unlisted = not former_list.can_lead(run, f) }
	if not gate.check(f, { action = "repair" }) then return false end
	former_list.accept(run, f)
	return true
end

local function copy(node) return build.with({}, node) end

local function visit(node, depth, found)
	local removes, adds = permitted(copy(node))
	if belongs(node) and not (removes and adds) then found["a member cannot rejoin"] = true end
	if not belongs(node) and (removes or adds) then found[rejoining.harms["foreign-cluster"]] = true end

	local repaired = copy(node)
	local entitled = node.lists == "ab" or node.at == "c" and (node.lists == "" or node.peers == "refused")
	if repair(repaired) then
		removes, adds = permitted(repaired)
		if not (removes and adds) then found["a repair strands the node"] = true end
		if not entitled and (removes or adds) then found[rejoining.harms["foreign-cluster"]] = true end
	elseif entitled then
		found["a safe repair is refused"] = true
	end
	for _, event in ipairs(depth > 0 and EVENTS or {}) do
		local successor = copy(node)
		event(successor)
		visit(successor, depth - 1, found)
	end
end

---Returns the harms that the gate permits, and its needless refusals.
---@return table<string, true>
function rejoining.search()
	local found, addresses = {}, {}
	for i, name in ipairs { "a", "b", "c" } do addresses[i] = { name = name, peer_url = build.url(name) } end
	for _, record in ipairs { token_record.digest { token = "t" }, token_record.digest { token = "other" }, false } do
		for _, older_release in ipairs { false, true } do
			local node = { at = "c", lists = "xy", peers = "refused", token = "t", member_token = "t",
				members = { cluster_id = build.CLUSTER, addresses = addresses } }
			recorded, node.me = record, facts(node).me
			if not older_release then restart(node) end
			visit(node, DEPTH, found)
		end
	end
	return found
end

return rejoining
