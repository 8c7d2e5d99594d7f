-- The steps that change a supervised cluster. A step that does not fit the members is skipped, so that a failed
-- sequence can be shortened.
-- SPDX-License-Identifier: MIT
local invariants = require "tools.chaos.scenarios.adoption.invariants"
local json = require "core.json"
local lists = require "tools.chaos.lists"

---@type table<string, AdoptionStep>
local changes = {}

-- Returns whether the nodes are members, and there are at least `count` others.
local function leaves(trial, nodes, count)
	local others = #trial:without(nodes)
	return others == #trial.members - #nodes and others >= count
end

---Adds empty nodes. With "seeded", they list only one of the members. With "unlisted", the members keep their old
---lists. With "tls", the only member is stopped, and all nodes start with TLS.
function changes.grow(trial, nodes, variant)
	local old, all = trial.members, lists.concat(trial.members, nodes)
	if variant == "tls" then
		if old[2] then return "skipped" end
		trial.tls = true
		trial.fleet:stop(all)
		for _, node in ipairs(all) do trial:enable_tls(node) end
	end
	if variant ~= "unlisted" then trial:set_list(old, all) end
	trial:set_list(nodes, variant == "seeded" and lists.concat({ old[1] }, nodes) or all, #all)
	trial.fleet:start(all)
	trial.members = all
end

---Runs `leave` on each node, and takes it off the lists.
function changes.shrink(trial, nodes)
	if not leaves(trial, nodes, 1) then return "skipped" end
	for _, node in ipairs(nodes) do
		trial:succeed(node, "leave")
		trial.fleet:power_off(node)
	end
	trial:set_members(trial:without(nodes))
end

---Turns on TLS, and restarts one node at a time.
function changes.tls(trial)
	trial.tls = true
	trial:set_members(trial.members)
	for _, node in ipairs(trial.members) do
		trial.fleet:stop(node)
		trial:enable_tls(node)
		trial.fleet:start(node)
		invariants.has_writes(trial, node)
	end
end

---Replaces the first node, which fails, with the second.
function changes.replace(trial, nodes)
	local old, new = nodes[1], nodes[2]
	if not leaves(trial, { old }, 2) then return "skipped" end
	trial.fleet:power_off(old)
	old.dead, trial.members = true, lists.concat(trial:without { old }, { new })
	trial:set_list(trial.members, lists.concat(trial.members, { old }))
	trial.fleet:start(new)
	invariants.formed(trial, trial.members)
	trial:set_members(trial.members)
end

---Removes a running node's member through etcd. Whatever its list, the node must move its data aside. It must rejoin
---once the lists are complete.
function changes.remove(trial, nodes)
	if not leaves(trial, nodes, 1) then return "skipped" end
	local node = nodes[1]
	local before = trial.world:asides(node.name)
	trial:change_member(trial:without(nodes)[1], node, "remove")
	trial:expect("removal", node.name .. " moves its data aside", function()
		local _, output = trial:command(node, "diagnose")
		if output:find "etcd%-bootstrap recover" then
			trial:fail("removal", "`diagnose` advises `recover` on %s, whose member was removed:\n%s", node.name, output)
		end
		return lists.any(trial.world:asides(node.name), function(name) return not lists.contains(before, name) end),
			select(2, trial.readiness(node))
	end)
	trial:set_members(trial.members)
end

---Registers a peer URL at which the member does not listen. `status` must report it, and a restart must correct it.
function changes.misregister(trial, nodes)
	if not leaves(trial, nodes, 2) then return "skipped" end
	local node = nodes[1]
	local stale = trial.url(node, 7001)
	trial:change_member(trial:without(nodes)[1], node, "update", stale)
	trial:expect("stale-url", "`status` lists a problem with " .. stale, function()
		local _, output, stdout = trial:command(node, "status", "--json")
		return lists.any((json.decode(stdout) or {}).problems or {}, function(problem)
			return problem.detail:find(stale, 1, true) and type(problem.advice) == "string"
		end), output
	end)
	trial.fleet:stop(node)
	trial.fleet:start(node)
end

---Destroys the disks of all other members, and runs `recover` on this node. It must warn about exactly those members.
function changes.recover(trial, nodes)
	if not leaves(trial, nodes, 1) then return "skipped" end
	local survivor, lost = nodes[1], trial:without(nodes)
	trial:set_members(trial.members)
	trial.writing:cancel() -- a recovery may lose the writes that have not reached the survivor
	invariants.has_writes(trial, survivor)
	trial.fleet:power_off(lost)
	local warned = trial:expect("recovery", "`recover` names the nodes that may have newer data", function()
		local _, output = trial:command(survivor, "recover")
		return output:match "Not compared: (.-)%. ", output
	end)
	if select(2, warned:gsub("[^,]+", "")) ~= #lost then
		trial:fail("recovery", "%d members are down, but `recover` reports that these may have newer data: %s", #lost, warned)
	end
	trial:succeed(survivor, "recover", "--yes")
	for _, node in ipairs(lost) do trial.fleet:wipe(node) end
	trial.cluster_id = nil
	trial.fleet:start(lost)
	trial:start_writing()
end

return changes
