-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local wal = require "etcd.storage.wal"
local wal_log = require "spec.support.wal_log"

local commit, entry, snapshot = wal_log.commit, wal_log.entry, wal_log.snapshot

describe("the end of a WAL", function()
	local tree
	before_each(function() tree = scratch.new() end)
	after_each(function() tree:remove() end)

	for _, case in ipairs {
		{ "is the leader's snapshot, if no entry follows it", { 2, 83 }, entry(2, 23), snapshot(2, 83), commit(83) },
		{ "is the snapshot by which the member joined", { 2, 83 }, snapshot(2, 83), commit(83) },
		{ "is the snapshot that replaced a longer log", { 3, 83 }, entry(2, 90), snapshot(3, 83), commit(83) },
		{ "is the entry after a snapshot", { 2, 84 }, entry(2, 23), snapshot(2, 83), commit(83), entry(2, 84) },
		{ "is not a snapshot that was never committed", { 2, 23 }, entry(2, 23), commit(23), snapshot(2, 83) },
		{ "is not the member's own snapshot", { 2, 23 }, entry(2, 22), entry(2, 23), commit(22), snapshot(2, 22) },
	} do
		it(case[1], function()
			wal_log.create(tree.dir):append(table.unpack(case, 3))
			local found = assert(wal.extent(tree.dir, fs.list(tree.dir)))
			assert.same(case[2], { found.term, found.index })
		end)
	end
end)
