-- Which archive a stopped member may continue.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local wal_log = require "spec.support.wal_log"

describe("draining a stopped member", function()
	for name, case in pairs {
		["stores its last write and its revision"] = { revision = 2 },
		["does not trust the revision of suspect data"] = { suspect = true, revision = 1 },
		["does not continue a snapshot of another life"] = { life = "2" },
		["does not continue a series of another minor version"] = { version = "3.7.0" },
		["leaves the archive of a replaced cluster alone"] = { replaced_at = 2 },
		["continues that archive if the clusters are a fork"] = { replaced_at = 1, fork = "", revision = 2 },
		["stores the writes that an order allows for"] = { replaced_at = 2, ordered = true, revision = 2 },
		["stores no writes that an order did not know"] = { replaced_at = 1, ordered = true },
	} do
		it(name, function()
			local store, dir = archive_store.new(), scratch.new()
			finally(function() dir:remove() end)
			local log = wal_log.create(dir:path ".")
			log:append(wal_log.entry(2, 1, archive_store.put_request "key"), wal_log.commit(1))
			store:snapshot(0, { revision = 1 })
			store.files["ff-bb.fork"] = case.fork
			if case.replaced_at then
				store:snapshot(5, { cluster = "bb", timeline = { cluster_id = "bb", kind = "restore", first_revision = 5,
					replaces = { ff = { revision = case.replaced_at } } } })
			end
			local drain = fresh("backup.archive.drain", {
				["backup.life"] = { stored = function() return case.life or "1" end },
				["etcd.storage.database"] = { applied = function() return 1 end, revision = function() return 2 end,
					cluster_version = function() return case.version or "3.6.0" end },
			})
			assert(drain.run({ to = store }, store:history(), { cluster_id = "255", place = { wal = log.dir }, prefix = "/",
				stopped_at = archive_store.START, ordered = case.ordered, suspect = case.suspect }))
			assert.equal(case.revision, (store:series().tip or {}).revision)
		end)
	end
end)
