-- An operator follows the first advice of `diagnose` after a disaster, on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local damage = require "spec.integration.damage"
local etcd = require "core.etcd"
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

local function await_advice(w, name, pattern)
	world.await_match(pattern, function() return diagnosis(w, name).advice[1] end)
end

local function confirm(w, name, printed)
	return history.follow(w, name, 0, ("`%s --yes`"):format(printed))
end

-- Runs the command that a node advises, if any. Returns whether the node is ready, and its advice.
local function follow_advice(w, name)
	local found = diagnosis(w, name)
	local step, line = found.next_step or {}, found.advice[1]
	local printed = step.command or line:match "run `(etcd%-bootstrap re[^`]*)`"
	if printed then confirm(w, step.node or line:match "` on node (%l)%. Without" or name, (printed:gsub(" %-%-yes$", ""))) end
	return found.supervise.state == "run" and kept.ready(w, name), line
end

describe("a restore on one node only", function()
	local function finish(w, ...)
		for _, text in ipairs { output(w, "a", "diagnose"), output(w, "a", "status"), w.machines.a.run:log() } do
			world.invariant(assert.not_matches, "member away", text)
			assert.not_matches("no restore is needed", text)
		end
		assert.matches("b, c still need", output(w, "a", "status"))
		history.kill(w, "a b c")
		local id = history.restore(w, "b c", ...)
		for name in ("a b c"):gmatch "%S+" do kept.keep(w, name) end
		assert.equal(id, etcd.hex(w:converge "a b c"))
		w:must_get("b", "k", "before")
	end

	world.it("is reported on every node, before and after the old members regain quorum", function(w)
		history.configure(w)
		kept.founded(w, "a b c")
		local name = history.back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		kept.stop_all(w, "a b c")
		history.restore(w, "a", name, "--aside")
		await_advice(w, "a", "every node needs backup .*are then lost")
		await_advice(w, "b", "b still needs backup")
		kept.keep(w, "a"):says "starting etcd"
		kept.keep(w, "b")
		kept.keep(w, "c")
		history.back_up(w, "b", "later")
		for node in ("a b"):gmatch "%S+" do
			await_advice(w, node, "b, c still need backup .*are then lost")
			w.machines[node].run:says("b, c still need backup " .. name, 60)
		end
		finish(w, name, "--aside")
	end)

	world.it("keeps the restored data without a store or a supervisor, if the old members start first", function(w)
		local store = history.configure(w)
		w:founded "a b c"
		local file = ("%s/%s.db"):format(store, history.back_up(w, "a", "before"))
		w:must_put("a", "k", "accident")
		history.kill(w, "a b c")
		w.policy.backup = nil
		w:wipe "a"
		history.restore(w, "a", file)
		w:boot_all "b c"
		w:must_work "b"
		w:must_work "c"
		w:boot "a":says "b, c still need the backup file"
		await_advice(w, "a", "b, c still need")
		finish(w, file, "--aside")
	end)

	world.it("is recognised by an old member without a store", function(w)
		local store = history.configure(w)
		w:founded "a b c"
		local file = ("%s/%s.db"):format(store, history.back_up(w, "a", "before"))
		history.kill(w, "a b c")
		w.policy.backup = nil
		history.restore(w, "a", file, "--aside")
		w:boot "a":says "starting etcd"
		w:boot_all "b c"
		await_advice(w, "b", "the restore on a is unfinished.*b, c still need")
	end)

	world.it("is not assumed once a majority was restored, even if one of them has since lost its disk", function(w)
		history.configure(w)
		w:founded "a b c"
		local name = history.back_up(w, "a", "before")
		history.kill(w, "a b c")
		history.restore(w, "a b", name, "--aside")
		w:wipe "b"
		w:boot "b":says "wait"
		local text = output(w, "c", "diagnose")
		world.invariant(assert.not_matches, "unfinished", text)
		assert.matches("what to do:\n[^\n]*Start the service on a, c", text)
	end)

	world.it("is reported beside empty nodes", function(w)
		history.configure(w)
		w:founded "a b c"
		history.back_up(w, "a", "before")
		history.kill(w, "a b c")
		for name in ("a b c"):gmatch "%S+" do w:wipe(name) end
		history.restore(w, "a", "latest")
		w:boot_all "a b c"
		for name in ("a b"):gmatch "%S+" do await_advice(w, name, "b, c still need backup") end
		finish(w, "latest")
	end)
end)

