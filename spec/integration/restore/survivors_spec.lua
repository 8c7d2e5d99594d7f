-- Which data counts after a loss of quorum, on real etcd: stale survivors, joiners without data, and backups.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command, back_up = history.command, history.back_up

local function diagnosis(w, name)
	local run = w:beside(name, "diagnose", { "--json" })
	run:exit()
	return json.decode(run:stdout())
end

describe("recover", function()
	world.it("refuses on a survivor that is older than a backup, and prints a restore command that works", function(w)
		local store = history.configure(w)
		w:founded "a b c"
		w:must_put("c", "k", "stale")
		w:stop "c"
		for i = 1, 20 do w:must_put("a", "k", tostring(i)) end
		local name = back_up(w, "a", "saved")
		history.kill(w, "a b")
		assert.matches("Not compared: [^.]*a[^.]*%. They may have newer data than the backup", command(w, "c", 4, "recover"))
		assert.matches("First run `diagnose` on each that is up", command(w, "c", 4, "recover"))
		w:list { { "a", state = "dead" }, { "b", state = "dead" }, "c", desired = 1 }
		for _, flags in ipairs { {}, { "--yes" } } do
			local refusal = command(w, "c", 4, "recover", table.unpack(flags))
			assert.matches("backup " .. name .. " has newer data", refusal, 1, true)
			assert.matches("[survivors]", refusal, 1, true)
			assert.matches("loses every write after the backup", refusal)
			assert.not_matches("Not compared", refusal)
		end
		local found = diagnosis(w, "c")
		assert.equal(json.null, found.recover)
		assert.matches("loses every write after backup", found.command_risk)
		assert.not_matches("Not compared", found.command_risk)

		assert(fs.rename(store, store .. ".away"))
		assert(fs.write(store, ""))
		assert.matches("cannot be checked.*dry run", command(w, "c", 4, "recover"))
		assert(fs.remove(store) and fs.rename(store .. ".away", store))

		assert.matches("move %S+/member away", found.next_step.first)
		assert.not_matches("aside", found.next_step.command)
		assert.equal(0, w:process("c", { "sh", "-c", world.binary .. found.restore_command:match " .*" }):exit())
		history.start(w, "c")
		w:must_get("c", "k", "saved")
	end)

	world.it("warns beside a survivor with a longer WAL, and with --cluster sends the operator there", function(w)
		history.configure(w)
		w.policy.backup = nil
		kept.founded(w, "a b c d")
		w:lead("c", "a b c d")
		w:kill "a"
		assert(w:put("c", "k", "acknowledged"))
		history.kill(w, "b c d")
		w:list { "a", "b", { "c", state = "dead" }, { "d", state = "dead" }, desired = 2 }
		kept.keep(w, "a"):says "starting etcd"
		assert.matches("any of a, b may have.*Compare the WALs.*%-%-cluster", command(w, "a", 4, "recover"))
		kept.keep(w, "b"):says "starting etcd"
		assert.matches("node b is further ahead", command(w, "a", 4, "recover", "--cluster", "--yes"))
		command(w, "b", 0, "recover", "--cluster", "--yes")
		w:must_get("a", "k", "acknowledged")
	end)

	world.it("refuses after a rollback of the disk while a backup from before it holds more", function(w)
		history.configure(w)
		w:founded "a"
		back_up(w, "a", "early")
		w:stop "a"
		local data = w:machine "a".data
		world.succeed("cp", "-a", data, data .. ".image")
		history.start(w, "a")
		for i = 1, 20 do w:must_put("a", "k", tostring(i)) end
		local fuller = back_up(w, "a")
		w:stop "a"
		world.succeed("sh", "-c", 'rm -r "$0" && mv "$0.image" "$0"', data)
		history.start(w, "a")
		back_up(w, "a", "after the rollback")
		w:stop "a"
		assert.matches("backup " .. fuller .. " has newer data", command(w, "a", 4, "recover", "--yes"), 1, true)
	end)

	world.it("names a fuller backup from before the cluster was bootstrapped again, without recommending it", function(w)
		history.configure(w)
		w:founded "a"
		for i = 1, 20 do w:must_put("a", "k", tostring(i)) end
		local fuller = history.redate(w, back_up(w, "a"), os.time() - 600)
		w:kill "a"
		w:wipe "a"
		w.policy.rebootstrap = "true"
		w:founded "a"
		back_up(w, "a", "new")
		w:stop "a"
		assert.matches("fork: backup " .. fuller, command(w, "a", 4, "recover", "--yes"), 1, true)
		assert.is_string(diagnosis(w, "a").recover)
	end)

	world.it("compares the backup with what the WAL holds, not only with the database", function(w)
		history.configure(w)
		w:machine "a".env.ETCD_BACKEND_BATCH_INTERVAL = "1h"
		w:founded "a b c"
		w:pause "a"
		local name = back_up(w, "b", "saved")
		w:resume "a"
		w:must_put("a", "k", "only in the WAL")
		history.kill(w, "a b c")
		assert.matches("Newest backup: " .. name, command(w, "a", 0, "recover", "--yes"), 1, true)
		history.start(w, "a")
		w:must_get("a", "k", "only in the WAL")
	end)

	world.it("refuses on a member that a CORRUPT alarm names, and clears the alarm on another", function(w)
		history.configure(w)
		w:founded "a b"
		w:must_put("a", "k", "v")
		history.alarm(w, "a", "ACTIVATE", "CORRUPT")
		world.wait(function() return not w:health "b" end, 20, "b knows of the alarm")
		w:stop "a"
		w:stop "b"
		assert.matches("CORRUPT alarm names this node.*%[survivors%]", command(w, "a", 4, "recover", "--yes"))
		command(w, "b", 0, "recover", "--yes")
		history.start(w, "b")
		w:must_put("b", "k", "accepted")
	end)

	world.it("that is killed after it wrote the marker blocks neither the old cluster nor a second attempt", function(w)
		history.configure(w)
		w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
		local old = w:founded "a b"
		command(w, "a", 0, "finish")
		w:must_put("a", "k", "v")
		history.kill(w, "a b")
		local killing = ([[(function(store) return { read = store.read, write = function(...)
			store.write(...)
			require "sdk.subprocess".run { "sh", "-c", "kill -KILL $PPID" }
		end } end)(%s)]]):format(w.policy.marker)
		assert.equal(137, w:beside("a", "recover", { "--yes", policy = { marker = killing } }):exit())
		assert.matches("recovered%-", world.read(w.root .. "/marker.json"))
		w:list { "a", "b", "c" }
		w:boot_all "a b c"
		command(w, "c", 0, "finish")
		world.invariant(assert.equal, old, w:converge "a b c")
		w:must_put("a", "k", "later")
		history.kill(w, "a b c")
		command(w, "a", 0, "recover", "--yes")
		history.start(w, "a")
		w:must_get("a", "k", "later")
	end)
end)

