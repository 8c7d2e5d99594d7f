-- growing_spec.lua - J5: many machines at once, each with its `finish`, and nobody to help them.
-- REPEAT=10 does it ten times over; then the figures are worth reading.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local fs = require "core.fs"
local task = require "core.task"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local PATIENCE <const> = 90 -- seconds
local repeats <const> = math.tointeger(tonumber(os.getenv "REPEAT" or 1))

local NEWCOMERS <const> = { "n1", "n2", "n3", "n4", "n5" }

-- The ids that were seen in any list on the way, until `over` holds.
local function watch(w, via, over)
	local seen = {}
	return task.spawn(function()
		while not over.now do
			for _, member in ipairs((w:members(via) or { all = {} }).all) do
				seen[member.id] = true
			end
			task.sleep(0.05)
		end
		return seen
	end)
end

local function grown(w, old)
	local o = { policy = { finish = "true", timeout = "300" } }
	w:founded(old)
	w:must_put("a", "k", "v")
	local list = {}
	for name in (old .. " " .. table.concat(NEWCOMERS, " ")):gmatch "%S+" do
		table.insert(list, name)
	end
	w:list(list)
	local over = {}
	local watching, begun, finishes = watch(w, "a", over), task.now(), {}
	for i, name in ipairs(NEWCOMERS) do
		w:boot(name, o)
		finishes[i] = w:beside(name, "finish", o)
	end
	w:converge(table.concat(list, " "), PATIENCE)
	local took = task.now() - begun
	over.now = true
	local ids, there = watching:join(), w:members "a"
	local count = 0
	for _ in pairs(ids) do
		count = count + 1
	end
	assert.equal(#there.all, count, "somebody was removed and added again")
	for i, name in ipairs(NEWCOMERS) do
		assert.equal(0, finishes[i]:exit(30), finishes[i]:log())
		local log = w.machines[name].run:log()
		assert.is_nil(w.machines[name].run.done)
		assert.is_falsy(log:find("member count is unequal", 1, true))
		assert.is_falsy(log:find("membership changed: removed member", 1, true))
		w:must_get(name, "k", "v")
	end
	return took
end

local function figures(times)
	table.sort(times)
	return ("%d times: min %.1f s, median %.1f s, max %.1f s"):format(#times, times[1],
		times[(#times + 1) // 2], times[#times])
end

describe("growing", function()
	for old, title in pairs { a = "one member", ["a b c"] = "three" } do
		local times = {}
		for i = 1, repeats do
			world.it(("J5 five joiners at once on %s, repeat %d"):format(title, i), function(w)
				table.insert(times, grown(w, old))
				print("    " .. figures(times))
			end)
		end
	end

	-- A young cluster refuses at once, and that is another case.
	local function takes_additions(w)
		local slot = world.wait(function()
			return cluster.add(w:client "a", w:peer "x", true)
		end, 30, "a learner is added by hand")
		assert(cluster.remove(w:client "a", slot))
	end

	-- etcd admits both only if the requests coincide.  Without its strict check, the hooks can force that order.
	world.it("two voters that were added at the same time both start, and restore quorum", function(w)
		w.etcd.extra = "{ ETCD_STRICT_RECONFIG_CHECK = 'false' }"
		w:founded "a b"
		w:list { "a", "b", "c", "d" }
		-- At each step, a node waits until the other has reached the step that `after` names.
		local hook = [[function(event)
			local step = event.kind == "plan" and fs.stat(own .. "change") and "decided" or event.kind
			if step == "plan" and event.action ~= "add" then return end
			fs.write(own .. step, "")
			while after[step] and not fs.stat(other .. after[step]) do task.sleep(0.01) end
		end]]
		local prelude = "local own, other, after = %q, %q, { plan = %q, change = 'change', output = 'decided' }\n"
		local c, d = w.root .. "/c.", w.root .. "/d."
		w:boot("c", { prelude = prelude:format(c, d, "plan"), policy = { on = hook } })
		w:boot("d", { prelude = prelude:format(d, c, "change"), policy = { on = hook } })
		w:converge("a b c d", 40)
		assert.matches("both were added at the same time", w.machines.c.run:log() .. w.machines.d.run:log(), 1, true)
	end)

	world.it("a voter whose member list became outdated just before its start joins when it is restarted", function(w)
		w.etcd.extra = "{ ETCD_STRICT_RECONFIG_CHECK = 'false' }"
		w:founded "a b c"
		w:list { "a", "b", "c", "d", "e" }
		-- Boots a node, and waits until it has stopped at an event. Deleting the returned file lets it continue.
		local function hold(name, condition)
			local path = ("%s/%s.held"):format(w.root, name)
			w:boot(name, { prelude = ("local path, held = %q, false\n"):format(path), policy = { on = ([[function(event)
				if held or not (%s) then return end
				held = fs.write(path, "")
				while fs.stat(path) do task.sleep(0.01) end
			end]]):format(condition) } })
			world.wait(function() return fs.stat(path) end, 30, name .. " is held")
			return path
		end
		local before_add = hold("e", 'event.kind == "plan" and event.action == "add"')
		local before_start = hold("d", 'event.kind == "output"')
		assert(fs.remove(before_add))
		for name in ("a b c"):gmatch "%S" do
			world.await_same(5, function() return #(w:members(name) or { all = {} }).all end)
		end
		local ids = w:members "a".ids
		assert(fs.remove(before_start))
		assert.equal(1, w.machines.d.run:exit())
		assert.is_false(w:has_log "d")
		w:await_joiners "d e"
		w:converge "a b c d e"
		assert.equal(ids, w:members "a".ids)
	end)

	-- Two of three stop in the middle of it: the leader may have written the change down, or never heard of it.
	for i = 1, repeats do
		world.it("J5 an addition whose request hangs is never taken for a no, repeat " .. i, function(w)
			w:founded "a b c"
			takes_additions(w)
			w:list { "a", "b", "c", "d" }
			local planned, go = w.root .. "/planned", w.root .. "/go"
			local run = w:boot("d", { prelude = "local held = false\n", policy = {
				finish = "true",
				on = ([[function(event)
		if event.kind == "plan" and event.action == "add" and not held then
			held = true
			fs.write(%q, "")
			while not fs.stat(%q) do task.sleep(0.05) end
		end
	end]]):format(planned, go) } })
			world.wait(function() return fs.stat(planned) end, 30, "an addition is planned")
			w:pause "b"
			w:pause "c"
			world.write(go, "")
			run:says "cannot join cluster"
			w:resume "b"
			w:resume "c"
			assert.equal(0, w:beside("d", "finish", { policy = { finish = "true" } }):exit(60))
			w:converge "a b c d"
			print("    " .. run:log():match "cannot join cluster[^\n]*")
			assert.is_nil(run.done)
			assert.is_falsy(run:log():find("member count is unequal", 1, true))
		end)
	end
end)
