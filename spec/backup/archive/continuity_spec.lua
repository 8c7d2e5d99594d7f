-- Whether a cluster without the lease of its life is the one that wrote the WAL archive.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local archiver = require "backup.archive.archiver"
local fresh = require "spec.support.fresh"
local protobuf = require "etcd.protobuf"
local scratch = require "spec.support.scratch"
local task = require "util.task"
local wal_log = require "spec.support.wal_log"

describe("a cluster without the lease of its life", function()
	for name, case in pairs {
		["gets it back if its WAL continues the archive"] = { life = "77", granted = "77" },
		["keeps its life if it cannot grant a lease"] = { nospace = true, life = "77" },
		["gets none back if it was bootstrapped again"] = { write = "other", life = "unmarked" },
		["gets none back from a WAL that an earlier life has left"] = { stale = true, life = "unmarked" },
		["has an unknown life while the store cannot be read"] = { unreadable = true },
	} do
		it(name, function()
			local store, old, new, granted = archive_store.new(), scratch.new(), scratch.new(), nil
			finally(function()
				old:remove()
				new:remove()
			end)
			local function wal_with(dir, key)
				local log = wal_log.create(dir:path ".")
				log:append(wal_log.entry(2, 1, archive_store.put_request(key)), wal_log.commit(1))
				return log
			end
			store:snapshot(0, { life = "77" })
			local active <close> = assert(archiver.open({ to = store }, store:series(), { wal = wal_with(old, "key").dir }, "/"))
			assert(active:drain { applied = 1, time = 0 })
			local log = wal_with(new, case.write or "key")
			local fakes = { ["etcd.gateway"] = { call = function(_, path, body)
				if path == "/lease/grant" and not case.nospace then granted = body.TTL end
				if body.memberID and not case.stale then
					log:append(wal_log.entry(2, 2, protobuf.field(10, protobuf.field(2, tonumber(body.memberID)))))
				end
				return { grantedTTL = granted }
			end }, ["util.task"] = setmetatable({ sleep = function() end }, { __index = task }) }
			fakes["backup.life"] = fresh("backup.life", fakes)
			if case.unreadable then store.list = function() return nil, "no response", "timeout" end end
			local _, life = scratch.logged(fresh("backup.archive.continuity", fakes).life, store, {}, "255", log.dir)
			assert.same({ case.life, case.granted }, { life, granted })
		end)
	end
end)
