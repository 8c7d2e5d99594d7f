-- Which backup an automatic restore selects, and when it leaves the choice to an operator.
-- SPDX-License-Identifier: MIT
local backups = require "history.backups"
local catalog = require "history.catalog"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local scratch = require "spec.support.scratch"
local stream = require "util.stream"

local candidate = fresh("restore.auto.candidate", { ["standing.probing"] = { at = function() return {} end } })

-- Each entry is a cluster ID and fields of its metadata, oldest first; `lacks` names a missing file.
local function choose(entries, known, state_dir)
	local files, listing = {}, {}
	for i, entry in ipairs(entries) do
		local meta = { cluster_id = entry[1], revision = entry.revision or i, taken = entry.taken or i * 3600,
			size = 1, sha256 = entry.sha256 or ("0"):rep(64), restored_from = entry.from, data_dir = entry.data_dir,
			members = entry.members or { { peer_urls = { "http://10.0.0.1:2380" } } } }
		for kind, text in pairs { db = "x", json = entry.text or json.encode(meta) } do
			local name = backups.name(meta) .. "." .. kind
			if entry.lacks ~= kind then files[name], listing[#listing + 1] = text, name end
		end
	end
	local store = { what = "the store", list = function() return listing end,
		get = function(name) return stream.of(files[name]) end } --[[@as BackupStore]]
	local backup, message = candidate.select(store, assert(catalog.read(store)), known)
	if not backup then return nil, message end
	local run = { policy = { backup = { to = store } }, memory = {},
		state = { dir = state_dir or "/nonexistent", recall = function() end } }
	return candidate.observe(run, { data_dir = {} }, assert(backups.list(store)))
end

describe("the backup for an automatic restore", function()
	it("is the newest complete one", function()
		local choice = assert(choose { { "a" }, { "a" }, { "a", lacks = "json" } })
		assert.same({ 2, "10", { "http://10.0.0.1:2380" } }, { choice.backup.revision, choice.backup.cluster_id, choice.peer_urls })
	end)

	it("follows a line of restores, also past backups that do not record it", function()
		local choice = assert(choose { { "a" }, { "b", from = "a-1" }, { "b" }, { "c" }, { "c", from = "b" } })
		assert.same({ 5, { "10", "11" } }, { choice.backup.revision, choice.ancestors })
	end)

	it("is the restored cluster's if both were backed up in the same second", function()
		assert.equal(2, assert(choose { { "b", taken = 5 }, { "a", taken = 5, from = "b" } }).backup.revision)
	end)

	describe("is not selected while this node cannot read", function()
		local here
		before_each(function() here = scratch.new() end)
		after_each(function() here:remove() end)

		it("its record of the last backup", function()
			here:write("last-backup.json/file", "")
			assert.matches("last%-backup.json: it is a directory", tostring(choose({ { "a" } }, nil, here.dir).problem))
		end)

		it("the data directory in which the backed-up cluster ran", function()
			local entries = { { "a", data_dir = here.dir } }
			assert.is_nil(choose(entries).problem)
			here:write("member/wal", "")
			assert.matches("member/wal: Not a directory.*`etcd%-bootstrap restore`", tostring(choose(entries).problem))
		end)
	end)

	local NEXT = "the next newest backup, a-00000000000000000001-"
	for what, case in pairs {
		["clusters are unrelated"] = { "that are unrelated", { { "a" }, { "b" } } },
		["a cluster was restored twice"] = { "with a common origin", { { "a" }, { "b", from = "a" }, { "c", from = "a" } } },
		["the old cluster lived on"] = { "with a common origin", { { "a" }, { "b", from = "a" }, { "a" }, { "b", from = "a" } } },
		["the revision went down"] = { "lower revision", { { "a", revision = 9 }, { "a" } } },
		["the node knows a newer one"] = { "lacks the newest backup", { { "a" } }, { cluster_id = "a", taken = 9999 } },
		["the snapshot is missing"] = { NEXT, { { "a" }, { "a", lacks = "db" } } },
		["the metadata is truncated"] = { NEXT, { { "a" }, { "a", text = "{" } } },
		["the members are invalid"] = { NEXT, { { "a" }, { "a", members = { 1 } } } },
		["the only checksum is invalid"] = { "no older backup", { { "a", sha256 = "x" } } },
		["the format is newer"] = { "format", { { "a" }, { "a", text = '{"format":2}' } } },
	} do
		it("is an operator's choice if " .. what, function()
			local choice, message = choose(case[2], case[3])
			assert.is_nil(choice)
			assert.matches(case[1], message, 1, true)
		end)
	end
end)
