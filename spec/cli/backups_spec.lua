-- `backup` and `restore`: what is in the way, which backup is the latest, and that only a whole one is restored.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"

local TEXT <const> = stored.TEXT

describe("restore", function()
	local here, f, run, policy, ran, failed, marked, tool

	before_each(function()
		here, ran, failed, marked, tool = scratch.new(), nil, nil, nil, "3.6.1"
		f = build.facts("b", "ab")
		f.founding = { list = build.founders "ab" }
		run = { place = { path = here.dir, wal_dir = "/wal" }, memory = { journal = f.journal } }
		policy = { path = "p.lua", marker = {}, etcd = { data_dir = here.dir, extra = {}, tls = {} }, backup = { to = stored.place { "ff 9 1" } } }
		run.policy = policy
	end)
	after_each(function() here:remove() end)

	local function closed(t) return setmetatable(t, { __close = function() end }) end

	local function restore(backup, more)
		local backups = fresh("cli.commands.restore", {
			["cluster.boot"] = { begin = function(_, _, _, mode)
				assert.is_true(mode.thorough)
				return closed(run)
			end }, ["etcd.storage.state"] = { open = function() return closed {} end },
			["cluster.observe.observe"] = { look = function() return f end }, ["cluster.marker"] = { replace = function(_, m) marked = m return true end },
			["core.proc"] = { run = function(command)
				if command[1] == "etcdutl" then return tool and { stdout = "etcdutl version: " .. tool } end
				ran = command[3]
				return failed or { status = 0, stderr = "" }
			end },
		})
		local status
		local said = scratch.logged(function()
			status = backups.restore(policy, build.with({ backup = backup, token = "t" }, more))
		end)
		return status, said[#said]
	end

	local function refused(status, words, ...)
		local got, why = restore(...)
		assert.matches(words, why, 1, true)
		assert.same({ status, nil, nil }, { got, ran, marked })
		assert.same({}, here.dir and require "core.fs".list(here.dir))
	end

	it("makes this machine's data of the new cluster, which the marker names from then on", function()
		local status, said = restore "latest"
		assert.equal(0, status, said)
		for _, words in ipairs { "--name=b ", "--wal-dir=/wal.restoring-ff", ".aside-19700112T134640Z" } do assert.matches(words, ran, 1, true) end
		assert.falsy(ran:find("skip-hash", 1, true))
		assert.matches("t-" .. crypto.hex(crypto.sha256(TEXT)):sub(1, 8), marked.token, 1, true)
		assert.same({ "b", true, { "255" } }, { marked.founder, marked.confirmed, f.journal.clusters })
		assert.equal(0, (restore "latest"))
		assert.same({ "255" }, f.journal.clusters)
	end)

	it("wants a place, a data directory, a backup and a token", function()
		refused(2, "name a backup, or latest", nil)
		refused(2, "/backups has " .. stored.name "ff 9 1", nil)
		refused(2, "--token is missing", "latest", { token = false })
		policy.etcd.data_dir = false
		refused(2, "restore needs etcd.data_dir", "latest")
		policy.backup = nil
		refused(2, "the key backup is missing", "latest")
	end)

	for what, case in pairs {
		["an etcd runs here"] = { function() f.me.running = {} end, "an etcd runs here" },
		["a process has the data open"] = { function() f.data_dir.locked = true end, "an etcd runs here" },
		["a cluster works"] = { function() f.cluster = { id = "255" } end, "cluster ff works" },
		["a cluster works, and the data is of another"] = { function()
			f.cluster, f.data_dir.cluster_id, f.data_dir.path = { id = "255" }, "16", "/d"
		end, "makes this machine a member of it once /d/member, which is of another one, was moved away by hand" },
		["the data cannot be read"] = { function() f.data_dir.state = "unknown" end, "the data directory cannot be read" },
		["there is data"] = { function() f.data_dir.state, f.data_dir.path = "member", "/d" end, "/d holds data" },
		["nobody says who the machines are"] = { function() f.founding, f.inventory_why = nil, "no answer" end, "is not known: no answer" },
		["the list of the machines may lack some"] = { function() f.founding = nil end, "their list is not complete" },
		["an etcd of another cluster runs"] = { function() f.probes.a = build.etcd("a", "no-quorum", {}, "16") end, "an etcd of cluster 10 runs" },
	} do
		it("is refused where " .. what, function()
			case[1]()
			refused(4, case[2], "latest")
		end)
	end

	it("wants another token for each cluster that it makes, once etcd has run in the last", function()
		assert.equal(0, (restore "latest"))
		f.journal.clusters, ran, marked = { "255", marked.cluster_id }, nil, nil
		refused(4, "--token t was used before, for cluster", "latest")
		assert.equal(0, (restore("latest", { token = "u" })))
	end)

	it("goes on beside machines that only wait", function()
		f.probes.a = build.probe("a", "waiting", { cluster_id = "16" })
		assert.equal(0, (restore "latest"))
	end)

	it("names the five newest where there is no such backup", function()
		policy.backup.to = stored.place { "ff 1 1", "ff 2 2", "ff 3 3", "ff 4 4", "ff 5 5", "ff 6 6" }
		local _, said = restore "x"
		assert.equal(5, select(2, said:gsub("ff%-", "")))
	end)

	it("moves data aside where a person says so", function()
		f.data_dir.state = "member"
		assert.equal(0, (restore("latest", { aside = true })))
	end)

	-- The backups, the clusters that this machine remembers, and the latest: a revision, or what is said instead
	for what, case in pairs {
		["the newest of one cluster"] = { { "ff 7 1", "ff 9 2", "ff 8 3" }, {}, 8 },
		["of its own cluster, where there are two"] = { { "ff 7 1", "ee 9 2" }, { "255" }, 7 },
		["unknown where it was in none of two"] = { { "ff 7 1", "ee 9 2" }, {}, "there are backups of 2 clusters" },
		["unknown where it was in neither of two"] = { { "ff 7 1", "ee 9 2" }, { "16" }, "this machine has been in others only" },
		["doubtful where its cluster was founded after one with more in it was lost"] = { { "ff 90 1", "ee 5 2" }, { "238" },
			"which has more in it: name the one that is meant" },
		["doubtful where the same machines were founded anew, and have less in them"] = { { "ff 90 1", "ff 5 3" }, {}, "which has more in it" },
		["the newest where another member was a little behind"] = { { "ff 90 1", "ff 89 2" }, {}, 89 },
	} do
		it("takes for the latest " .. what, function()
			policy.backup.to, f.journal.clusters = stored.place(case[1]), case[2]
			if type(case[3]) == "string" then return refused(1, case[3], "latest") end
			local status, said = restore "latest"
			assert.equal(0, status, said)
			assert.matches(("-%020d-"):format(case[3]), said, 1, true)
		end)
	end

	it("restores no snapshot that is cut short, changed, another's or not whole", function()
		local name <const>, files = stored.name "ff 9 1", policy.backup.to.files
		refused(1, "has no backup x; the newest are " .. name, "x")
		files[name .. ".db"] = TEXT:sub(2)
		refused(1, "it has 9 bytes in the place of 10", name)
		files[name .. ".db"] = TEXT:upper()
		refused(1, "its SHA-256 is another", name .. ".db")
		local said = files[name .. ".json"]
		files[name .. ".json"] = said:gsub('"ff"', '"ee"')
		refused(1, "does not describe", name)
		files[name .. ".json"] = nil
		refused(1, name .. " is not whole", name)
		files[name .. ".db"] = nil
		refused(1, "there is no backup in /backups", "latest")
	end)

	it("tells why etcdutl has failed, and leaves the marker as it is", function()
		for text, why in pairs { ["Error: x\nError: no space left\n"] = "Error: no space left", [""] = "it did not say why" } do
			failed = { status = 1, stderr = text }
			local status, said = restore "latest"
			assert.same({ 1, nil }, { status, marked })
			assert.matches("was not restored: " .. why, said, 1, true)
		end
	end)

	it("asks for a newer etcd where the one here would not start on the backup", function()
		local file = stored.name "ff 9 1" .. ".json"
		policy.backup.to.files[file] = policy.backup.to.files[file]:gsub('"version":"[^"]*"', '"version":"3.7.1"')
		tool, f.me.etcd_version = "3.7.1", "3.6.4"
		refused(1, "is of etcd 3.7.1, and this machine has etcd 3.6.4, which does not start on it: install etcd 3.7", "latest")
		for _, own in ipairs { "3.5.9", "3.7.0" } do
			f.me.etcd_version = own
			assert.equal(0, (restore "latest"))
		end
	end)

	it("says which tool is missing", function()
		tool = "3.5.0"
		refused(1, "and PATH leads to 3.5.0", "latest")
		tool = nil
		refused(1, "there is none on PATH", "latest")
	end)
end)

describe("backup", function()
	-- What is said and printed, with a cluster that is there when its leader is elected; how: what the verb was begun with.
	local function backup(policy, cluster, taken, clusters)
		local f, how, printed, status, stdout = { electing = true }, {}, {}, nil, io.stdout
		local backups = fresh("cli.commands.backup", {
			["cluster.boot"] = { begin = function(_, _, state, mode)
				how = { state, mode.thorough }
				return setmetatable({ policy = { etcd = { tls = {} } }, memory = {} }, { __close = function() end })
			end },
			["etcd.storage.state"] = { open = function(_, o) return o and o.readonly and "without the lock" end },
			["cluster.observe.observe"] = { look = function() return f end, left = function() return f.left and 0 or 1 end },
			["core.task"] = { sleep = function()
				f = { cluster = cluster, clusters = clusters or { cluster }, left = true, electing = not cluster }
			end },
			["backup.take"] = { take = function() return table.unpack(taken, 1, 2) end },
		})
		rawset(io, "stdout", { write = function(_, ...) printed = { ... } end })
		local said = scratch.logged(function() status = backups.backup(policy, {}) end)
		rawset(io, "stdout", stdout)
		return status, table.concat(said) .. table.concat(printed), how
	end

	it("prints the name of the one that it has taken, also beside a supervisor", function()
		local status, text, how = backup({ backup = {} }, { endpoints = {} }, { "ff-9" })
		assert.same({ 0, "ff-9.db\n", { "without the lock", true } }, { status, text, how })
	end)

	it("says what it lacks: a place, a cluster with quorum, or a member that gives one", function()
		for status, case in pairs {
			{ "^error: denied$", { backup = {} }, { endpoints = {} }, { nil, "denied" } },
			{ "p%.lua: the key backup is missing", { path = "p.lua" } },
			{ "no cluster with quorum answers", { backup = {} } },
		} do
			local got, text = backup(table.unpack(case, 2, 4))
			assert.equal(status, got)
			assert.matches(case[1], text)
		end
	end)

	it("takes none while two clusters have quorum, and says so", function()
		local function one(id) return { id = id, quorum = true, witnesses = { "m" .. id } } end
		local status, text = backup({ backup = {} }, nil, {}, { one "1", one "2" })
		assert.equal(5, status)
		assert.matches("no backup was taken: two clusters have quorum at once: 1 on m1, and 2 on m2", text)
	end)
end)
