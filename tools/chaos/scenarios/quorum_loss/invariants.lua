-- After a recovery, exactly one cluster serves. It has a new ID and every acknowledged write, and both survivors keep
-- their old data.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.quorum_loss.generator"
local world = require "spec.integration.world"

local invariants = {}

---(waits) Call it once a, b and c have joined the recovered cluster.
---@param trial QuorumLossTrial
function invariants.check(trial)
	local w = trial.world
	assert(canary.verify(trial, "a b c", "alive") ~= trial.lost, "the cluster ID was reused")
	for i = 1, trial.written do
		local value = world.wait(function()
			local found, message = w:get("c", "key" .. i)
			return not message and (found or ""), message
		end, 30, "c serves reads")
		if value ~= "v" then trial:fail("lost", "acknowledged write %d of %d is lost", i, trial.written) end
	end
	for survivor in ("a b"):gmatch "%S" do
		local at, aside = generator.place(trial.fleet, survivor), assert(w:asides(survivor)[1], "the old data is gone")
		assert(fs.stat(("%s/%s/snap/db"):format(at.path, aside)), "the old database is gone")
		assert(datadir.extent(datadir.at(at.path, at.wal .. aside:match "%..*")).index > trial.written, "the old WAL is gone")
	end
end

return invariants