describe("a joiner without data", function()
	local LOST = { { "a", state = "dead" }, { "b", state = "dead" }, "d", desired = 1 }

	-- Adds d to the cluster of a and b, without starting its etcd.
	local function add_joiner(w)
		history.configure(w, 'restore = "auto"')
		w:founded "a b"
		back_up(w, "a", "saved")
		w:list { "a", "b", "d" }
		assert.equal(0, (w:ends("d", { "--no-exec" })))
		assert.is_true(w:claimed "d")
	end

	-- etcd fetches the member list from a follower, but receives no entry without a leader. Returns that follower.
	local function start_without_leader(w)
		local leader = w:leader "a b"
		w:kill(leader)
		w:process("d", { world.etcd, "--logger=zap", env = w:env "d" })
		world.wait(function() return datadir.read(datadir.at(w:machine "d".data)).blank end, 20, "d has created its WAL")
		return leader == "a" and "b" or "a"
	end

	world.it("that holds only a claim does not block an automatic restore", function(w)
		add_joiner(w)
		history.kill(w, "a b")
		w:list(LOST)
		w:boot "d"
		w:must_get("d", "k", "saved")
	end)

	world.it("is no survivor, and its supervisor lets it take part in an automatic restore", function(w)
		add_joiner(w)
		w:kill(start_without_leader(w))
		local found = diagnosis(w, "d")
		assert.same({ {}, json.null }, { found.survivors, found.recover })
		assert.matches("restore %S+ latest", found.restore_command)
		w:kill "d"
		assert.matches("no data.*%[recovery%]", command(w, "d", 4, "recover", "--yes"))
		kept.keep(w, "d"):says "starting etcd"
		w:list(LOST)
		w:must_get("d", "k", "saved")
		kept.stop_all(w, "d")
	end)

	world.it("does not keep a real survivor from recovering, and then joins it", function(w)
		add_joiner(w)
		local survivor = start_without_leader(w)
		w:kill "d"
		kept.keep(w, "d"):says "starting etcd"
		w:kill(survivor)
		w:list { survivor, "d" }
		command(w, survivor, 0, "recover", "--yes")
		w:boot(survivor)
		w:must_get("d", "k", "saved")
		kept.stop_all(w, "d")
	end)
end)
