-- Which recorded successors keep `restore --cancel` from returning to the old cluster.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local cancellation = require "restore.order.cancellation"
local catalog = require "history.catalog"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

describe("cancelling an order that follows the restore of a lost node", function()
	local store, dir
	before_each(function() store, dir = archive_store.new(), scratch.new() end)
	after_each(function() dir:remove() end)

	local function refusal(peer_urls, command)
		assert(catalog.publish(store, { cluster_id = "b1", member = "1", kind = "restore", source = store:snapshot(3),
			first_revision = 1000000003, peer_urls = peer_urls, backup_by = { "1" }, replaces = { ff = { revision = 7 } } }))
		local run = { policy = { path = "p.lua", backup = { to = store } },
			state = states.open(dir:path "state", { readonly = true }) }
		return (cancellation.refusal(run, { journal = { clusters = {} } }, { issued = "2" },
			{ id = "2", cluster_id = "ff", successor = "b2", command = command or "restore" }))
	end

	it("is refused, because that node's cluster may have served", function()
		assert.matches("cluster b1 is recorded and may have served", tostring(refusal { "a" }))
	end)

	it("advises no restore if the order is for a recovery, whose survivor may have newer writes", function()
		assert.matches("^[^`]*`etcd%-bootstrap recover[^`]* %-%-cluster`[^`]*$", refusal({ "a" }, "recover"))
	end)

	it("is allowed if the old cluster has outlived it", function()
		store.files["ff-b1.fork"] = "{}"
		assert.is_nil(refusal { "a" })
	end)

	it("is allowed if that restore was made on one of three nodes, without --cluster", function()
		assert.is_nil(refusal { "a", "b", "c" })
	end)
end)
