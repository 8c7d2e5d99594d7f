-- An operator follows the first advice of `diagnose` after a disaster, on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local damage = require "spec.integration.damage"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command = history.command

local function output(w, name, verb, ...)
	local run = w:beside(name, verb, { ... })
	run:exit(60)
	return run:stdout()
end

local function diagnosis(w, name)
	return json.decode(output(w, name, "diagnose", "--json"))
end

local function confirm(w, name, printed)
	return history.follow(w, name, 0, ("`%s --yes`"):format(printed))
end

describe("the first advice", function()
	world.it("recovers beside two damaged nodes, which then rejoin", function(w)
		history.configure(w)
		w.policy.backup = nil
		kept.founded(w, "a b c")
		w:must_put("a", "k", "precious")
		w:must_put("a", "later", "write")
		w:must_get("b", "later", "write")
		kept.stop_all(w, "b c")
		damage.flip_wal(w:machine "b".data .. "/member/wal", "precious")
		world.succeed("rm", "-r", w:machine "c".data .. "/member/wal")
		for name in ("b c"):gmatch "%S+" do kept.keep(w, name):says "Waiting for an operator" end
		assert.matches("start the restored or recovered cluster", command(w, "b", 4, "recover", "--rejoin", "--yes"))
		local step = diagnosis(w, "b").next_step
		confirm(w, step.node, step.command)
		for name in ("b c"):gmatch "%S+" do history.follow(w, name, 0, diagnosis(w, name).advice[1]) end
		w:converge "a b c"
		w:must_get("c", "k", "precious")
		assert.equal(1, #w:asides "b")
	end)

	local MOMENTS = {
		["at the first write"] = function() return true end,
		["once the others have moved their data aside"] = function(w) return w:asides "b"[1] and w:asides "c"[1] end,
		["once another node has joined"] = function(w) return w:asides "b"[1] and kept.ready(w, "b") end,
	}
	for moment, has_come in pairs(MOMENTS) do
		world.it("leads out if the node of `restore --cluster` is terminated " .. moment, function(w)
			history.configure(w)
			kept.founded(w, "a b c")
			local name = history.back_up(w, "a", "before")
			w:must_put("a", "k", "accident")
			local run = w:beside("a", "restore", { name, "--cluster", "--yes" })
			run:says("the old data is kept", 60)
			w:must_put("a", "first", "write")
			world.wait(function() return has_come(w) end, 60, moment, 0.01)
			run:kill "KILL"
			w:kill "a"
			w:list { { "a", state = "dead" }, "b", "c", desired = 2 }
			local found = world.wait(function()
				local found = diagnosis(w, "c")
				return (found.cluster_command or kept.ready(w, "c")) and found, found.advice[1]
			end, 60, "c prints a command, unless it has become a voter in time")
			local node = (found.next_step or {}).node or found.advice[1]:match "` on node (%l)%. Without" or "c"
			if found.cluster_command then confirm(w, node, found.cluster_command) end
			w:converge "b c"
			w:must_get("c", "k", "before")
		end)
	end
end)
