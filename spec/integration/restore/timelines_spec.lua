-- Sequences of restores on real etcd: revisions, forks, returning members and registration.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local bind = require "spec.support.bind"
local cluster = require "spec.integration.cluster"
local etcd = require "core.etcd"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command, back_up, restore, start = history.command, history.back_up, history.restore, history.start

describe("a second restore", function()
	world.it("starts above a timeline that was never backed up, on every node alike", function(w)
		history.configure(w)
		local first = etcd.hex(w:founded "a")
		local older = back_up(w, "a", "older")
		back_up(w, "a", "newer")
		w:kill "a"
		w:list { "a", "b", "c" }
		local second = restore(w, "a b c", "latest", "--aside")
		start(w, "a b c")
		w:must_put("a", "k", "unsaved")
		local reached = history.revision(w, "a")
		history.kill(w, "a b c")

		w:wipe "b"
		local third = restore(w, "b a", older, "--aside")
		w:boot_all "a b"
		w:must_get("a", "k", "older")
		w:must_put("a", "k", "before c")
		history.kill(w, "a b")
		w:wipe "c"
		assert.equal(third, restore(w, "c", older))
		assert.equal(third, start(w, "a b c"))
		assert.is_true(history.revision(w, "c") > reached)
		assert.not_equal(second, third)

		local newest = back_up(w, "c")
		local names, entries = history.listed(w, "c")
		assert.same({ newest, first, third, first }, { names[3], entries[1].timeline, entries[3].timeline, entries[3].parent })
		assert.matches(("origin: restore of cluster %s from %s"):format(first, older), command(w, "c", 0, "status"), 1, true)
	end)

	world.it("of the same backup gets a new ID and higher revisions, also on a node that remembers nothing", function(w)
		history.configure(w)
		local ids = { [etcd.hex(w:founded "a")] = true }
		local name, reached = back_up(w, "a", "v"), 0
		for round = 1, 3 do
			w:kill "a"
			if round == 3 then w:wipe "a" end
			local id = restore(w, "a", name, "--aside")
			assert.equal(id, restore(w, "a", name, "--aside")) -- etcd has not run in between
			assert.is_nil(ids[start(w, "a")])
			assert.is_true(history.revision(w, "a") > reached)
			w:must_put("a", "k", "later")
			ids[id], reached = true, history.revision(w, "a")
		end
	end)

	world.it("of a file uses the state directory, or else warns and takes --min-revision", function(w)
		local file = w.root .. "/snapshot"
		w:founded "a"
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", file)
		local reached = 0
		for _ = 1, 2 do
			w:kill "a"
			restore(w, "a", file, "--aside")
			start(w, "a")
			assert.is_true(history.revision(w, "a") > reached)
			w:must_put("a", "k", "v")
			reached = history.revision(w, "a")
		end
		w:kill "a"
		w:list { "b" }
		assert.matches("--min-revision", command(w, "b", 0, "restore", file), 1, true)
		restore(w, "b", file, "--aside", "--min-revision", tostring(reached))
		start(w, "b")
		assert.is_true(history.revision(w, "b") > reached)
	end)

	world.it("of a file, or a second recovery, starts above the cluster that only the marker knows", function(w)
		local file = w.root .. "/snapshot"
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		w:founded "a b"
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", file)
		history.kill(w, "a b")
		local reached = 0
		for _, step in ipairs {
			{ "a", "recover", "--yes" }, { "b", "recover", "--yes", "--override", "marker" },
			{ "c", "restore", file, fresh = true }, { "d", "restore", file },
		} do
			if step.fresh then reached = assert(fs.remove(w.root .. "/marker.json")) and 0 end
			w:list { step[1] }
			command(w, step[1], 0, table.unpack(step, 2))
			start(w, step[1])
			assert.is_true(history.revision(w, step[1]) > reached)
			w:must_put(step[1], "k", "v")
			reached = history.revision(w, step[1])
			w:kill(step[1])
		end
	end)

	world.it("of an ancestor's backup works on a node that joined later", function(w)
		history.configure(w)
		w:founded "a"
		local name = back_up(w, "a", "v")
		w:kill "a"
		command(w, "a", 0, "recover", "--yes")
		start(w, "a")
		w:list { "a", "b" }
		w:boot "b"
		command(w, "b", 0, "finish")
		assert.matches("origin: recovery of cluster", command(w, "b", 0, "status"), 1, true)
		local reached = history.revision(w, "b")
		history.kill(w, "a b")
		w:list { "b" }
		restore(w, "b", name, "--aside")
		start(w, "b")
		assert.is_true(history.revision(w, "b") > reached)
	end)
end)

