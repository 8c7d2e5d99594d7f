-- facts_spec.lua - PA1, PA2: the facts that testing.facts makes of a few words are those of a look at such a world, and what
-- steady and the gate say to them is what a run hears.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local steady = require "policies.steady"
local testing = require "testing.kit"
local world = require "spec.integration.world"

local POLICY = { decide = "function(f) log.info('FACTS ' .. json.encode(f)) return steady.decide(f) end", timeout = "1" }

-- What differs from one look to the next, and says nothing of the world.
local PASSING = { sent = true, at = true, read = true, same_since = true, clock = true, now = true, applied = true, version = true,
	cluster_version = true, path = true, source = true, etcd_version = true, counts = true, db_size = true, raft_index = true,
	db_size_in_use = true, revision = true, clock_offset = true }
PASSING.serving = not tostring(world.etcd_version()):find "^3%.4" -- later versions do not respond in time without quorum

-- A copy without it.  Without quorum an etcd says that it is not healthy, or from 3.5 on nothing in time.  Who leads is
-- "one", and it is asked first; of the lists, the one of whoever has applied most says which machine each member is.
local function lasting(value, in_lists)
	if type(value) ~= "table" then return value end
	local out = {}
	for key, one in pairs(value) do
		local passing = PASSING[key] or in_lists and key == "instance" or key == "why" and value.verdict == "no-quorum"
		if not passing then out[key] = lasting(one, in_lists or key == "lists" or key == "probes") end
		if key == "leader" then out[key] = "one" end
		if key == "endpoints" then table.sort(out[key]) end
	end
	return out
end

-- The interfaces of the machine that looks are in its facts alone.
local function plain(facts)
	local made = lasting(json.decode(json.encode(facts)))
	made.me.addresses = nil
	if made.previous_cluster then -- the command names the policy file
		made.restore_command = made.restore_command:match "^etcd%-bootstrap restore "
		made.previous_cluster.advice = made.previous_cluster.advice:gsub("`.*`", "COMMAND")
		made.previous_cluster.steps[1] = made.previous_cluster.steps[1]:gsub("`etcd%-bootstrap restore [^`]*`", "COMMAND")
	end
	return made
end

-- Whether every etcd has applied by now that all members have started.
local function quiet(seen)
	for _, cluster in ipairs(seen.clusters) do
		for _, list in ipairs(cluster.lists) do
			for _, member in ipairs(list) do
				if not member.started then return false end
			end
		end
	end
	return true
end

-- What a plan on machine d sees, and what it prints.
local function look(w)
	local seen, said
	world.wait(function()
		local run = w:boot("d", { verb = "plan", policy = POLICY, "--json" })
		run:exit(20)
		for text in run:log():gmatch "FACTS ([^\n]+)" do seen = json.decode(text) end
		said = json.decode(run:stdout())
		return quiet(seen)
	end, 20, "every etcd knows that all members have started")
	return seen, said
end

describe("testing.facts", function()
	world.it("makes what a look at such a world sees", function(w)
		local machines = {}
		for name in ("abcd"):gmatch "." do machines[name] = { address = w:address(name) } end
		local function compare(words)
			words.me, words.machines, words.list, words.etcd = "d", machines, { source = "static" }, { token = "world-" .. w.net }
			local seen, said = look(w)
			words.now = seen.now
			local made = testing.facts(words)
			assert.same(plain(seen), plain(made))
			made.journal = seen.journal -- since when somebody is dead, this machine has only just learnt
			local plan = steady.decide(made)
			local _, _, rule = testing.judge(made, plan)
			assert.same({ said.action, said.rule ~= json.null and said.rule or nil }, { plan.action, rule })
		end

		w:list { "a", "b", "c", "d" }
		w:boot_all "a b c"
		for name in ("abc"):gmatch "." do w.machines[name].run:says "waiting for d" end
		compare {}

		for name in ("abc"):gmatch "." do w:kill(name) end
		w:founded "a b c"
		w:list { "a", "b", "c", "d", desired = 3 }
		compare { members = { "a", "b", "c" }, desired = 3 }

		w:stop "c"
		w:list { "a", "b", { "c", state = "dead" }, "d", desired = 3 }
		machines.c.state = "dead"
		compare { members = { "a", "b", "c" }, answers = { c = "refused" }, desired = 3 }

		w:stop "b"
		compare { members = { "a", "b", "c" }, answers = { b = "refused", c = "refused" }, desired = 3 }
	end)
end)
