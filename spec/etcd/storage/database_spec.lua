-- etcd's database: what was applied to it, as real etcds leave it, and files that are none.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local database = require "etcd.storage.database"
local database_calls = require "spec.support.database_calls"
local fs = require "core.fs"
local proc = require "core.proc"

local PAGE <const> = bolt.PAGE
local header, full, meta, leaf_page, inline = bolt.header, bolt.full, bolt.meta, bolt.leaf_page, bolt.inline

local INDEX <const> = { { "consistent_index", string.pack(">i8", 0x0102030405060708) }, { "term", "x" } }

describe("database", function()
	local path
	before_each(function() path = os.tmpname() end)
	after_each(function() os.remove(path) end)

	-- Thousands of files are written, and none has to outlive a power cut.
	local function applied(...)
		os.remove(path) -- a file that replaces its content is flushed to the disk
		local file <close> = assert(io.open(path, "wb"))
		assert(file:write(...))
		file:flush()
		return database.applied(path)
	end

	it("finds the index in a bucket that stands in a leaf", function()
		assert.equal(0x0102030405060708, applied(meta(0, 3, 5), meta(1, 9, 4), full "", leaf_page(3, { { "key", "" }, { "meta", inline(INDEX), true } })))
	end)

	describe("revision", function()
		local function key(main) return { string.pack(">i8c1i8", main, "_", 0), "" } end
		local function revision(...)
			assert(fs.write(path, table.concat { meta(0, 2, 1), meta(1, 2, 2), ... }))
			return { database.revision(path) }
		end
		local function root(keys, compacted)
			return leaf_page(2, { { "key", keys, true },
				{ "meta", inline { compacted and { "scheduledCompactRev", key(compacted)[1] } }, true } })
		end

		it("is that of the last key, or 1 without keys", function()
			assert.same({ 9, 9 }, revision(root(inline { key(2), key(9) }, 5)))
			assert.same({ 1, 0 }, revision(root(inline {})))
		end)

		it("is that of the compaction if that removed the last deletions", function()
			assert.same({ 30, 9 }, revision(root(inline { key(9) }, 30)))
		end)

		it("is found below a branch page", function()
			local branch = full(header(3, 1, 2) .. string.pack("<I4I4i8I4I4i8", 32, 17, 4, 33, 17, 5) .. key(2)[1] .. key(7)[1])
			assert.same({ 8, 8 }, revision(root(string.pack("<i8i8", 3, 0)), branch, leaf_page(4, { key(2) }), leaf_page(5, { key(7), key(8) })))
		end)

		it("is unknown if a page is missing or refers to itself", function()
			local loop = full(header(3, 1, 1) .. string.pack("<I4I4i8", 16, 1, 3) .. "x")
			assert.same({}, revision(root(string.pack("<i8i8", 3, 0))))
			assert.same({}, revision(root(string.pack("<i8i8", 3, 0)), loop))
			assert.same({}, revision())
		end)
	end)

	it("is blank with buckets at most, and nothing in them", function()
		local function blank(...)
			assert(fs.write(path, table.concat { ... }))
			return database.blank(path)
		end
		local function of(...) return meta(0, 3, 5), meta(1, 3, 4), full "", ... end
		assert.is_true(blank "")
		assert.is_true(blank(of(leaf_page(3, {}))))
		assert.is_true(blank(of(leaf_page(3, { { "cluster", inline {}, true }, { "members", string.pack("<i8i8", 4, 0), true } }), leaf_page(4, {}))))
		assert.is_false(blank(of(leaf_page(3, { { "cluster", inline {}, true }, { "members", inline { { "1", "{}" } }, true } }))))
		assert.is_false(blank(of(leaf_page(3, { { "members", string.pack("<i8i8", 4, 0), true } }), leaf_page(4, { { "1", "{}" } }))))
		assert.is_false(blank(of(leaf_page(3, { { "members", string.pack("<i8i8", 9, 0), true } }))))
		for revision, first in pairs { [1] = true, [2] = false } do
			assert.is_false(blank(of(leaf_page(3, { { "auth", inline { { "authRevision", string.pack(">i8", revision) } }, true } }))))
			assert.equal(first, database.blank(path, true))
		end
		assert.is_false(blank(of(full(header(3, 1, 1)))))
		assert.is_false(blank(of(full(header(3, 2, 65535)))))
		assert.is_false(blank "x")
		assert.is_false(blank(("\0"):rep(4 * PAGE)))
		os.remove(path)
		assert.is_false(database.blank(path))
	end)

	describe("without the bucket of keys", function()
		for name, buckets in pairs { ["no buckets"] = {}, ["other buckets"] = { { "alarm", inline {}, true } } } do
			it("is read as empty by every function if it has " .. name, function()
				assert(fs.write(path, meta(0, 2, 0) .. meta(1, 2, 1) .. leaf_page(2, buckets)))
				assert.same({ applied = 0, applied_term = 0, auth_enabled = false, blank = true, compacting = false, each = true,
					has_member = false, is_absent = false, keys = {}, members = {}, removed = false, size = 9 * PAGE,
					unopenable = false, user = false, written = false }, database_calls.all(path))
				assert.equal("nil", tostring(database.revision(path)))
			end)
		end
	end)

	it("is written only if the bucket of keys is readable and has one", function()
		for keys, expected in pairs { [inline { { "k", "v" } }] = true, [inline {}] = false, [""] = false,
			[string.pack("<i8i8", 0, 0)] = false, [string.pack("<i8i8", 7, 0)] = false } do
			assert(fs.write(path, meta(0, 2, 0) .. meta(1, 2, 1) .. leaf_page(2, { { "key", keys, true } })))
			assert.equal(expected, database_calls.all(path).written)
		end
	end)

	it("raises in no function while the file is being created", function()
		local whole = meta(0, 3, 0) .. meta(1, 3, 1) .. full(header(2, 16, 0)) .. leaf_page(3, {})
		for size = 0, #whole, PAGE // 2 do
			assert(fs.write(path, whole:sub(1, size)))
			assert.is_false(database_calls.all(path).written)
		end
		os.remove(path)
		assert.is_false(database_calls.all(path).written)
	end)

	it("goes down branches, to a bucket of its own pages", function()
		local branch = full(header(3, 1, 3) .. string.pack("<I4I4i8I4I4i8I4I4i8", 48, 1, 9, 33, 4, 4, 21, 1, 9) .. "ametan")
		assert.equal(0x0102030405060708, applied(meta(0, 9, 4), meta(1, 3, 5), full "", branch, leaf_page(4, { { "meta", string.pack("<i8i8", 5, 0), true } }),
			leaf_page(5, INDEX)))
	end)

	it("says 0 where nothing was applied yet", function()
		assert.equal(0, applied(meta(0, 3, 1), meta(1, 3, 0), full "", leaf_page(3, {})))
		for _, had in ipairs { {}, { { "", "" } } } do
			assert.equal(0, applied(meta(0, 3, 1), meta(1, 3, 0), full "", leaf_page(3, { { "meta", inline(had), true } })))
		end
	end)

	it("reads the other meta page where one was not written whole", function()
		local broken = meta(1, 9, 6):sub(1, 40) .. "x" .. meta(1, 9, 6):sub(42)
		assert.equal(0x0102030405060708, applied(meta(0, 3, 5), broken, full "", leaf_page(3, { { "meta", inline(INDEX), true } })))
		assert.equal(0x0102030405060708, applied(broken, meta(1, 3, 5), full "", leaf_page(3, { { "meta", inline(INDEX), true } })))
	end)

	it("takes no page for a meta page whose magic number or version is another, though its sum is right", function()
		for _, other in ipairs { { 1, 2 }, { 0xed0cdaed, 3 } } do
			assert.is_nil(applied(meta(0, 3, 5, table.unpack(other)), full "", full "", leaf_page(3, {})))
		end
		assert.equal(0, applied(meta(0, 3, 5, 0xed0cdaed, 2), full "", full "", leaf_page(3, {})))
	end)

	it("does not know what is no database, and never raises", function()
		local whole = meta(0, 3, 5) .. meta(1, 3, 4) .. full "" .. leaf_page(3, { { "key", "" }, { "meta", inline(INDEX), true } })
		for _, text in ipairs { "", "x", full "", meta(0, 3, 5), meta(0, -3, 5), meta(0, 3, 5) .. full(header(1, 2, 65535)) } do
			local index, why = applied(text)
			assert.is_nil(index)
			assert.matches(path .. " is not a readable etcd database", why, 1, true)
		end
		for _ = 1, 2000 do
			local at = 3 * PAGE + math.random(1, 200)
			local index = applied(whole:sub(1, at - 1) .. string.char(math.random(0, 255)) .. whole:sub(at + 1))
			assert.is_true(index == nil or math.type(index) == "integer")
		end
		os.remove(path)
		assert.is_nil(database.applied(path))
		assert(fs.write(path, ""))
	end)

	for version, etcd in pairs { ["3.4"] = "etcd", ["3.5"] = "etcd-3.5", ["3.6"] = "etcd-3.6", ["3.7"] = "etcd-3.7" } do
		it("agrees with etcd " .. version, function()
			local asked = proc.run { etcd, "--version", timeout = 20 }
			if not asked or asked.status ~= 0 then pending("no " .. etcd .. " here") end
			local cluster, task = require "spec.integration.cluster", require "core.task"
			local dir, net = path .. ".data", "http://127.8." .. proc.pid() % 250 .. ".1"
			local child = assert(proc.spawn { etcd, "--name", "a", "--data-dir", dir, "--listen-peer-urls", net .. ":2380",
				"--initial-advertise-peer-urls", net .. ":2380", "--listen-client-urls", net .. ":2379", "--advertise-client-urls", net .. ":2379",
				"--initial-cluster", "a=" .. net .. ":2380", "--logger=zap", stdout = "null", stderr = "null" })
			local deadline = task.now() + 60
			local status, index
			repeat -- what is applied is written within a tenth of a second
				task.sleep(0.05)
				for i = 1, 3 do cluster.put(net .. ":2379", "k" .. i, ("v"):rep(3000)) end
				status = cluster.call(net .. ":2379", "/v3/maintenance/status", {})
				task.sleep(0.3)
				index = database.applied(dir .. "/member/snap/db")
			until status and index == tonumber(status.raftAppliedIndex) or task.now() > deadline
			child:kill "KILL"
			child:wait()
			proc.run { "rm", "-rf", dir }
			assert.equal(tonumber(status and status.raftAppliedIndex), index)
		end)
	end
end)
