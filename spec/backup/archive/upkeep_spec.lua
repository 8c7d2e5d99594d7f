-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local backups = require "history.backups"
local upkeep = require "backup.archive.upkeep"

describe("upkeep of the WAL archive", function()
	local store
	before_each(function() store = archive_store.new() end)

	it("packs chunks, deletes them only in the next round, and leaves the newest alone", function()
		store:chunks(1, 1200)
		assert(upkeep.pack(store, store:series()))
		assert.equal(121, #store:series().files)
		assert(upkeep.delete_packed(store, store:series()))
		assert.equal(61, #store:series().files)
		store:chunk(1201, 1210)
		for _ = 1, 2 do
			assert(upkeep.delete_packed(store, store:series()))
			assert(upkeep.pack(store, store:series()))
		end
		local left = {}
		for i, file in ipairs(store:series().files) do left[i] = ("%d-%d.%s"):format(file.first, file.last, file.kind) end
		assert.same({ "1-600.pack", "601-1200.pack", "1201-1210.wal" }, left)
	end)

	it("keeps the chunks of a pack that does not read back", function()
		store:chunks(1, 610)
		assert(upkeep.pack(store, store:series()))
		local pack = store:series().files[1]
		store.files[pack.name] = store.files[pack.name]:sub(1, #store.files[store:series().files[2].name])
		assert.equal("parse", select(3, upkeep.delete_packed(store, store:series())))
		assert.equal(62, #store:series().files)
	end)

	it("reads a pack only once while the store denies deletes", function()
		store:chunks(1, 610)
		assert(upkeep.pack(store, store:series()))
		local series, get, remove, verified, downloads = store:series(), store.get, store.remove, {}, 0
		store.get = function(name)
			downloads = downloads + 1
			return get(name)
		end
		store.remove = function() return nil, "access denied", "denied" end
		for _ = 1, 3 do assert.equal("denied", select(3, upkeep.delete_packed(store, series, verified))) end
		store.remove = remove
		assert(upkeep.delete_packed(store, series, verified))
		assert.same({ 1, 2, {} }, { downloads, #store:series().files, verified })
	end)

	it("does not end a pack with a chunk whose name is older than its writes", function()
		store:chunks(1, 590)
		store:chunk(591, 600, { revision = 590, at = 590 })
		store:chunks(601, 620)
		assert(upkeep.pack(store, store:series()))
		assert.equal(610, store:series().files[1].last)
	end)

	it("writes no pack with a damaged chunk", function()
		store:chunks(1, 610)
		store.files[store:series().files[30].name] = "damaged beyond all recognition"
		assert.equal("parse", select(3, upkeep.pack(store, store:series())))
		assert.equal(61, #store:series().files)
	end)

	it("uses names that are no backups, so that earlier releases leave them alone", function()
		store:chunks(1, 610)
		assert(upkeep.pack(store, store:series()))
		local list = assert(backups.list(store))
		assert.same({ 0, 62 }, { #list, #list.others })
	end)
end)
