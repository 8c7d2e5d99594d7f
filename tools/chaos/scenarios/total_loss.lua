-- Every node of a cluster is lost, and d, e and f restore it with backup.restore = "auto" while one fault strikes.
-- Each fault starts the nodes, and may return who must form the cluster and the canary that it must hold.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local CANARY = require "tools.chaos.site".CANARY
local world = require "spec.integration.world"

local NODES = "d e f"

local function store_policy(path)
	return ('{ to = directory { path = %q }, restore = "auto", compress = "zstd" }'):format(path)
end

local function take_backup(w, canary)
	w:must_put("a", CANARY, canary)
	local run = w:beside("a", "backup")
	assert(run:exit() == 0, run:log())
	return (run:stdout():match "^(.*)%.db")
end

-- Waits for a node to log why it cannot restore, and checks that no node has.
local function blocked(w, name, text)
	w.machines[name].run:says(text)
	for node in NODES:gmatch "%S+" do assert(not w:has_log(node), node .. " restored although " .. text) end
end

local function await_backup(case, cluster_id)
	world.wait(function()
		for _, file in ipairs(fs.list(case.store) or {}) do
			local meta = file:find "%.json$" and json.decode(world.read(case.store .. "/" .. file) or "")
			if meta and meta.cluster_id == etcd.hex(cluster_id) and meta.restored_from then return true end
		end
	end, 30, "the restored cluster has a backup")
end

-- A step that went by between two polls counts as reached.
local STEPS = {
	{ "roll call", function(w, name) return w.machines[name].run:log():find "restore" end },
	{ "download", function(w, name) return w:exists(name, "data/member.staged") end },
	{ "etcdutl", function(w, name)
		return (fs.list(w.machines[name].data .. "/member.staged") or {})[2] or w:claimed(name)
	end },
	{ "claim", function(w, name) return w:claimed(name) end },
	{ "marker", function(w) return (world.read(w.root .. "/marker.json") or ""):find '"confirmed":false' end },
	{ "rename", function(w, name) return w:exists(name, "data/member/snap") end },
}

local function kill_at_each_step(site, case, names)
	local w, victim = site.world, case.victim
	site:start(NODES)
	for _, step in ipairs(STEPS) do
		site:kill_at(victim, step[1], function() return step[2](w, victim) or w:has_log(victim) end)
		site:kill(names)
		site:start(names)
	end
	site:kill_at(victim, "start", function() return w.machines[victim].run:log():find '{"level"' end)
	site:kill(names)
	site:start(names)
end

local function different_backups(site, case)
	local w, replica = site.world, case.store .. ".replica"
	world.succeed("cp", "-a", case.store, replica)
	assert(fs.remove(("%s/%s.json"):format(replica, case.newest)))
	site.options[case.victim] = { policy = { backup = store_policy(replica) } }
	site:start(NODES)
	blocked(w, case.victim, "has a different newest backup")
	assert(os.rename(replica, replica .. ".stale"))
	world.succeed("ln", "-s", case.store, replica)
end

