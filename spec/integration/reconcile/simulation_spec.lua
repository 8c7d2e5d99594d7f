-- Plays generated scenarios on the model and on real etcd, and compares the members after every event.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local policies = require "config.load"
local scenario = require "testing.scenario"
local testing = require "testing.kit"
local world = require "spec.integration.world"

local SCENARIOS, SEED, MAX_EVENTS = 10, 1, 4

local function describe_state(voters, healthy)
	table.sort(voters)
	table.sort(healthy)
	return ("voters: %s; healthy: %s"):format(table.concat(voters, " "), table.concat(healthy, " "))
end

-- Returns the model's state after each event, or nil if the real cluster cannot be compared with it: these tests
-- cannot partition the network, and which of two empty nodes joins first is a race.
local function predict(events)
	local cluster, states = testing.cluster {}, {}
	cluster:run "1m"
	for i, event in ipairs(events) do
		if event[1] == "partition" then return nil end
		cluster[event[1]](cluster, event[2], event[3])
		local empty, healthy = 0, {}
		for _, node in ipairs(cluster.world.nodes) do empty = empty + ((node.stopped or node.wal) and 0 or 1) end
		if empty > 1 then return nil end
		cluster:run "30m"
		for _, node in ipairs(cluster.world.nodes) do
			if node.etcd and cluster:has_quorum() then table.insert(healthy, node.name) end
		end
		states[i] = describe_state(cluster:voters(), healthy)
	end
	return states
end

local function voters_at(w, name)
	local response = http.request { url = w:peer(name) .. "/members", timeout = 2 }
	local members, voters = response and response.status == 200 and json.decode(response.body), {}
	if type(members) ~= "table" then return nil end
	for i, member in ipairs(members) do voters[i] = member.isLearner and "(learner)" or member.name end
	return voters
end

-- Returns whether every running etcd reports this state. A new member replays old member lists, so one is not enough.
local function agrees(w, nodes, expected)
	local healthy, lists = {}, {}
	for name, node in pairs(nodes) do
		if node.running and w:health(name) then table.insert(healthy, name) end
	end
	for name, node in pairs(nodes) do lists[#lists + 1] = node.running and voters_at(w, name) or nil end
	for _, voters in ipairs(lists) do
		if describe_state(voters, healthy) ~= expected then return false, describe_state(voters, healthy) end
	end
	return lists[1] ~= nil or expected:find "healthy: $", "no etcd responds"
end

-- Returns the events of testing.cluster, for real nodes.
local function real_events(w, nodes)
	local provider, events = { desired = 3 }, {}
	local function publish()
		if provider.down then return assert(fs.write(w.root .. "/list.json", "not a list")) end
		local entries = { desired = provider.desired }
		for name, node in pairs(nodes) do
			if node.state then table.insert(entries, { name, state = node.state }) end
		end
		w:list(entries)
	end
	function events.start(name)
		kept.keep(w, name)
		nodes[name].running = true
	end
	function events.stop(name)
		if nodes[name].running then w:stop(name) end
		nodes[name].running = false
	end
	function events.launch(name, fields)
		local predecessor = fields and string.char(96 + tonumber(fields.address:match "%d+$") - 10)
		w:machine(name, { address = predecessor and w:address(predecessor) })
		nodes[name] = { state = "live" }
		publish()
		events.start(name)
	end
	function events.terminate(name, options)
		events.stop(name)
		nodes[name].state = not options and "dead" or nil
		publish()
	end
	function events.wipe(name)
		local running = nodes[name].running
		events.stop(name)
		w:wipe(name)
		if running then events.start(name) end
	end
	function events.leaving(name)
		nodes[name].state = "leaving"
		publish()
	end
	function events.provider(state)
		provider.down = state == "down"
		publish()
	end
	function events.resize(size)
		provider.desired = size
		publish()
	end
	return events
end

local function compare(w, events, states)
	local nodes = {}
	for name in ("abc"):gmatch "." do nodes[name] = { state = "live", running = true } end
	kept.founded(w, "a b c")
	local real = real_events(w, nodes)
	for i, event in ipairs(events) do
		real[event[1]](event[2], event[3])
		world.wait(function() return agrees(w, nodes, states[i]) end, 30, ("%s, after event %d"):format(states[i], i))
	end
	for name in pairs(nodes) do real.stop(name) end
end

describe("the model agrees with real etcd", function()
	local setup = { policy = assert(policies.of("steady", { discover = next })), nodes = 3, within = 3600, overrides = {} }
	local run, found, seen = 0, 0, {}
	while found < SCENARIOS do
		run = run + 1
		local events, words = scenario.random(setup, SEED, run).events, {}
		for i, event in ipairs(events) do words[i] = ("%s %s"):format(event[1], event[2]) end
		local title = table.concat(words, ", ")
		local kinds = title:gsub(" %w%f[%W]", "")
		local states = #events >= 3 and #events <= MAX_EVENTS and not seen[kinds] and predict(events)
		if states then
			found, seen[kinds] = found + 1, true
			world.it("after " .. title, function(w) compare(w, events, states) end)
		end
	end
end)
