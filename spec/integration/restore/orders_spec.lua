-- `restore --cluster`, `restore --cancel` and `recover --cluster` on real etcd. Partitions, and a kill at every step, are
-- in the disaster test.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command, back_up = history.command, history.back_up

local function pids(w, names)
	local list = {}
	for name in names:gmatch "%S+" do list[name] = kept.child(w, name) end
	return list
end

local function has_order(w, name)
	return fs.stat(w:machine(name).data .. ".state/order.json") ~= nil
end

describe("restore --cluster", function()
	world.it("rolls a healthy cluster back, and a node that was off joins when it returns", function(w)
		history.configure(w)
		local old = kept.founded(w, "a b c")
		local name = back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		local before = pids(w, "a b c")
		assert.matches("%-%-to%-time", command(w, "b", 4, "restore", "latest", "--cluster", "--yes"))
		local preview = command(w, "b", 4, "restore", name, "--cluster")
		assert.matches("Every write after that point is lost.*is at revision.*c +stops, and joins", preview)
		assert.matches("locks and leader elections return to the restored point too[^\n]*docs/guides/clients.md#", preview)
		assert.same(before, pids(w, "a b c"))
		w:list({ "b", "c" }, "c")
		w:stop "c"
		kept.keep(w, "c")
		world.wait(function() return kept.ready(w, "c") end, 30, "c is ready")
		assert.matches("node c could not join.*too small a size", command(w, "b", 4, "restore", name, "--cluster", "--yes"))
		w:list({ "a", "b", "c" }, "c")
		assert.is_false(has_order(w, "b"))

		history.kill(w, "c")
		w:must_put("b", "k", "accident") -- after any election
		local run = w:beside("b", "restore", { name, "--cluster", "--yes", "--timeout", "120" })
		run:says("these nodes are not voters yet: c", 120)
		run:kill "KILL"
		w:must_get("a", "k", "before")
		w:must_put("a", "k", "after")
		assert.matches("Nothing was restored.*not voters yet: c",
			command(w, "b", 3, "restore", name, "--cluster", "--yes", "--timeout", "1"))
		command(w, "a", 4, "restore", "--cancel")
		kept.keep(w, "c")
		local repeated = command(w, "b", 0, "restore", name, "--cluster", "--yes")
		assert.matches("Nothing was restored", repeated)
		assert.not_equal(old, w:converge "a b c")
		w:must_get("c", "k", "after")
		for node in ("a b c"):gmatch "%S+" do assert.equal(1, #w:asides(node)) end
		history.follow(w, "b", 0, repeated)
		w:must_get("c", "k", "before")
	end)

	world.it("stops no serving cluster for an order that NOSPACE kept out of Raft, once its command has gone", function(w)
		history.configure(w)
		local old = kept.founded(w, "a b c")
		local name = back_up(w, "a", "before")
		w:lead("b", "a b c")
		history.alarm(w, "a", "ACTIVATE", "NOSPACE")
		local function signal_supervisors(signal)
			for node in ("b c"):gmatch "%S+" do kept.kill(w.machines[node].run.pid, signal) end
		end
		local before = pids(w, "b c")
		signal_supervisors "STOP"
		local run = w:beside("a", "restore", { name, "--cluster", "--yes" })
		w.machines.a.run:says("stopping etcd because an operator", 60)
		run:kill "KILL"
		history.kill(w, "a")
		signal_supervisors "CONT"
		assert.matches("nothing to cancel", command(w, "b", 0, "restore", "--cancel"))
		kept.keep(w, "a"):says("was cancelled", 20)
		w:must_get("a", "k", "before")
		assert.same(before, pids(w, "b c"))

		command(w, "a", 0, "restore", name, "--cluster", "--yes")
		assert.not_equal(old, w:converge "a b c")
	end)

	world.it("cannot be cancelled once a lost node has recorded the successor, and advises the restore", function(w)
		history.configure(w)
		local hold = w.root .. "/hold"
		w.policy.exec = ([[{ "sh", "-c", 'test -e "$0" && exec sleep 600; exec "$1"', %q, %q }]]):format(hold, world.etcd)
		kept.founded(w, "a b c")
		local name = back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		world.write(hold, "")
		local run = w:beside("a", "restore", { name, "--cluster", "--yes" })
		run:says("it has no quorum yet", 60)
		run:kill "KILL"
		history.kill(w, "a")
		w:list { { "a", state = "dead" }, "b", "c", desired = 2 }
		assert(fs.remove(hold))
		world.write(w.root .. "/marker", "unreadable")
		world.await_match("may have served", function() -- until b has stopped, the refusal names b instead
			local doubtful = w:beside("c", "restore", { "--cancel",
				policy = { backup = "nil", marker = ("file { path = %q }"):format(w.root .. "/marker") } })
			assert.equal(4, doubtful:exit(60), doubtful:log())
			return doubtful:log()
		end)
		history.follow(w, "b", 0, world.await_match("`etcd%-bootstrap restore %S+%.lua", function()
			return command(w, "b", 4, "restore", "--cancel") -- c does not respond while it stops etcd
		end))
		w:must_get("c", "k", "before")
		assert.is_true(history.revision(w, "c") > 2000000000)
	end)

	world.it("needs a majority and every supervisor, and works without quorum and without data", function(w)
		history.configure(w)
		local old = kept.founded(w, "a b c")
		local name = back_up(w, "a", "before")
		w:must_put("a", "k", "accident")
		command(w, "c", 0, "pause")
		world.wait(function() return kept.status(w, "c").paused end, 30, "c is paused")
		assert.matches("c cannot take part", command(w, "a", 4, "restore", name, "--cluster", "--yes", "--timeout", "1"))
		assert.is_false(has_order(w, "a"))
		command(w, "c", 0, "resume")

		assert.matches("nothing to cancel", command(w, "a", 0, "restore", "--cancel"))
		world.invariant(assert.equal, old, w:converge "a b c")

		history.kill(w, "b c")
		assert.matches("too few nodes respond.*%-%-aside", command(w, "a", 4, "restore", name, "--cluster", "--yes"))
		for node in ("b c"):gmatch "%S+" do
			w:wipe(node)
			kept.keep(w, node)
			w.machines[node].run:says("no quorum", 60)
		end
		assert.matches("node a has newer data", command(w, "b", 4, "restore", "latest", "--cluster", "--yes"))
		command(w, "b", 0, "restore", name, "--cluster", "--yes")
		w:must_get("a", "k", "before")

		history.kill(w, "a b c")
		for node in ("a b c"):gmatch "%S+" do
			w:wipe(node)
			kept.keep(w, node)
		end
		for node in ("a b c"):gmatch "%S+" do w.machines[node].run:says("latest --cluster --yes", 60) end
		command(w, "c", 0, "restore", "latest", "--cluster", "--yes")
		w:must_get("a", "k", "before")
	end)
end)

describe("recover --cluster", function()
	world.it("has the other survivor rejoin by itself", function(w)
		history.configure(w)
		local old = kept.founded(w, "a b c d")
		w:must_put("a", "k", "kept")
		history.kill(w, "c d")
		assert.matches("too few nodes respond.*recover", command(w, "a", 4, "recover", "--cluster", "--yes"))
		w:list { "a", "b" }
		command(w, "a", 0, "recover", "--cluster", "--yes")
		assert.not_equal(old, w:converge "a b")
		w:must_get("b", "k", "kept")
		assert.equal(1, #w:asides "b")
	end)
end)
