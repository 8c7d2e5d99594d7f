-- `backup --verify NAME --replay` and backup.test_restore on real etcd.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local busted = require "busted"
local chunk = require "backup.archive.chunk"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local PREFIX = "/etcd-bootstrap/"
local REBUILT, RESTORED = "ok: rebuilt from an earlier backup", "ok: restored into a scratch etcd"

local function directory(w, name)
	return w.machines[name].data .. ".state/restore-test"
end

local function verify(w, status, name)
	local output = history.command(w, "a", status, "backup", "--verify", name or "latest", "--replay")
	assert.is_nil((fs.stat(directory(w, "a"))))
	return output
end

local function change(w, path, request)
	return assert(cluster.change(w:client "a", "/v3/" .. path, request))
end

-- Replaces text in the entries of a chunk, and gives it a valid checksum.
local function reencode(path, old, new)
	local parts = { world.read(path) }
	local found = assert(chunk.split(function() return table.remove(parts) end)())
	local entries = assert(chunk.entries(found))
	for _, entry in ipairs(entries) do entry.data = entry.data:gsub(old, new) end
	world.write(path, assert(chunk.encode({}, found.header, entries)))
end

local function gauge(w, name, metric)
	local response = kept.get(w, name, "/metrics")
	return response and tonumber(response.body:match("\netcd_bootstrap_restore_test_" .. metric .. " (%S+)"))
end

local function await_success(w, names, value)
	for name in names:gmatch "%S+" do
		world.wait(function() return gauge(w, name, "success") == value end, 30, name .. " has the result " .. value)
	end
end

describe("backup --verify --replay", function()
	for _, version in ipairs { "3.4", "3.6" } do
		world.it("compares a backup with its rebuild, and finds each fault of the archive, on etcd " .. version, function(w)
			local binary, why = cluster.binary(version)
			if not binary then busted.pending(why) end
			w.policy.exec = ("{ %q, '--logger=zap' }"):format(binary)
			local store = archived.start(w, "a") .. "/"
			local lease = change(w, "lease/grant", { TTL = 3600 }).ID
			change(w, "kv/put", { key = crypto.base64 "leased", value = "", lease = lease })
			change(w, "auth/role/add", { name = "reader" })
			local _, between = archived.put(w, "a", "original")
			change(w, "lease/grant", { TTL = 3600 }) -- etcd 3.4 leaves this out of the snapshot's index
			local second = history.back_up(w, "a")
			assert.matches(REBUILT, verify(w, 0), 1, true)
			local _, after = archived.put(w, "a", "later")
			local _, last = archived.put(w, "a", "last")
			w:kill "a"
			assert.matches(RESTORED .. ".*no earlier backup", verify(w, 0, history.listed(w, "a")[1]))

			local bytes = world.read(store .. between.name)
			reencode(store .. between.name, "original", "modified")
			assert.matches("backup " .. second:gsub("%-", "%%-") .. " failed: it is not equal.*contents of keys", verify(w, 1))
			assert(fs.remove(store .. between.name))
			local output = verify(w, 1)
			assert.matches(between.name, output, 1, true)
			assert.not_matches("last point", output)
			world.write(store .. between.name, bytes)

			bytes = world.read(store .. after.name)
			for _, damage in ipairs { (bytes:gsub("later", "LATER")), false } do
				if damage then world.write(store .. after.name, damage) else assert(fs.remove(store .. after.name)) end
				assert.matches("`restore latest` would fail.*" .. after.name:gsub("%-", "%%-"), verify(w, 1))
			end
			world.write(store .. after.name, bytes)
			assert.is_true(tonumber(verify(w, 0):match "rebuilt.*intact up to index (%d+)") >= last.last)
		end)
	end

	world.it("waits for an archive that ends before the backup, and excuses only what that cannot hold", function(w)
		local store = archived.start(w, "a") .. "/"
		world.wait(function() return (w:get("a", PREFIX .. "keeper") or ""):find "backup" end, 20, "the backup is published")
		local _, first = archived.put(w, "a", "first")
		local _, keys = archived.put(w, "a", "original")
		change(w, "auth/role/add", { name = "reader" })
		local role = world.wait(function()
			local tip = table.remove(archived.files(w))
			return tip.last > keys.last and tip
		end, 20, "the role is archived")
		change(w, "maintenance/alarm", { action = "GET" }) -- an entry that is never archived
		history.back_up(w, "a")
		w:kill "a"
		local function end_with(last)
			for _, file in ipairs(archived.files(w)) do
				if file.last > last.last then assert(fs.rename(store .. file.name, w.root .. "/" .. file.name)) end
			end
		end
		local function add(file) assert(fs.rename(w.root .. "/" .. file.name, store .. file.name)) end

		end_with(first)
		history.configure(w, "continuous = 600")
		local function start()
			local run = w:beside("a", "backup", { "--verify", "latest", "--replay" })
			run:says "waiting for the WAL archive"
			return run
		end
		local killed = start()
		assert.equal("700", ("%o"):format(fs.stat(directory(w, "a")).mode & 511))
		assert.matches("another restore test is running", history.command(w, "a", 1, "backup", "--verify=latest", "--replay"))
		killed:kill "KILL"
		killed:exit()
		assert.truthy(fs.list(directory(w, "a"))[1])
		local waiting = start()
		add(keys)
		add(role)
		assert.equal(0, waiting:exit(), waiting:log())
		assert.matches(REBUILT, waiting:stdout(), 1, true)

		history.configure(w)
		end_with(keys)
		assert.matches(RESTORED .. ".*last changes of leases, users or roles", verify(w, 0))
		reencode(store .. keys.name, "original", "modified")
		assert.matches("not equal.*contents of keys", verify(w, 1))
		end_with(first)
		assert.matches(RESTORED .. ".*does not reach it", verify(w, 0))
	end)

	world.it("restores an encrypted backup without an archive, and needs backup.decrypt for that", function(w)
		local encrypt = 'compress = "zstd", encrypt = { "base64" }, '
		local store = history.configure(w, encrypt)
		w:founded "a"
		local name = history.back_up(w, "a", "value")
		assert.matches("is encrypted; set the policy key backup.decrypt", verify(w, 1), 1, true)
		history.configure(w, encrypt .. 'decrypt = { "base64", "-d" }')
		assert.matches(("%s at revision %d;"):format(RESTORED, history.revision(w, "a")), verify(w, 0, name), 1, true)
		world.write(store .. "/" .. name .. ".db", "AAAA")
		assert.matches("is damaged", verify(w, 1))
		assert.matches("--replay needs --verify", history.command(w, "a", 2, "backup", "--replay"), 1, true)
	end)
end)

