-- A `decide` that raises an error is reported before a replacement finds it.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function failing_if(condition)
	return { decide = ([[function(f)
		local plan = steady { evict_after = 1 } (f)
		if %s then print(plan.reason) end
		return plan
	end]]):format(condition) }
end

-- Logs the names of an empty node's facts, and needs those that a log in the file `args.log` has for the same action.
local COMPARING = [[function(f)
	local plan, names = steady.decide(f), {}
	if f.data_dir.state ~= "empty" or not f.cluster then return plan end
	assert(f.marker.cluster_id == f.cluster.id)
	for part, fields in pairs { f = f, me = f.me, data_dir = f.data_dir, claim = f.data_dir.claim, journal = f.journal,
		inventory = f.inventory, cluster = f.cluster, roll_call = f.roll_call, partial_list = f.partial_list } do
		for key in pairs(fields) do names[part .. "." .. key] = true end
	end
	names["f.quick"] = nil -- only some joins take that shortcut
	for name in pairs(names) do log.info(plan.action .. " has " .. name) end
	for name in (args.log and fs.read(args.log) or ""):gmatch(plan.action .. " has (%S+)") do assert(names[name], name) end
	return plan
end]]

describe("the trial of decide", function()
	world.it("has every fact of a real joiner", function(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		w.policy.approve = "function() return true end"
		w:founded "a b"
		w:list { "a", "b", "c" }
		local joiner = w:boot("c", { policy = { decide = COMPARING } })
		joiner:says "start has f.marker_tag"
		w:converge "a b c"
		world.write(w.root .. "/joiner.log", joiner:log())
		local gate = w:beside("c", "finish",
			{ "--gate", "--timeout=20", "--set", "log=" .. w.root .. "/joiner.log", policy = { decide = COMPARING } })
		assert.equal(0, gate:exit(), gate:log())
	end)
end)

describe("a decide that raises an error", function()
	world.it("closes the gate of `finish` under plain `run`, at whichever step of a join it raises", function(w)
		w:founded "a b c"
		for _, condition in ipairs {
			"true", "f.me.running", 'plan.action == "add"', "plan.own", 'plan.action == "remove" and not plan.own',
			'plan.action == "start" and f.data_dir.state == "empty"', "f.history[1]", 'plan.action == "wait"',
			'plan.action == "remove" and plan.reason:find "no longer listed"',
		} do
			for _, name in ipairs { "a", "b" } do
				local gate = w:beside(name, "finish", { "--gate", policy = failing_if(condition) })
				gate:says 'unknown name "print"'
				assert.matches("not safe to replace the next node: the policy", gate:log())
				gate:kill "TERM"
				gate:exit()
			end
		end
		assert.equal(3, w:beside("a", "finish", { "--gate", "--timeout=1", policy = failing_if "true" }):exit())
		local never = [[f.supervised or plan.learner or not require "sdk.facts".find(f.cluster.members, f.cluster.leader)]]
		for _, name in ipairs { "a", "b", "c" } do
			assert.equal(0, w:beside(name, "finish", { "--gate", policy = failing_if(never) }):exit())
		end
	end)

	world.it("is a problem on each supervisor, and does not block the update that corrects it", function(w)
		kept.founded(w, "a b c", failing_if "false")
		local function edit(name, from, to)
			local path = w.machines[name].dir .. "/policy.lua"
			world.write(path, (world.read(path):gsub(from, to)))
			w.machines[name].run:kill "HUP"
		end
		local function is_reported(name) return kept.get(w, name, "/status").body:find("the policy fails", 1, true) end
		for _, name in ipairs { "a", "b", "c" } do
			edit(name, "if false", "if true")
			w.machines[name].run:says "error: the policy fails on this node: Lua error in decide"
			world.wait(function() return is_reported(name) and kept.ready(w, name) end, 20, name .. " reports it")
		end
		w:kill "c"
		w:list { "a", "b", { "c", state = "dead" }, "d", desired = 3 }
		kept.keep(w, "d")
		w:converge "a b d"
		assert.equal(0, w:beside("d", "finish", { "--gate" }):exit())
		for _, condition in ipairs { "plan.learner", "f.keeps" } do
			local gate = w:beside("d", "finish", { "--gate", policy = failing_if(condition) })
			gate:says 'unknown name "print"'
			gate:kill "TERM"
			gate:exit()
		end
		edit("b", "if true", "if false")
		world.wait(function() return not is_reported "b" end, 20, "the problem has ended")
		assert.equal(1, select(2, w.machines.b.run:log():gsub("error: the policy fails", "")))
		kept.stop_all(w, "a b d")
	end)
end)