describe("a member of a replaced cluster", function()
	world.it("stays down after a recovery while the successor reboots, until it rejoins or is overridden", function(w)
		history.configure(w)
		local old = w:founded "a b c"
		w:must_put("a", "k", "old")
		history.kill(w, "a b c")
		command(w, "a", 0, "recover", "--yes")
		start(w, "a")
		for name in ("b c"):gmatch "%S" do assert.equal(4, (w:ends(name))) end
		w:kill "a"
		for name in ("b c"):gmatch "%S" do
			local status, run = w:ends(name)
			assert.equal(4, status)
			assert.matches("--override superseded", run:log(), 1, true)
		end
		assert.matches("[superseded]", command(w, "b", 4, "recover", "--yes"), 1, true)
		w:boot_all("b c", { "--override", "superseded" })
		w:must_get("b", "k", "old")
		assert.equal(old, w:members "b".cluster_id)
	end)

	world.it("waits after an automatic restore onto new addresses, which takes over its DNS records", function(w)
		if bind.missing() then return require "busted".pending(bind.missing()) end
		local server = bind.start(w.root, { ["members.test"] = "" })
		local _ <close> = setmetatable({}, { __close = function() server:stop() end })
		history.configure(w, 'restore = "auto"')
		w.policy.register = ("{ rfc2136 { server = %q, zone = 'members.test', name = 'etcd', key_file = %q } }")
			:format(server.address, w.root .. "/hmac-sha256.key")
		w:founded "a b"
		command(w, "a", 0, "finish")
		back_up(w, "a", "v")
		history.kill(w, "a b")
		w:list { "d" }
		kept.keep(w, "d")
		local id = w:converge "d"
		world.wait(function() return server:dig("A", "etcd.members.test") == w:address "d" end, 20, "DNS names d")

		w:list { "a", "b", "d" }
		for name in ("a b"):gmatch "%S" do kept.keep(w, name) end
		for name in ("a b"):gmatch "%S" do
			assert.matches("--rejoin --yes", kept.person(w, name), 1, true)
			assert.not_matches("info: starting ", w.machines[name].run:log())
		end
		for name in ("a b"):gmatch "%S" do command(w, name, 0, "recover", "--rejoin", "--yes") end
		world.invariant(assert.equal, id, w:converge "a b d")
		kept.stop_all(w, "a b d")
	end)
end)

