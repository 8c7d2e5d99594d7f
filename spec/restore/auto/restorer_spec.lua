-- An automatic restore reads the data directory again before it changes it.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local wal_log = require "spec.support.wal_log"
require "restore.auto.restorer" -- so that the modules behind it do not get the fakes

describe("an automatic restore", function()
	local here, place, meanwhile, reached

	local function wait()
		meanwhile()
		return true
	end
	local function change()
		reached = true
		return nil, "the spec ends here"
	end

	local restorer = fresh("restore.auto.restorer", {
		["etcd.storage.claims"] = { rehearse = wait, write = change },
		["etcd.storage.installer"] = { staged = function() return true end, install = change },
		["reconcile.observe.rollcall"] = { stop = function() end },
		["restore.auto.candidate"] = { last_history = function() return {} end },
		["restore.auto.inquiry"] = { finish = function() end },
		["restore.new_timeline"] = { record = function() return {} end },
		["standing.origin"] = { begin = wait },
	})

	before_each(function()
		here, reached = scratch.new(), false
		place = datadir.at(here:path "data")
	end)
	after_each(function() here:remove() end)

	local function perform(action)
		local state = assert(states.open(here:path "state", { readonly = true }))
		local allowed = { cluster_id = "2", token = "token", backup = { cluster_id = "1", revision = 5 } }
		return select(2, restorer[action]({ place = place, state = state, policy = { exec = { "etcd" } } }, {
			permit = { take = function() return allowed end }, facts = { data_dir = datadir.read(place), restore = {} },
		}))
	end

	local CHANGES = {
		["etcd has created its WAL"] = function()
			assert(fs.mkdir(place.wal))
			wal_log.create(place.wal):append(wal_log.entry(2, 1), wal_log.commit(1))
		end,
		["a claim has appeared"] = function()
			here:write("data/member/wal/claim.json", '{"kind":"join","cluster_id":"9","member_id":"9"}')
		end,
	}

	for _, action in ipairs { "claim", "install" } do
		it(("proceeds to %s if the data directory is unchanged"):format(action), function()
			meanwhile = function() end
			perform(action)
			assert.is_true(reached)
		end)

		for what, happen in pairs(CHANGES) do
			it(("does not %s if %s since the pass began"):format(action, what), function()
				meanwhile = happen
				assert.matches("changed unexpectedly", perform(action))
				assert.is_false(reached)
			end)
		end
	end
end)