describe("backup.test_restore", function()
	world.it("keeps its schedule through a change of coordinator, and every node reports the result", function(w)
		local store = history.configure(w, 'test_restore = "24h"')
		local function logged(text) -- by any node, because an election moves the coordinator
			return select(2, (w.machines.a.run:log() .. w.machines.b.run:log() .. w.machines.c.run:log()):gsub(text, ""))
		end
		w:list { "a", "b", "c" }
		for name in ("a b c"):gmatch "%S" do kept.keep(w, name) end
		w:converge "a b c"
		await_success(w, "a b c", 1) -- before the leader moves, which would interrupt the test
		kept.settle(w, "a b c")
		local first = kept.keeper(w, "a b c")
		local others = table.concat(kept.others("a b c", first), " ")
		assert.matches("Last restore test: .*scratch etcd", kept.get(w, first, "/").body)
		w:stop(first)
		local second = kept.keeper(w, others)
		local leftover = directory(w, second)
		for _ = 1, 2 do -- each deletion shows that the job has made a step
			assert(fs.mkdir(leftover .. "/rebuilt"))
			world.wait(function() return not fs.stat(leftover) end, 20, "the leftover is deleted")
		end
		assert.equal(1, logged "testing a restore")

		local path = store .. "/" .. w:get(second, PREFIX .. "restore-test"):match "backup (%S+):" .. ".db"
		local bytes = world.read(path)
		local function age(field, seconds)
			local record = json.decode(w:get(second, PREFIX .. "restore-test"))
			record[field] = os.time() - seconds
			w:must_put(second, PREFIX .. "restore-test", json.encode(record))
		end
		local function fail()
			world.write(path, bytes:sub(2))
			age("finished", 86400)
			await_success(w, others, 0)
		end
		fail()
		world.write(path, bytes)
		for name in others:gmatch "%S" do w.machines[name].run:kill "HUP" end
		await_success(w, others, 1)

		fail()
		local diagnosis = w:beside(second, "diagnose")
		diagnosis:exit()
		assert.matches("job restore_test: failed: .*is damaged", (diagnosis:stdout():gsub("%s+", " ")))

		world.write(path, bytes)
		age("finished", 3600)
		await_success(w, others, 1)
		age("started", 3600) -- as if the node of a test had crashed
		world.wait(function() return logged "restore test passed" == 4 end, 30, "the interrupted test is repeated")
		kept.stop_all(w, others)
	end)
end)