describe("a restore beside a running cluster", function()
	local function production(w)
		local store = history.configure(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		kept.founded(w, "a")
		w.machines.a.run:says "saved backup"
		command(w, "a", 0, "finish")
		w:list({ "d" }, "d")
		return back_up(w, "a", "production"), store
	end

	world.it("forks: both clusters warn and go on, and latest is refused with both names", function(w)
		local source = production(w)
		local marker = world.read(w.root .. "/marker.json")
		assert.matches("may still be running at " .. w:peer "a", command(w, "d", 0, "restore", "latest"), 1, true)
		start(w, "d")
		local theirs = back_up(w, "d", "practice")
		assert.same(theirs .. ".db: ok", command(w, "d", 0, "backup", "--verify", "latest"):match "[^\n]*")
		local ours = back_up(w, "a", "later")
		assert.equal(marker, world.read(w.root .. "/marker.json"))
		w:stop "a"
		w:stop "d"
		for name in ("a d"):gmatch "%S" do
			local text = command(w, name, 1, "restore", "latest", "--aside")
			for _, backup in ipairs { ours, theirs } do assert.matches(backup, text, 1, true) end
		end
		local refusal = command(w, "a", 4, "recover", "--yes")
		assert.matches("holds a fork: backup " .. theirs, refusal, 1, true)
		assert.matches("No recovery can run yet: the backup store holds a fork", command(w, "a", 3, "diagnose"))
		for name in ("a d"):gmatch "%S" do kept.keep(w, name) end
		for name in ("a d"):gmatch "%S" do
			w.machines[name].run:says "clusters with a common origin"
			world.wait(function()
				return kept.get(w, name, "/metrics").body:find("\netcd_bootstrap_timeline_forked 1\n", 1, true)
			end, 20, name .. " reports the fork")
			world.await_match('\netcd_bootstrap_problem{cause="split%-brain"[^\n]* 1\n',
				function() return kept.get(w, name, "/metrics").body end)
			assert.matches('"cause":"split%-brain","detail"', command(w, name, 0, "status", "--json"))
		end
		w:must_get("a", "k", "later")
		kept.stop_together(w, "a d")

		restore(w, "a", source, "--aside") -- naming a backup settles the fork
		start(w, "a")
		local settled = back_up(w, "a", "settled")
		w:kill "a"
		assert.matches(settled .. " was restored", command(w, "a", 0, "restore", "latest", "--aside"), 1, true)
	end)

	world.it("that could not reach it takes the marker, but neither blocks a join nor becomes latest", function(w)
		history.configure(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		local id = w:founded "a"
		back_up(w, "a", "production")
		w:kill "a"
		w:list({ "d" }, "d")
		restore(w, "d", "latest", "--token", "practice")
		start(w, "d")
		back_up(w, "d", "practice")
		w:kill "d"
		start(w, "a")
		back_up(w, "a") -- without a write
		w:list { "a", "b" }
		w:boot "b"
		command(w, "b", 0, "finish")
		world.invariant(assert.equal, id, w:converge "a b")
		history.kill(w, "a b")
		assert.matches("common origin", command(w, "a", 1, "restore", "latest", "--aside"), 1, true)
	end)

	world.it("leaves no trace with --drill", function(w)
		local _, store = production(w)
		local before = { fs.list(store), world.read(w.root .. "/marker.json") }
		restore(w, "d", "latest", "--drill")
		w.policy.register = '{ function() error "a drill must not register" end }'
		local run = kept.keep(w, "d")
		w:must_get("d", "k", "production")
		kept.keeper(w, "d")
		assert.not_matches("register", command(w, "d", 0, "finish"))
		assert.matches("--drill", command(w, "d", 1, "backup"), 1, true)
		assert.is_true(json.decode(kept.get(w, "d", "/status").body).supervise.keeper)
		kept.stop_together(w, "a d")
		assert.same(before, { fs.list(store), world.read(w.root .. "/marker.json") })
		assert.not_matches("etcd%-bootstrap: warn", run:log())
	end)

	world.it("stays a drill on a node that joins it, but not in a real restore of its snapshot", function(w)
		local _, store = production(w)
		kept.stop_all(w, "a")
		local before = fs.list(store)
		restore(w, "d", "latest", "--drill")
		w.policy.marker = nil -- it names the production cluster, so no node would join
		w.policy.register = '{ function() error "the registrar ran" end }'
		kept.keep(w, "d")
		kept.keeper(w, "d")
		for _, name in ipairs { "d", "e" } do w:list({ "d", "e" }, name) end
		local run = kept.keep(w, "e")
		w:converge "d e"
		world.wait(function()
			cluster.call(w:client "d", "/v3/maintenance/transfer-leadership", { targetID = w:members("d").by.e.id })
			return kept.keepers(w, "e")[1]
		end, 20, "e is the coordinator")
		assert.matches("--drill", command(w, "e", 1, "backup"), 1, true)
		assert.not_matches("registrar ran", command(w, "e", 0, "finish"))
		local snapshot = w.root .. "/drill.db"
		world.succeed("etcdctl", "--endpoints", w:client "e", "snapshot", "save", snapshot)
		kept.stop_together(w, "d e")
		assert.not_matches("registrar ran", run:log())
		assert.same(before, fs.list(store))

		w:list({ "f" }, "f")
		restore(w, "f", snapshot)
		w:boot "f"
		w:must_work "f"
		assert(os.remove(w:machine "f".data .. ".state/timelines.json")) -- it now knows as little as a joiner
		assert.matches("registrar ran", command(w, "f", 0, "finish", "--timeout", "1"))
	end)
end)
