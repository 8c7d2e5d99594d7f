-- `backup` and `restore`: what is in the way, which backup is the latest, and that only a whole one is restored.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local once = require "util.once"
local origin = require "standing.origin"
local scratch = require "spec.support.scratch"
require "cli.commands.backup" -- so that the modules below these never keep a fake
require "cli.commands.restore"
local stored = require "spec.support.stored"

local TEXT <const> = stored.TEXT

describe("restore", function()
	local here, f, run, policy, ran, failed, marked, tool, known, kept

	before_each(function()
		here, ran, failed, marked, tool = scratch.new(), nil, nil, nil, "3.6.1"
		f = build.facts("b", "ab")
		f.founding = { list = build.founders "ab" }
		run = { place = { path = here.dir, wal_dir = "/wal", database = here:path "db" }, once = once.new() }
		kept = scratch.new()
		policy = { path = "p.lua", marker = {}, etcd = { data_dir = here.dir, extra = {}, tls = {} }, backup = { to = stored.place { "ff 9 1" } } }
		run.state = { dir = kept.dir, recall = function(_, key) return key == "last_backup" and known or nil end,
			journal = function() return f.journal end }
		run.policy, policy.state_dir, known = policy, kept.dir, nil
	end)
	after_each(function()
		here:remove()
		kept:remove()
	end)

	local function closed(t) return setmetatable(t, { __close = function() end }) end

	local function restore(backup, more)
		local fakes = { ["core.proc"] = { version = require "core.proc".version, run = function(command)
			if command[2] == "version" then return tool and { status = 0, stdout = "etcdutl version: " .. tool } end
			ran = table.concat(command, " ")
			return failed or { status = 0, stderr = "" }
		end } }
		fakes["restore.etcdutl"] = fresh("restore.etcdutl", fakes)
		local marker = { replace = function(_, m) marked = m return true end, look = function() return {} end }
		local installer = {
			repair = function() return true end,
			stage = function(place, _, make) return make(place.path .. "/staged", place.wal_dir .. ".staged") end,
			install = function() return true end, discard = function() end,
		}
		local builder = fresh("restore.restore", fakes)
		local command = fresh("cli.commands.restore", {
			["restore.manual_restore"] = false,
			["standing.name_takeover"] = { begin = function() end, decide = function() return {} end },
			["cli.backup_common"] = fresh("cli.backup_common", {
				["reconcile.runs"] = { command = function(_, _, purpose)
					assert.is_nil(purpose.quick)
					return closed(run)
				end },
				["reconcile.observe.observe"] = { after_election = function() return f end },
			}),
			["etcd.storage.state"] = {
				open = function() return closed(run.state) end,
			},
			["standing.marker"] = marker,
			["etcd.storage.installer"] = installer,
			["restore.request"] = false, ["restore.checks"] = false,
			["restore.restore"] = builder,
		})
		local status
		local said = scratch.logged(function()
			status = command(policy, build.with({ backup = backup, token = "t" }, more))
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
		for _, words in ipairs { "--name=b ", "--wal-dir=/wal.staged", "--bump-revision=1000000000 " } do assert.matches(words, ran, 1, true) end
		assert.falsy(ran:find("skip-hash", 1, true))
		assert.matches("t-" .. crypto.hex(crypto.sha256(TEXT)):sub(1, 8), marked.token, 1, true)
		assert.same({ "b", true }, { marked.founder, marked.confirmed })
		local record = assert(origin.of(run.state, marked.cluster_id))
		assert.same({ "ff", stored.name "ff 9 1", f.now }, { record.parent, record.source, record.began })
		local first = marked.cluster_id
		assert.equal(0, (restore "latest"))
		assert.equal(first, marked.cluster_id)
	end)

	it("needs a store and a backup", function()
		refused(2, "Pass `latest`, a backup name", nil)
		refused(2, "newest backups in /backups: " .. stored.name "ff 9 1", nil)
		policy.backup = nil
		refused(2, "no backup store is configured", "latest")
	end)

	for what, case in pairs {
		["an etcd runs here"] = { function() f.me.running = {} end, "etcd is running on this node" },
		["a process has the data open"] = { function() f.data_dir.locked = true end, "etcd is running on this node" },
		["a cluster works"] = { function() f.cluster = { id = "255" } end, "cluster ff has quorum" },
		["a cluster works, and the data is of another"] = { function()
			f.cluster, f.data_dir.cluster_id, f.data_dir.path = { id = "255" }, "16", "/d"
		end, "move /d/member (another cluster's data) away" },
		["the data cannot be read"] = { function() f.data_dir.state = "unknown" end, "the data directory cannot be read" },
		["there is data"] = { function() f.data_dir.state, f.data_dir.path = "member", "/d" end, "/d holds data" },
		["nobody says who the machines are"] = { function() f.founding, f.inventory_why = nil, "no answer" end, "members are unknown: no answer" },
		["the list of the machines may lack some"] = { function() f.founding = nil end, "instance list is incomplete" },
		["an etcd of another cluster runs"] = { function() f.probes.a = build.etcd("a", "no-quorum", {}, "16") end, "a member of cluster 10 is running" },
	} do
		it("is refused where " .. what, function()
			case[1]()
			refused(4, case[2], "latest")
		end)
	end

	it("makes a cluster with another ID and a higher revision once etcd has run in the last", function()
		assert.equal(0, (restore "latest"))
		f.journal.clusters = { "255", marked.cluster_id }
		assert.equal(0, (restore "latest"))
		assert.not_equal(f.journal.clusters[2], marked.cluster_id)
		assert.matches("--bump-revision=2000000000 ", ran, 1, true)
		assert.equal(0, (restore("latest", { token = "u" })))
	end)

	it("derives the token from the backup, and takes another once that cluster has been backed up", function()
		assert.equal(0, (restore("latest", { token = false })))
		assert.equal(("%s-%s-%s"):format(f.me.token, stored.name "ff 9 1", crypto.hex(crypto.sha256(TEXT))), marked.token)
		policy.backup.to = stored.place { "ff 9 1", require "core.etcd".hex(marked.cluster_id) .. " 99 2" }
		local first = marked.cluster_id
		assert.equal(0, (restore(stored.name "ff 9 1", { token = false })))
		assert.not_equal(first, marked.cluster_id)
	end)

	it("refuses latest, naming both, if this node knows of a newer backup", function()
		local older, newer = stored.name "ff 9 1", stored.name "ff 12 2"
		known = { cluster_id = "ff", taken = 1767225720, name = newer }
		refused(4, "(" .. newer .. "). Copy it back if you can. Otherwise, restore " .. older, "latest")
		known.name = nil
		refused(4, "20260101T000200Z", "latest")
		assert.equal(0, (restore(older)))
		known.taken = known.taken - 60
		assert.equal(0, (restore "latest"))
		require "backup.last".write(kept.dir, newer, { cluster_id = "ff", taken = known.taken + 60 })
		assert.equal(4, (restore "latest"))
	end)

	it("does not delete a snapshot file that has the name of its temporary file", function()
		local path = here:write("restoring.db", TEXT)
		assert.same({ 1, TEXT }, { restore(path), require "core.fs".read(path) })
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
		["the highest revision of one cluster"] = { { "ff 7 1", "ff 9 2", "ff 8 3" }, {}, 9 },
		["of its own cluster, where there are two"] = { { "ff 7 1", "ee 9 2" }, { "255" }, 7 },
		["unknown where it was in none of two"] = { { "ff 7 1", "ee 9 2" }, {}, "there are backups of 2 clusters" },
		["unknown where it was in neither of two"] = { { "ff 7 1", "ee 9 2" }, { "16" }, "this node was never a member of" },
		["doubtful where its cluster was founded after one with more in it was lost"] = { { "ff 90 1", "ee 5 2" }, { "238" },
			"has a lower revision than the older" },
		["doubtful where the same machines were founded anew, and have less in them"] = { { "ff 90 1", "ff 5 3" }, {}, "has a lower revision than the older" },
		["the higher revision where another member was a little behind"] = { { "ff 90 1", "ff 89 2" }, {}, 90 },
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
		refused(1, "has no backup named \"x\"; the newest are " .. name, "x")
		files[name .. ".db"] = TEXT:sub(2)
		refused(1, "has 51 bytes, but its .json metadata file records 52", name)
		files[name .. ".db"] = TEXT:upper()
		refused(1, "the snapshot file's SHA-256 does not match", name .. ".db")
		local said = files[name .. ".json"]
		files[name .. ".json"] = said:gsub('"ff"', '"ee"')
		refused(1, "is damaged or describes another backup", name)
		files[name .. ".json"] = nil
		refused(1, name .. " is incomplete", name)
		files[name .. ".db"] = nil
		refused(1, "there is no backup in /backups", "latest")
	end)

	it("tells why etcdutl has failed, and leaves the marker as it is", function()
		for text, why in pairs { ["Error: x\nError: no space left\n"] = "Error: no space left", [""] = "etcdutl failed without a message" } do
			failed = { status = 1, stderr = text }
			local status, said = restore "latest"
			assert.same({ 1, nil }, { status, marked })
			assert.matches(stored.name "ff 9 1" .. ": cannot build the data directory from the snapshot: " .. why, said, 1, true)
		end
	end)

	it("asks for a newer etcd where the one here would not start on the backup", function()
		local file = stored.name "ff 9 1" .. ".json"
		policy.backup.to.files[file] = policy.backup.to.files[file]:gsub('"version":"[^"]*"', '"version":"3.7.1"')
		tool, f.me.etcd_version = "3.7.1", "3.6.4"
		refused(1, "is from etcd 3.7.1, which this node's etcd 3.6.4 cannot read; install etcd 3.7", "latest")
		for _, own in ipairs { "3.5.9", "3.7.0" } do
			f.me.etcd_version = own
			assert.equal(0, (restore "latest"))
		end
	end)

	it("says which tool is missing", function()
		tool = "3.5.0"
		refused(1, "but PATH has etcdutl 3.5.0", "latest")
		tool = nil
		refused(1, "there is no working etcdutl on PATH", "latest")
	end)
end)

