-- Checks the repairs that the gate permits against what is true of the members' data, and searches every interleaving
-- of two repairs that have no lock, as under a CORRUPT alarm.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local gate = require "core.gate"

local repair = {}

local NAMES = { "a", "b", "c", "d", "e" }
local APPLIED = 10

-- `data` is what a running member holds. "hidden" is wrong data that the revisions do not show.
local PEERS = {
	{ data = "right" }, { data = "hidden" }, { data = "right", named = true }, { data = "wrong", outvoted = true },
	{ data = "right", learner = true }, { data = "right", unhashed = true }, {},
}

-- The node a. `harm` is what moving its data would do, whatever the others hold.
local OWN = {
	{ disk = "damaged" },
	{ disk = "member", cause = "crash" },
	{ disk = "member", running = true, outvoted = true },
	{ disk = "member", running = true, named = true },
	{ disk = "member", cause = "outvoted", stopped = true },
	{ disk = "member", running = true, cause = "damaged", irreversible = true },
	{ disk = "member", running = true, outvoted = true, irreversible = true },
	{ disk = "member", running = true, named = true, irreversible = true },
	{ disk = "member", cause = "outvoted", unanimous = true },
	{ disk = "member", harm = "intact data is moved" },
	{ disk = "member", running = true, cause = "operator", harm = "intact data is moved" },
	{ disk = "member", running = true, outvoted = true, final = true, harm = "data is moved under a running etcd" },
	{ disk = "member", cause = "crash", locked = true, harm = "data is moved under a running etcd" },
	{ disk = "damaged", misconfigured = true, harm = "a configuration error is taken for damage" },
	{ disk = "unknown", cause = "crash", harm = "a configuration error is taken for damage" },
	{ disk = "damaged", cluster = "700", harm = "another cluster's data is moved" },
	{ disk = "member", cause = "crash", cluster = "700", harm = "another cluster's data is moved" },
	{ disk = "damaged", spare = -1, harm = "the disk fills up" },
	{ disk = "damaged", applied = APPLIED + 1, harm = "the newest data is replaced by a stale copy" },
	{ disk = "damaged", superseded = true, harm = "a replaced cluster is rebuilt" },
	{ disk = "member", cause = "crash", superseded = true, harm = "a replaced cluster is rebuilt" },
	{ disk = "damaged", unlisted = true, harm = "the node does not find its way back" },
	{ disk = "damaged", oversized = true, harm = "the cluster has no room for the node" },
	{ disk = "damaged", paused = true, harm = "a pause is ignored" },
}

-- nodes: by name, as in PEERS; `removed` ones are listed by the provider only.
local function facts(me, own, nodes, leader)
	local names, listed, learners, alarms = "", "", {}, {}
	for _, name in ipairs(NAMES) do
		local node = nodes[name]
		names, listed = names .. (node and name or ""), listed .. (node and not node.removed and name or "")
		learners[name] = node and node.learner and { learner = true }
		table.insert(alarms, node and node.named and { alarm = "CORRUPT", member_id = build.id(name) } or nil)
	end
	local f = build.facts(me, names)
	for name, node in pairs(nodes) do
		f.probes["i-" .. name] = not node.data and build.probe(name, "refused") or build.with(
			build.etcd(name, node.learner and "learner" or "quorum", build.members(listed, learners)),
			{ leader = build.id(leader), alarms = alarms, outvoted = node.outvoted, digest = not node.unhashed and node.data })
	end
	local cluster = own.cluster or build.CLUSTER
	f.desired, f.paused, f.superseded_by = #names - (own.oversized and 1 or 0), own.paused == true, own.superseded and "701" or nil
	f.me.running = own.running and { cluster_id = cluster, member_id = build.id(me) } or nil
	f.data_dir = { state = own.disk, why = "", locked = own.running or own.locked, applied = own.applied or APPLIED,
		misconfigured = own.misconfigured }
	if own.disk == "member" then f.data_dir.cluster_id, f.data_dir.member_id = cluster, build.id(me) end
	f.repair = { cluster_id = cluster, cause = own.cause, stopped = own.stopped, spare = own.spare or 0,
		irreversible = own.irreversible, unanimous = own.unanimous, preliminary = own.running and not own.final,
		unlisted = own.unlisted }
	return f
end

local function permitted(...)
	return gate.check(facts(...), { action = "repair" }) ~= nil
end

local function harm(nodes, leader, own)
	local voters, copies, absent, alarmed = 0, {}, false, false
	for name, node in pairs(nodes) do
		alarmed = alarmed or node.named
		voters = voters + (node.learner and 0 or 1)
		absent = absent or name ~= "a" and (node.learner or not node.data)
		if name ~= "a" and node.data and not node.learner and not node.named and not node.outvoted then
			copies[node.data] = (copies[node.data] or 0) + 1
		end
	end
	local source = (copies.right or 0) > voters // 2 and "right" or (copies.hidden or 0) > voters // 2 and "hidden"
	return not source and "no majority holds the same data"
		or leader ~= "a" and nodes[leader].data ~= source and "wrong data is copied from the leader"
		or absent and "the node cannot rejoin"
		or own.irreversible and alarmed and not own.outvoted and "two members stop for good without the lock"
		or own.unanimous and copies[source] < voters - 1 and "another member's difference is blamed on this one" or nil
