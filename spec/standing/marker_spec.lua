-- The marker's text, its conditional write, and the file that keeps it.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local origin = require "standing.origin"
local proc = require "core.proc"
local file = require "stores.file"
local manual_restore = require "restore.manual_restore"
local marker = require "standing.marker"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local BINARY <const> = assert(fs.stat "/proc/self/exe") and io.popen("readlink /proc/$PPID/exe"):read "l"

local function founding(more)
	local m = { cluster_id = "4660", token = "t-1", founder = "a", time = 1700000000, confirmed = false,
		list = { { name = "a", peer_urls = { "http://127.0.0.1:2380" } }, { name = "b", peer_urls = { "http://127.0.0.2:2380" } } } }
	for key, value in pairs(more or {}) do m[key] = value end
	return m
end

describe("marker", function()
	it("is read as it was written, its id in hex between", function()
		local text = marker.text(founding())
		assert.truthy(text:find("\"cluster_id\":\"1234\"", 1, true), text)
		assert.same(founding(), marker.parse(text))
	end)

	local damaged = {
		{ "nothing", "" },
		{ "a cut text", marker.text(founding()):sub(1, -9) },
		{ "more than one text", marker.text(founding()):rep(2) },
		{ "a list", "[]" },
		{ "null", "null" },
		{ "an empty object", "{}" },
		{ "a newer format", (marker.text(founding()):gsub("^{", "{\"format\":2,")) },
		{ "an id that is none", (marker.text(founding()):gsub("\"1234\"", "\"xyz\"")) },
		{ "an id that is a number", (marker.text(founding()):gsub("\"1234\"", "1234")) },
		{ "no founders", (marker.text(founding()):gsub("\"list\":%[.*%]}%]", "\"list\":[]")) },
		{ "a founder whose address is a number", (marker.text(founding()):gsub("%[\"http[^%]]*%]", "[1]", 1)) },
		{ "a founder without an address", (marker.text(founding()):gsub("%[\"http[^%]]*%]", "[]", 1)) },
		{ "confirmed by a word", (marker.text(founding()):gsub("false", "\"no\"")) },
		{ "a time that is none", (marker.text(founding()):gsub("1700000000", "-1")) },
		{ "a founder that is a text", (marker.text(founding()):gsub("\"list\":%[.*%]}%]", "\"list\":[\"a\"]")) },
		{ "a founder without a name", (marker.text(founding()):gsub("\"name\":\"a\",?", "")) },
		{ "no token", (marker.text(founding()):gsub("\"t%-1\"", "null")) },
	}
	for _, case in ipairs(damaged) do
		it("is no marker: " .. case[1], function()
			local m, why, code = marker.parse(case[2])
			assert.is_nil(m)
			assert.is_string(why)
			assert.equal("parse", code)
		end)
	end

	local function store(...)
		local answers = table.pack(...)
		return { read = function() return table.unpack(answers, 1, answers.n) end, write = function() end }
	end

	it("is absent only where its store says so", function()
		assert.same({}, marker.look(store(false)))
		assert.same({ marker = founding(), marker_tag = "7" }, marker.look(store(founding(), "7")))
		for _, odd in ipairs {
			store(), store(nil, "no route"), store(true), store({}), store(founding()), store(founding { confirmed = 1 }, "7"),
			{ read = function() error "broken" end },
		} do
			local seen = marker.look(odd)
			assert.is_nil(seen.marker)
			assert.truthy(#seen.marker_unknown > 5)
		end
	end)
end)

describe("a store that never answers", function()
	it("makes the marker unknown, and holds nobody up beyond the look", function()
		local told
		local seen = marker.look({ read = function(ask)
			told = ask.deadline
			task.event():wait()
		end }, -1)
		assert.is_true(told < task.now())
		assert.matches("timed out", seen.marker_unknown)
	end)
end)

describe("a marker that is reserved", function()
	local LIST <const> = founding().list
	local permit = { take = function(_, action)
		assert.equal("reserve", action)
		return { cluster_id = "4660", token = "t-1", members = LIST }
	end }

	it("is that of the founding which is allowed, in the place of the version that was seen", function()
		local m, tag
		local store = { write = function(...)
			m, tag = ...
			return "8"
		end }
		assert.equal("4660", marker.reserve(permit, store, { me = { name = "a" }, now = 1700000000, marker_tag = "7" }))
		assert.same({ founding(), "7" }, { m, tag })
	end)

	it("is not where another was faster, or the store gives no tag", function()
		local function reserve(...)
			local answer = table.pack(...)
			return marker.reserve(permit, { write = function() return table.unpack(answer, 1, answer.n) end }, { me = {} })
		end
		assert.same({ nil, "another", "conflict" }, { reserve(nil, "another", "conflict") })
		assert.same({ nil, "usage" }, { (reserve()), select(3, reserve()) })
		assert.same({ nil, "parse" }, { (reserve(true)), select(3, reserve(true)) })
	end)
end)

describe("a marker that is replaced", function()
	local function replace(old, answers)
		local wrote = {}
		return wrote, marker.replace({
			read = function()
				if old == nil then return nil, "no route" end
				return old, "7"
			end,
			write = function(m, tag)
				wrote[#wrote + 1] = { m.cluster_id, tag }
				return table.unpack(table.remove(answers, 1))
			end,
		}, founding { cluster_id = "5", confirmed = true })
	end

	it("stays with a spared cluster, also if a read fails", function()
		local reads, written = 0, false
		local store = { write = function() written = true return "8" end, read = function()
			reads = reads + 1
			if reads == 1 then return nil, "no route" end
			return founding(), "7"
		end }
		local plan = { record = { cluster_id = "5" }, token = "t", members = founding().list }
		for _ = 1, 2 do
			scratch.logged(manual_restore.take_marker, { policy = { marker = store } }, { me = { name = "a" }, now = 1 }, plan,
				{ ["1234"] = true })
		end
		assert.is_false(written)
	end)

	it("names the restored cluster from then on", function()
		local wrote, done = replace(founding(), { { nil, "another", "conflict" }, { "8" } })
		assert.is_true(done)
		assert.same({ { "5", "7" }, { "5", "7" } }, wrote)
		wrote, done = replace(false, { { "8" } })
		assert.same({ true, { { "5" } } }, { done, wrote })
		wrote, done = replace(founding { cluster_id = "5" })
		assert.same({ true, {} }, { done, wrote })
	end)

	it("is left where the store fails", function()
		local wrote, done, why = replace(nil)
		assert.same({ {}, nil, "no route" }, { wrote, done, why })
		wrote, done, why = replace(founding(), { { nil, "full", "io" } })
		assert.same({ 1, nil, "full" }, { #wrote, done, why })
	end)
end)

describe("a marker that is confirmed", function()
	local kept, writes
	local function store(before_write)
		return {
			read = function() return kept, tostring(writes) end,
			write = function(m, tag)
				before_write()
				if tag ~= tostring(writes) then return nil, "another", "conflict" end
				kept, writes = m, writes + 1
				return tostring(writes)
			end,
		}
	end
	before_each(function()
		kept, writes = founding(), 0
	end)

	it("is written once", function()
		local s = store(function() end)
		assert.is_true(marker.confirm(s, "4660"))
		assert.is_true(marker.confirm(s, "4660"))
		assert.same(founding { confirmed = true }, kept)
		assert.equal(1, writes)
	end)

	it("is read again when another was at it", function()
		local others = 1
		assert.is_true(marker.confirm(store(function()
			writes, others = writes + others, 0
		end), "4660"))
		assert.is_true(kept.confirmed)
	end)

	it("is made where a working cluster has none, unless its members have no names yet", function()
		kept = false
		local s = store(function() end)
		local write = s.write
		s.read = function() return kept, kept and tostring(writes) or nil end
		s.write = function(m, tag) return write(m, tag or "0") end
		local f = { now = 1700000000, me = { name = "a", token = "t-1" },
			cluster = { id = "4660", members = { { id = "1", name = "", peer_urls = { "http://10.0.0.1:2380" } } } } }
		local ok, why = marker.confirm(s, "4660", { facts = f, create = true })
		assert.is_nil(ok)
		assert.matches("^the marker does not exist yet.*until all members have started", why)
		f.cluster.members[1].name = "a"
		assert.is_true(marker.confirm(s, "4660", { facts = f, create = true }))
		assert.same({ "4660", true, "a", "t-1" }, { kept.cluster_id, kept.confirmed, kept.list[1].name, kept.token })
		assert.truthy(marker.parse(marker.text(kept)))
	end)

	describe("when etcd did not get the reserved token", function()
		local here, state, f
		before_each(function()
			here, kept = scratch.new(), founding { token = "t-0123abcd" }
			state = { dir = here.dir, recall = function() end }
		end)
		after_each(function() here:remove() end)

		local function bootstrap(token, list)
			list = list or founding().list
			local id, ids = etcd.identify(list, token)
			for i, member in ipairs(list) do member.id = ids[i] end
			f = { me = { token = "t" }, cluster = { id = id, members = list }, data_dir = { cluster_id = id, founders = list } }
		end

		local function take_part()
			assert(origin.save(state, { cluster_id = "1234", kind = "bootstrap", first_revision = 1, began = 1700000000 }))
		end

		local function confirm()
			return marker.confirm(store(function() end), f.cluster.id, { facts = f, state = state })
		end

		for _, token in ipairs { "etcd-cluster", "t" } do
			it("names the cluster of the reserved list and the token " .. token, function()
				bootstrap(token)
				assert.is_true(confirm())
				assert.same(founding { cluster_id = f.cluster.id, token = token, confirmed = true }, kept)
			end)
		end

		it("accepts an unknown token only on a node that took part in the bootstrap", function()
			bootstrap "unknown"
			assert.is_nil(confirm())
			take_part()
			assert.is_true(confirm())
			assert.same({ f.cluster.id, true }, { kept.cluster_id, kept.confirmed })
		end)

		it("stays unconfirmed with etcd.data_dir = false, so that the nodes can restart after a power failure", function()
			bootstrap "etcd-cluster"
			f.data_dir = { state = "hidden" }
			assert.same({ "conflict", 0 }, { select(3, confirm()), writes })
		end)

		it("refuses a cluster that was restored on the reserved nodes", function()
			bootstrap "restored"
			take_part()
			assert(origin.save(state, { cluster_id = etcd.hex(f.cluster.id), kind = "restore", first_revision = 9, began = 1700000001 }))
			assert.is_nil(confirm())
		end)

		for what, change in pairs {
			["other names at the same addresses"] = function(list) list[2].name = "x" end,
			["another address"] = function(list) list[2].peer_urls = { "http://127.0.0.3:2380" } end,
			["fewer initial members"] = function(list) list[2] = nil end,
			["more initial members"] = function(list) list[3] = { name = "c", peer_urls = { "http://127.0.0.3:2380" } } end,
			["a confirmed marker"] = function() kept.confirmed = true end,
			["the reservation of another etcd.token"] = function() kept.token = "other-0123abcd" end,
			["the reservation of a restore"] = function() kept.token = "t-0123abcd-backup-" .. ("a"):rep(64) end,
		} do
			it("refuses " .. what, function()
				local list = founding().list
				change(list)
				bootstrap("etcd-cluster", list)
				take_part()
				assert.same({ "conflict", 0 }, { select(3, confirm()), writes })
			end)
		end
	end)

	it("is not when it is of another cluster, or gone, or unknown", function()
		local _, why = marker.confirm(store(function() end), "4661")
		assert.truthy(why:find("1234", 1, true) and why:find("1235", 1, true), why)
		assert.is_false(kept.confirmed)
		assert.is_nil(marker.confirm({ read = function() return false end }, "4660"))
		assert.equal("no route", select(2, marker.confirm({ read = function() return nil, "no route" end }, "4660")))
		assert.equal("full", select(2, marker.confirm({ read = function() return founding(), "1" end,
			write = function() return nil, "full", "io" end }, "4660")))
	end)
end)

describe("a marker in a file", function()
	local here, path, kept
	before_each(function()
		here = scratch.new()
		path = here:path "m.json"
		kept = file { path = path }
	end)
	after_each(function()
		here:remove()
	end)

	local function unknown(store, words)
		local m, why = (store or kept).read()
		assert.is_nil(m)
		assert.truthy(why:find(words, 1, true), why)
	end

	it("is there when it was written, and absent before", function()
		assert.is_false(kept.read())
		local tag = assert(kept.write(founding()))
		local m, read = kept.read()
		assert.same(founding(), m)
		assert.equal(tag, read)
	end)

	it("is written once", function()
		assert(kept.write(founding()))
		local tag, _, code = kept.write(founding { founder = "b" })
		assert.is_nil(tag)
		assert.equal("conflict", code)
		assert.equal("a", kept.read().founder)
	end)

	it("is replaced by who knows its version, and by nobody else", function()
		local first = assert(kept.write(founding()))
		local second = assert(kept.write(founding { confirmed = true }, first))
		for _, stale in ipairs { first, "none" } do
			assert.equal("conflict", select(3, kept.write(founding { founder = "b" }, stale)))
		end
		assert.equal("conflict", select(3, kept.write(founding(), second)), "as it was before")
		assert.equal(second, kept.write(founding { confirmed = true }, second))
		local m, tag = kept.read()
		assert.same(founding { confirmed = true }, m)
		assert.equal(second, tag)
		assert.equal(marker.text(m), fs.read(path))
	end)

	it("is the newest version where its writer died before the copy", function()
		local first = assert(kept.write(founding()))
		local old = fs.read(path)
		local second = assert(kept.write(founding { confirmed = true }, first))
		assert(fs.write(path, old))
		local m, tag = kept.read()
		assert.is_true(m.confirmed)
		assert.equal(second, tag)
		assert.equal("conflict", select(3, kept.write(founding { founder = "b" }, first)))
	end)

	it("is cleared by removing the file, whatever versions are left beside it", function()
		local first = assert(kept.write(founding()))
		assert(kept.write(founding { confirmed = true }, first))
		assert(fs.remove(path))
		assert.is_false(kept.read())
		assert(kept.write(founding { time = 1700000001 }))
		assert.is_false(kept.read().confirmed)
	end)

	it("is unknown, not absent, when it is damaged or no file", function()
		assert(kept.write(founding()))
		assert(fs.write(path, fs.read(path):sub(1, 40)))
		unknown(kept, path)
		assert.equal("parse", select(3, kept.read()))
		assert.is_nil(kept.write(founding()))
		for _, kind in ipairs { "mkdir '%s'", "mkfifo '%s'", "ln -s none '%s'", "ln -s m.json '%s'" } do
			assert(fs.remove(here:path "odd") or os.remove(here:path "odd"))
			assert(os.execute(kind:format(here:path "odd")))
			unknown(file { path = here:path "odd" }, "not a regular file")
			assert(os.remove(here:path "odd"))
		end
	end)

	it("is unknown, not absent, where its directory is not there", function()
		unknown(file { path = here:path "gone/m.json" }, "gone")
		here:write("plain", "")
		unknown(file { path = here:path "plain/m.json" }, "plain")
		local odd = file { path = here:path "m.json", mount = here.dir }
		unknown(odd, here.dir .. " is not mounted")
		assert.equal("missing", select(3, odd.write(founding())))
		assert.is_false(file { path = "/proc/none.json", mount = "/proc/" }.read())
	end)

	it("is unknown, not absent, where its directory is a link to a volume that is not mounted", function()
		local odd = file { path = here:path "shared/m.json" }
		assert(os.execute(("ln -s nowhere '%s'"):format(here:path "shared")))
		unknown(odd, here:path "shared")
		assert(os.remove(here:path "shared"))
	end)

	it("is unknown, not absent, where /etc/fstab has its volume, which is not mounted", function()
		local read_file = fs.read
		fs.read = function(name, ...)
			if name == "/etc/fstab" then return ("s:/x %s nfs4 soft 0 0\n"):format(here.dir) end
			return read_file(name, ...)
		end
		local fine, why = pcall(unknown, kept, here.dir .. " is in /etc/fstab but is not mounted")
		fs.read = read_file
		assert(fine, why)
	end)

	it("may lie in the root directory, and nowhere without a path", function()
		assert.is_false(file { path = "/none.json" }.read())
		for _, given in ipairs { {}, { path = "m.json" }, { path = here:path "m.json", mount = 1 } } do
			assert.error_matches(function() file(given) end, "expected an absolute path")
		end
	end)

	it("is unknown where it may not be read", function()
		assert(kept.write(founding()))
		assert(fs.write(path, fs.read(path), { mode = "0000" }))
		assert(os.execute("chmod 755 " .. here.dir))
		local script = here:write("read.lua", [[
			local m, why, code = require "stores.file" { path = arg[1] }.read()
			io.write(tostring(m), " ", tostring(code))
		]])
		local argv = { BINARY, "lua", script, path }
		if assert(proc.run { "id", "-u" }).stdout:match "^0%s" then
			table.move({ "setpriv", "--reuid=65534", "--clear-groups", "--bounding-set=-all", "--inh-caps=-all" }, 1, 5, 1,
				table.move(argv, 1, #argv, 6))
		end
		local result = assert(proc.run(argv))
		assert.equal("nil denied", result.stdout, result.stderr)
	end)

	it("knows what should be mounted and is not", function()
		local mounts = "21 1 8:1 / / rw - ext4 /dev/a rw\n22 21 0:5 / /shared\\040x rw - nfs4 s:/x rw\n"
			.. "23 21 8:1 /srv /elsewhere rw - ext4 /dev/a rw\n" -- the directory /srv of that disk
		local fstab = "# s:/x /dead nfs\n/dev/a / ext4\ns:/x\t/shared\\040x/ nfs4 soft 0 0\ns:/y /srv nfs\n/swap none swap\n"
		local function says(o, tab)
			return file.not_mounted(o, mounts, tab or fstab)
		end
		assert.is_nil(says { path = "/shared x/m.json" })
		assert.is_nil(says { path = "/other/m.json" })
		assert.is_nil(says { path = "/srvx/m.json" })
		assert.truthy(says { path = "/srv/a/m.json" }:find("/srv is in /etc/fstab", 1, true))
		assert.is_nil(says({ path = "/srv/a/m.json" }, ""))
		assert.truthy(says({ path = "/srv/a/m.json", mount = "/srv" }, ""):find("/srv is not mounted", 1, true))
		assert.is_nil(says({ path = "/shared x/m.json", mount = "/shared x" }, ""))
	end)

	-- Two processes meet before each of 50 markers, then both make it, and then both replace it.
	it("is written by one of two who try at once", function()
		local script = here:write("race.lua", [[
			local fs, task = require "core.fs", require "core.task"
			local file = require "stores.file"
			local dir, me, other = arg[1], arg[2], arg[3]
			local function meet(what)
				assert(fs.write(("%s/%s.%s"):format(dir, what, me), ""))
				while not fs.stat(("%s/%s.%s"):format(dir, what, other)) do task.sleep(0) end
			end
			local function try(kept, tag, confirmed)
				local new, why, code = kept.write({ cluster_id = "1", token = "t", founder = me, time = 1, confirmed = confirmed,
					list = { { name = me, peer_urls = { "http://x:1" } } } }, tag)
				assert(new or code == "conflict", why)
				io.write(new and "1" or "0")
			end
			for i = 1, 50 do
				local kept = file { path = ("%s/m%d"):format(dir, i) }
				meet("make" .. i)
				try(kept, nil, false)
				meet("made" .. i)
				local _, tag = kept.read()
				meet("replace" .. i)
				try(kept, tag, true)
				meet("replaced" .. i)
				assert(kept.read().confirmed)
			end
		]])
		local function racer(me, other)
			return assert(proc.spawn { BINARY, "lua", script, here.dir, me, other, stdout = "pipe", stderr = "pipe" })
		end
		local one, two = racer("a", "b"), racer("b", "a")
		local a, b = one:wait(), two:wait()
		assert.same({ 0, 0, 100, 100 }, { a.status, b.status, #a.stdout, #b.stdout }, a.stderr .. b.stderr)
		for i = 1, 100 do
			assert.equal(1, tonumber(a.stdout:sub(i, i)) + tonumber(b.stdout:sub(i, i)), "attempt " .. i)
		end
	end)
end)