describe("backup", function()
	-- What is said and printed, with a cluster that is there when its leader is elected; how: what the verb was begun with.
	local function backup(policy, cluster, taken, clusters)
		local how, printed, status, stdout = {}, {}, nil, io.stdout
		local common = fresh("cli.backup_common", {
			["reconcile.runs"] = { command = function(_, _, purpose)
				how = { purpose.state, not purpose.quick }
				return setmetatable({ policy = { etcd = { tls = {} } }, memory = {}, state = {} }, { __close = function() end })
			end },
			["reconcile.observe.observe"] = { after_election = function()
				return { cluster = cluster, clusters = clusters or { cluster }, electing = not cluster, data_dir = {}, me = {} }
			end },
		})
		local command = fresh("cli.commands.backup", {
			["cli.backup_common"] = common, ["backup.last"] = { write = function() end }, ["restore.etcdutl"] = { warn = function() end },
			["etcd.storage.state"] = { open = function(_, o) return { readonly = o and o.readonly, recall = function() end } end },
			["backup.take"] = { take = function() return table.unpack(taken, 1, 2) end },
		})
		rawset(io, "stdout", { write = function(_, ...) printed = { ... } end })
		local said = scratch.logged(function() status = command(policy, {}) end)
		rawset(io, "stdout", stdout)
		return status, table.concat(said) .. table.concat(printed), how
	end

	it("prints the name of the one that it has taken, also beside a supervisor", function()
		local status, text, how = backup({ backup = {} }, { endpoints = {} }, { "ff-9", {} })
		assert.same({ 0, "ff-9.db\n", true, true }, { status, text, how[1].readonly, how[2] })
	end)

	it("says what it lacks: a place, a cluster with quorum, or a member that gives one", function()
		for status, case in pairs {
			{ "^error: denied$", { backup = {} }, { endpoints = {} }, { nil, "denied" } },
			{ "p%.lua: no backup store is configured", { path = "p.lua" } },
			{ "no cluster with quorum is reachable", { backup = {} } },
		} do
			local got, text = backup(table.unpack(case, 2, 4))
			assert.equal(status, got)
			assert.matches(case[1], text)
		end
	end)

	it("takes none if two clusters have quorum and this node is a member of neither", function()
		local function one(id) return { id = id, quorum = true, witnesses = { "m" .. id } } end
		local status, text = backup({ backup = {} }, nil, {}, { one "1", one "2" })
		assert.equal(5, status)
		assert.matches("cannot take a backup: split brain: two clusters have quorum, 1 %(on m1%) and 2 %(on m2%)", text)
	end)
end)