describe("the JSON field cluster_command", function()
	world.it("restores a cluster whose databases are all damaged, and whose supervisors wait", function(w)
		history.configure(w)
		kept.founded(w, "a b c")
		history.back_up(w, "a", "before")
		history.kill(w, "a b c")
		for name in ("a b c"):gmatch "%S+" do
			damage.write_at(w:machine(name).data .. "/member/snap/db", 0, ("x"):rep(8192))
			kept.keep(w, name)
		end
		for name in ("a b c"):gmatch "%S+" do kept.person(w, name) end
		local found = diagnosis(w, "a")
		assert.is_string(found.cluster_command, json.encode(found))
		confirm(w, "a", found.cluster_command)
		w:converge "a b c"
		w:must_get("c", "k", "before")
	end)
end)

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
			if moment:find "another node" then kept.kill(w.machines.c.run.pid, "STOP") end
			w:must_put("a", "first", "write")
			world.wait(function() return has_come(w) end, 60, moment, 0.01)
			run:kill "KILL"
			w:kill "a"
			w:list { { "a", state = "dead" }, "b", "c", desired = 2 }
			kept.kill(w.machines.c.run.pid, "CONT")
			world.wait(function() return follow_advice(w, "c") end, 120, "c is ready")
			w:converge "b c"
			w:must_get("c", "k", "before")
		end)
	end

	world.it("recovers the successor of `restore --cluster` so that a node that is still stopped joins too", function(w)
		history.configure(w)
		kept.founded(w, "a b c")
		local name = history.back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		local run = w:beside("a", "restore", { name, "--cluster", "--yes" })
		w.machines.c.run:says("this node stops etcd", 60)
		kept.kill(w.machines.c.run.pid, "STOP")
		w.machines.b.run:says("promoting it", 60)
		world.wait(function() return kept.ready(w, "b") end, 60, "b is a voter")
		w:must_put("b", "first", "write")
		run:kill "KILL"
		w:kill "a"
		w:list { { "a", state = "dead" }, "b", "c", desired = 2 }
		kept.kill(w.machines.c.run.pid, "CONT")
		w.machines.c.run:says("etcd is stopped, because", 60)
		await_advice(w, "c", "recover.*` on node b")
		local printed = world.wait(function() return (diagnosis(w, "b").next_step or {}).command end, 60, "a command on b")
		assert.matches("recover .*%-%-cluster", printed)
		confirm(w, "b", printed)
		w:converge "b c"
		w:must_get("c", "first", "write")
		assert.equal(1, #w:asides "c")
	end)

	world.it("keeps a rollback whose node is terminated, although a survivor has missed the order", function(w)
		history.configure(w)
		kept.founded(w, "a b c")
		local name = history.back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		w:must_get("b", "k", "accident")
		kept.stop_all(w, "b")
		local run = w:beside("a", "restore", { name, "--cluster", "--yes" })
		world.wait(function() return w:asides "c"[1] end, 60, "c has moved its data aside", 0.01)
		run:kill "KILL"
		history.kill(w, "a c")
		w:wipe "c"
		w:list { { "a", state = "dead" }, "b", "c", desired = 2 }
		for node in ("b c"):gmatch "%S+" do kept.keep(w, node):says "wait" end
		for node in ("b c"):gmatch "%S+" do
			local printed = world.wait(function() return diagnosis(w, node).cluster_command end, 60, "a command on " .. node)
			assert.matches("^etcd%-bootstrap restore ", printed)
		end
		assert.matches("A recovery undoes that rollback", output(w, "b", "recover"))
		world.wait(function() return follow_advice(w, "b") end, 120, "b is ready")
		w:converge "b c"
		w:must_get("c", "k", "before")
	end)
end)
