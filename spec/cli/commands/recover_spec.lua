-- `recover` tests the database's lock again after it has stopped etcd.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local exit = require "reconcile.exit"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
require "cli.commands.recover" -- so that the modules behind it do not get the fakes

describe("recover", function()
	local here, place, on_stop, rejoined

	local function closable(value) return setmetatable(value, { __close = function() end }) end

	local recover = fresh("cli.commands.recover", {
		["core.gate"] = { check = function() return {} end },
		["operations.takeover"] = { begin = function()
			return closable { state = states.open(here:path "state", { readonly = true }), supervised = true,
				stop_etcd = function() return on_stop() end }
		end },
		["reconcile.runs"] = { command = function(policy, _, settings)
			return closable { policy = policy, place = place, state = settings.state }
		end },
		["restore.recovery.rebuild"] = { rejoin = function()
			rejoined = true
			return "1"
		end },
		["restore.recovery.survey"] = { take = function() return { data_dir = datadir.read(place), recovery = {} } end },
		["standing.standing"] = { for_new_cluster = function() end },
	})

	before_each(function()
		here, rejoined = scratch.new(), false
		place = datadir.at(here:path "data")
		here:write("data/member/snap/db", "")
	end)
	after_each(function() here:remove() end)

	local function rejoin()
		local policy = { etcd = { data_dir = place.path, extra = {} } }
		return scratch.logged(recover, policy, { rejoin = true, yes = true })
	end

	it("proceeds once the etcd that it stopped has released the database", function()
		local lock = assert(fs.lock(place.database))
		on_stop = function()
			lock:close()
			return true
		end
		assert.same({ exit.OK, true }, { select(2, rejoin()), rejoined })
	end)

	it("refuses if an etcd has locked the database since the survey", function()
		local lock
		on_stop = function()
			lock = assert(fs.lock(place.database))
			return true
		end
		local logged, status = rejoin()
		lock:close()
		assert.matches("etcd is running on this node", logged[1])
		assert.same({ exit.REFUSED, false }, { status, rejoined })
	end)
end)
