-- keep.resize on real etcd: when a member retires.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

local WAITING = 'operation_waiting{operation="resize"}'

local function metric(w, name, sample)
	local response = kept.get(w, name, "/metrics")
	return response and tonumber(response.body:match("\netcd_bootstrap_" .. sample:gsub("%p", "%%%0") .. " (%d+)"))
end

-- Waits until each node has completed three more reconcile passes.
local function passes(w, names)
	local before = {}
	for name in names:gmatch "%S+" do before[name] = metric(w, name, "turns_total") end
	for name in names:gmatch "%S+" do
		world.wait(function() return metric(w, name, "turns_total") >= before[name] + 3 end, 20, name .. " reconciles")
	end
end

describe("keep.resize", function()
	world.it("does not wait for a successor beyond a Spot deadline, although a lifecycle hook holds the instance", function(w)
		local file = w.root .. "/seconds-left"
		resizing.list(w, 3, "a b c")
		resizing.start(w, "a b")
		resizing.start(w, "c", { notice = ([[function()
			local seconds = tonumber((fs.read(%q)))
			return seconds and { at = os.time(), deadline = os.time() + seconds, why = "held", busy = function() return true end }
		end]]):format(file) })
		w:converge "a b c"
		world.write(file, "120")
		w.machines.c.run:says "held; this node will try to leave"
		passes(w, "c")
		assert.equal("a b c", w:members("a").names)
		world.write(file, "25")
		assert.equal(0, w.machines.c.run:exit(15))
		w:converge "a b"
		kept.stop_all(w, "a b")
	end)

	world.it("retires a member only if it is leaving, surplus and not paused", function(w)
		resizing.bootstrap(w, "a b c", {
			on = "function(e) log.info(('event %s %s'):format(e.kind, e.action)) end",
			backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups"),
		})
		local members, run = w:members("b").ids, w.machines.a.run
		resizing.list(w, 1, "a b c")
		passes(w, "a b c")
		assert.equal(0, metric(w, "a", WAITING))

		resizing.list(w, 3, "b c", "a")
		passes(w, "a b c")
		assert.equal(1, metric(w, "a", WAITING))
		assert.matches("waiting for a replacement node", kept.get(w, "a", "/").body)

		assert.equal(0, w:beside("a", "pause"):exit())
		resizing.list(w, 2, "b c", "a")
		run:says "[paused]"
		assert.equal(members, w:members("b").ids)
		assert.not_matches("cannot remove local member", run:log() .. w.machines.b.run:log() .. w.machines.c.run:log())

		assert.equal(0, w:beside("a", "resume"):exit())
		assert.equal(0, run:exit())
		w:converge "b c"
		assert.matches("backup before removing.*event change retire", run:log())
		assert.equal(1, #w:asides "a")
		kept.stop_all(w, "b c")
	end)
end)
