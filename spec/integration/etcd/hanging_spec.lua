-- hanging_spec.lua - an etcd whose log was cut short beside its database: 3.4 and 3.5 call themselves healthy
-- and pass over whatever is written, later ones are never healthy.  Neither is taken for one that works.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local fs = require "core.fs"
local wal = require "core.wal"
local world = require "spec.integration.world"

local LOG <const> = "/member/wal/0000000000000000-0000000000000000.wal"
local LAST_ENTRY <const> = 200

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

-- Truncates the WAL after the same entry on every member. One with more committed entries than the next leader would
-- never follow it.
local function cut(w, name)
	local path, reader = w:machine(name).data .. LOG, wal.reader()
	assert(reader:open(path))
	local batch
	repeat
		batch = assert(reader:read(1))
		assert(batch.bytes > 0, "the WAL is too short")
	until batch[1] and batch[1].index == LAST_ENTRY
	reader:close()
	world.succeed("truncate", "-s", tostring(batch.offset), path)
end

-- Whether it lies: etcd 3.4 and 3.5 do.
local function claims_health()
	return tonumber(world.etcd_version():match "^3%.(%d+)") < 6
end

describe("hanging", function()
	world.it("a log cut short beside its database: finish and status are not fooled, and recover repairs it", function(w)
		w.policy.finish = "true"
		w:founded "a"
		for i = 1, 400 do w:must_put("a", "k" .. i, "v") end -- on 3.4 each question for its health makes up for one
		assert.equal(0, w:beside("a", "finish"):exit(30))
		w:stop "a"
		cut(w, "a")
		w:boot "a"
		if claims_health() then
			world.wait(function() return w:health "a" end, 30, "etcd calls itself healthy")
			w:must_get("a", "k400", "v")
		end
		local told = w:beside("a", "finish", { "--timeout", "6" })
		assert.equal(3, told:exit(60))
		local seen = w:beside("a", "status")
		assert.equal(3, seen:exit(60))
		local found = w:beside("a", "diagnose")
		assert.equal(3, found:exit(60))
		if claims_health() then
			has(told:log(), "local etcd reports healthy, but silently ignores new writes because its WAL was truncated before entry ")
			has(seen:stdout(), "new writes are silently ignored")
			has(found:stdout(), "stop client writes: etcd reports healthy but discards them")
			has(found:stdout(), "etcd-bootstrap recover ")
		end
		assert.is_nil(w:put("a", "after", "x") or nil)
		w:kill "a"
		assert.equal(0, (w:ends("a", { "--yes", verb = "recover" })))
		w:boot "a"
		w:must_get("a", "k400", "v")
		w:must_put("a", "after", "y")
	end)

	world.it("a cluster whose logs were all cut short: no machine takes the others for a cluster that works", function(w)
		if not claims_health() then return print "    skipped: this etcd does not call itself healthy then" end
		w.policy.finish = "true"
		w:founded "a b c"
		for i = 1, 400 do w:must_put("a", "k" .. i, "v") end
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
		for name in ("a b c"):gmatch "%S" do cut(w, name) end
		w:boot_all "a b c"
		for name in ("a b c"):gmatch "%S" do w:must_work(name) end
		for name in ("a b c"):gmatch "%S" do assert.equal(3, w:beside(name, "status"):exit(60)) end
		local found = w:beside("a", "diagnose")
		assert.equal(3, found:exit(60))
		has(found:stdout(), "discards them; stop etcd on every node and run etcd-bootstrap recover")
		has(found:stdout(), ". run the command below on ")
		has(found:stdout(), "etcd-bootstrap recover ")
		assert.is_nil(found:stdout():find("no restore is needed", 1, true), found:stdout())
		has(found:stdout(), "First, stop the service on every node")
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
		assert.equal(0, w:beside(found:stdout():match "%d%. run the command below on (%l)", "recover", { "--yes" }):exit(60))
	end)

	world.it("a member that has just been started again, and one of three under load, are not doubted", function(w)
		w.policy.finish = "true"
		w:founded "a b c"
		for i = 1, 40 do w:must_put("a", "k" .. i, "v") end
		for _ = 1, 3 do
			w:kill "b"
			w:boot "b"
			for i = 1, 10 do w:must_put("a", "n" .. i, "v") end
			assert.equal(0, w:beside("b", "finish"):exit(60))
			assert.equal(0, w:beside("b", "status"):exit(60))
		end
		assert.is_table(fs.stat(w:machine "b".data .. LOG))
	end)
end)