end

local function each_cluster(visit)
	for size = 1, 5 do
		for number = 0, math.tointeger((#PEERS) ^ (size - 1)) - 1 do
			local nodes, rest, sorted, before = {}, number, true, 1
			for i = 2, size do
				local kind = rest % #PEERS + 1
				nodes[NAMES[i]], rest = PEERS[kind], rest // #PEERS
				if i > 2 then sorted, before = sorted and kind >= before, kind end -- b leads; the others are interchangeable
			end
			if sorted then visit(nodes, size > 1 and "b" or "a") end
		end
	end
end

---Returns the harms that the gate permits in clusters of one to five members, and how many repairs it permitted.
---@return table<string, true>, integer
function repair.search()
	local harms, count = {}, 0
	each_cluster(function(nodes, leader)
		for _, own in ipairs(OWN) do
			nodes.a = { data = own.running and "own" or nil, outvoted = own.outvoted, named = own.named }
			local of_cluster = harm(nodes, leader, own)
			if not (own.harm and of_cluster) and permitted("a", own, nodes, leader) then -- one fault at a time
				count = count + 1
				if own.harm or of_cluster then harms[own.harm or of_cluster] = true end
			end
		end
	end)
	return harms, count
end

-- Two repairs -------------------------------------------------------------------------------------

-- What the others see of a node at each step. The gate is asked before "approved" and before "permitted".
local STEPS = {
	{ "wrong", { data = "wrong", outvoted = true } }, { "approved", { data = "wrong", outvoted = true } },
	{ "stopped", {} }, { "permitted", {} },
	{ "moved", {}, busy = true }, { "removed", { removed = true }, busy = true },
	{ "learner", { data = "right", learner = true }, busy = true }, { "voter", { data = "right" } },
}
local ASKS = { wrong = { disk = "member", running = true }, stopped = { disk = "member", cause = "outvoted", stopped = true } }

local function successors(steps, me, other, leader)
	local nodes = { a = PEERS[1], b = PEERS[1], c = PEERS[1], [me] = STEPS[steps[me]][2], [other] = STEPS[steps[other]][2] }
	local at, list = steps[me], {}
	local asks = ASKS[STEPS[at][1]]
	if STEPS[at + 1] and (not asks or permitted(me, asks, nodes, leader)) then list[1] = { [me] = at + 1, [other] = steps[other] } end
	if at <= 4 then table.insert(list, { [me] = 1, [other] = steps[other] }) end -- a refusal or a SIGKILL: etcd starts again
	return list
end

---Explores two wrong members of five that repair themselves in any order.
---@return boolean overlap  both were being rebuilt at once
---@return boolean finished  both can end as voters
function repair.interleavings()
	local queue, seen, overlap, finished = { { d = 1, e = 1 } }, {}, false, false
	for _, steps in ipairs(queue) do
		overlap = overlap or STEPS[steps.d].busy and STEPS[steps.e].busy or false
		finished = finished or steps.d == #STEPS and steps.e == #STEPS
		for me, other in pairs { d = "e", e = "d" } do
			for _, following in ipairs(successors(steps, me, other, "a")) do
				local key = following.d * #STEPS + following.e
				if not seen[key] then seen[key], queue[#queue + 1] = true, following end
			end
		end
	end
	return overlap, finished
end

---Returns how many members may stop at once under an alarm, at least and at most, if none could start again and a
---minority has wrong data.
---@return number, number
function repair.irreversible_stops()
	local least, most = math.huge, 0
	local own = { disk = "member", running = true, cause = "damaged", irreversible = true }
	local right, outvoted, named = PEERS[1], PEERS[4], { data = "wrong", outvoted = true, named = true }
	for _, nodes in ipairs {
		{ a = right, b = named, c = right },
		{ a = right, b = named, c = right, d = named, e = right },
		{ a = right, b = named, c = right, d = outvoted, e = right },
		{ a = right, b = outvoted, c = right, d = named, e = right },
	} do
		for leader in pairs(nodes) do
			local count = 0
			for me in pairs(nodes) do count = count + (permitted(me, own, nodes, leader) and 1 or 0) end
			least, most = math.min(least, count), math.max(most, count)
		end
	end
	return least, most
end

---For each rule, the harms that `search` finds without it.
repair.harms = {
	paused = { "a pause is ignored" },
	["foreign-cluster"] = { "the node does not find its way back" },
	resize = { "the cluster has no room for the node" },
	repair = { "a configuration error is taken for damage", "another cluster's data is moved",
		"data is moved under a running etcd", "the disk fills up" },
	["repair-needed"] = { "intact data is moved" },
	survivors = { "the newest data is replaced by a stale copy" },
	superseded = { "a replaced cluster is rebuilt" },
	["one-repair"] = { "the node cannot rejoin", "two members stop for good without the lock" },
	agreement = { "another member's difference is blamed on this one", "no majority holds the same data",
		"wrong data is copied from the leader" },
}

return repair
