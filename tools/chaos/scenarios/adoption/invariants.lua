-- The listed nodes become one healthy cluster at the listed URLs, or name what prevents it. No node takes a place in
-- the neighbour's cluster, and two data sets never pass as one. The checks use only commands, endpoints and etcd.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local tables = require "util.tables"

local invariants = {}

-- Returns the cluster's ID if the etcd on `via` lists exactly these nodes as started voters.
local function lists_voters(trial, via, nodes)
	local id
	for _, node in ipairs(nodes) do
		local member, response, body = trial:member(via, node)
		if not member or #response.members ~= #nodes or member.isLearner
			or not lists.contains(member.clientURLs or {}, trial.url(node, 2379))
			or member.name ~= (node.member_name or member.name) then
			return nil, ("the member list of %s is %s"):format(via.name, body)
		end
		id = response.header.cluster_id
	end
	return id
end

---(waits) Waits until exactly these nodes are ready voters of one cluster, with their policies' URLs and names.
---@param trial AdoptionTrial
---@param nodes AdoptionNode[]
---@return string cluster_id  in decimal
function invariants.formed(trial, nodes)
	return trial:expect("formation", table.concat(fleet.names(nodes), " ") .. " are one cluster", function()
		local first
		for _, node in ipairs(nodes) do
			local ready, reason = trial.readiness(node)
			if not ready then return nil, ("%s is not ready: %s"):format(node.name, reason) end
		end
		for _, node in ipairs(nodes) do
			local id, reason = lists_voters(trial, node, nodes)
			first = first or id
			if not id or id ~= first then return nil, reason or "their cluster IDs differ" end
		end
		return first
	end)
end

---(waits) Checks that a node has every write that was acknowledged so far.
---@param trial AdoptionTrial
---@param node AdoptionNode
function invariants.has_writes(trial, node)
	local expected = tables.sorted(trial.acknowledged)
	local found = trial:expect("formation", node.name .. " serves reads", function() return client.writes(node) end)
	local lost = lists.filter(expected, function(number) return not found[number] end)
	if lost[1] then trial:fail("lost-write", "%s lacks the writes %s", node.name, table.concat(lost, " ")) end
end

---(waits) Checks that the neighbour has no member at the address of one of our nodes.
---@param trial AdoptionTrial
function invariants.neighbour_untouched(trial)
	if not trial.neighbour then return end
	local _, body = client.call(trial.neighbour[1], "cluster/member/list", {})
	for _, node in ipairs(trial.fleet.nodes) do
		if not lists.contains(trial.neighbour, node) and body:find(("//%s:"):format(node.address), 1, true) then
			trial:fail("neighbour", "%s has joined the neighbour's cluster: %s", node.name, body)
		end
	end
end

---(waits) Checks what must hold after every step.
---@param trial AdoptionTrial
function invariants.one_cluster(trial)
	local id = invariants.formed(trial, trial.members)
	trial.cluster_id = trial.cluster_id or id
	if id ~= trial.cluster_id then trial:fail("second-cluster", "cluster %s has replaced %s", id, trial.cluster_id) end
	for _, node in ipairs(trial.members) do
		trial:expect("formation", node.name .. " takes a write", function() return trial:write(node) end)
	end
	for _, node in ipairs(trial.members) do
		invariants.has_writes(trial, node)
		trial:succeed(node, "status")
	end
	invariants.neighbour_untouched(trial)
end

---(waits) Waits until a node is not ready, for a reason that matches a pattern.
---@param trial AdoptionTrial
---@param node AdoptionNode
---@param pattern string  in lower case
function invariants.held_up(trial, node, pattern)
	trial:expect("reason", ("/readyz of %s fails with %q"):format(node.name, pattern), function()
		invariants.neighbour_untouched(trial)
		local ready, reason = trial.readiness(node)
		return not ready and reason:lower():find(pattern), reason
	end)
end

---(waits) Waits until a command fails on a node, with output that matches a pattern.
---@param trial AdoptionTrial
---@param node AdoptionNode
---@param command string
---@param pattern string
function invariants.explains(trial, node, command, pattern)
	trial:expect("reason", ("`%s` on %s fails with %q"):format(command, node.name, pattern), function()
		invariants.neighbour_untouched(trial)
		local status, output = trial:command(node, command)
		return status ~= 0 and output:find(pattern), output
	end)
end

---(waits) Checks that the commands on a node report split brain, and that `status` fails.
---@param trial AdoptionTrial
---@param node AdoptionNode
function invariants.reports_split_brain(trial, node)
	for _, command in ipairs { "status", "diagnose", "plan" } do
		local status, output = trial:command(node, command)
		if command == "status" and status == 0 or not output:lower():find "split brain" then
			trial:fail("split-brain", "several data sets pass as one: `%s` on %s exits with status %d:\n%s", command,
				node.name, status, output)
		end
	end
end

---(waits) Checks that `status` on a node does not report lost WAL entries.
---@param trial AdoptionTrial
---@param node AdoptionNode
function invariants.blames_no_wal(trial, node)
	local _, output = trial:command(node, "status")
	if output:find "WAL ends" then trial:fail("reason", "`status` on %s blames an intact WAL:\n%s", node.name, output) end
end

return invariants