local function damaged_backup(site, case)
	local path = case.store .. "/" .. case.newest
	local bytes = assert(world.read(path .. ".db"))
	local at = math.random(#bytes)
	world.write(path .. ".db", bytes:sub(1, at - 1) .. string.char(bytes:byte(at) ~ 1) .. bytes:sub(at + 1))
	site:start(NODES)
	for name in NODES:gmatch "%S+" do blocked(site.world, name, "the next newest backup, " .. case.older) end
	assert(fs.remove(path .. ".json"))
	return NODES, "older"
end

-- The store fails before the nodes boot, and again when one of them has begun its download.
local function store_outage(site, case)
	local w, link = site.world, case.store .. ".link"
	local function point_at(target)
		world.succeed("ln", "-s", target, link .. ".new")
		assert(os.rename(link .. ".new", link))
	end
	w.policy.backup = store_policy(link)
	point_at(w.root .. "/list.json")
	site:start(NODES)
	for name in NODES:gmatch "%S+" do blocked(w, name, "cannot be listed") end
	point_at(case.store)
	local run = w.machines[case.victim].run
	run:says "preparing to restore"
	local offset = #run:log()
	point_at(w.root .. "/list.json")
	world.wait(function() return run:log():find("cannot be listed", offset, true) or w:has_log(case.victim) end, 30,
		"the second outage is noticed")
	point_at(case.store)
end

local function full_disk(site, case)
	site:disk(case.victim, "8k")
	site:start(NODES)
	blocked(site.world, case.victim, "No space left")
	site:disk(case.victim, "1g")
end

local function old_node_first(site, case)
	local w = site.world
	site:start "a"
	world.wait(case.responds, 30, "a responds")
	site:start(NODES)
	for name in NODES:gmatch "%S+" do blocked(w, name, "is still running at " .. w:peer "a") end
	site:kill "a"
end

local function old_node_later(site, case)
	site:start(NODES)
	site:verify(NODES, "newest")
	site:start "a"
	world.wait(case.responds, 30, "a responds")
end

-- The first node to have data is left with a cluster that may never get quorum.
local function replaced_midway(site, case)
	local w, others = site.world, NODES:gsub(case.victim, "")
	for name in others:gmatch "%S+" do
		site.options[name] = { policy = { decide = [[function(f)
			local plan = steady.decide(f)
			return plan.action == "restore" and { action = "wait", reason = "held back" } or plan
		end]] } }
	end
	site:start(NODES)
	w.machines[case.victim].run:says '{"level"'
	site:kill(others)
	w:list { case.victim, "g", "h" }
	site:start "g h"
	if site.command == "run" then -- as a service manager does when `finish` fails
		w.machines[case.victim].run:says "cannot complete"
		site:kill(case.victim)
		site:start(case.victim)
	end
	return case.victim .. " g h"
end

local function second_loss(site, case)
	site:start(NODES)
	local first = site:verify(NODES, "newest")
	await_backup(case, first)
	site:kill(NODES)
	for name in NODES:gmatch "%S+" do site.world:wipe(name) end
	site:watch()
	site:start(NODES)
	assert(site:verify(NODES, "newest") ~= first, "the cluster ID was used again")
end

local function play(site, fault)
	local w = site.world
	local case = { store = w.root .. "/backups", victim = ({ "d", "e", "f" })[math.random(3)] }
	function case.responds()
		return etcd.probe { targets = { { key = "a", peer_url = w:peer "a" } }, timeout = 2 }[1].cluster_id
	end
	w.policy.backup = store_policy(case.store)
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
	local lost = w:founded "a b"
	assert(w:beside("a", "finish"):exit() == 0)
	case.older, case.newest = take_backup(w, "older"), take_backup(w, "newest")
	site:kill "a b"
	w:list({ "a", "b" }, "a")
	for name in NODES:gmatch "%S+" do w:machine(name, { volume = math.random(3) == 1 and "volume" or nil }) end
	w:list { "d", "e", "f" }
	site:watch()

	local names, canary = fault(site, case)
	local id = site:verify(names or NODES, canary or "newest")
	assert(id ~= lost, "the lost cluster's ID was used again")
	assert(w:has_log "a" and w:has_log "b", "old data was deleted")
	await_backup(case, id)
	world.wait(function()
		local marker = json.decode(world.read(w.root .. "/marker.json") or "")
		return marker and marker.confirmed and marker.cluster_id == etcd.hex(id)
	end, 30, "the marker confirms the restored cluster")
end

---@type ChaosScenario
return {
	play = play,
	faults = {
		{ "one node killed at each step", function(site, case) kill_at_each_step(site, case, case.victim) end },
		{ "all nodes killed at each step", function(site, case) kill_at_each_step(site, case, NODES) end },
		{ "different newest backups", different_backups },
		{ "a damaged newest backup", damaged_backup },
		{ "a store outage", store_outage },
		{ "a full disk", full_disk },
		{ "an old node returns before the restore", old_node_first },
		{ "an old node returns after the restore", old_node_later },
		{ "a second total loss", second_loss },
		{ "two nodes replaced midway", replaced_midway },
	},
}
