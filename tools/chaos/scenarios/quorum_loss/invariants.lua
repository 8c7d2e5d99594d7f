-- After a recovery, exactly one cluster serves. It has a new ID and every acknowledged write, and both survivors keep
-- their old data.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.quorum_loss.generator"

local invariants = {}

---(waits) Call it once a, b and c have joined the recovered cluster.
---@param trial QuorumLossTrial
function invariants.check(trial)
	local w = trial.world
	assert(canary.verify(trial, "a b c", "alive") ~= trial.lost, "the cluster ID was reused")
	for i = 1, trial.written do w:must_get("c", "key" .. i, "v") end
	for survivor in ("a b"):gmatch "%S" do
		local at, aside = generator.place(trial.fleet, survivor), assert(w:asides(survivor)[1], "the old data is gone")
		assert(fs.stat(("%s/%s/snap/db"):format(at.path, aside)), "the old database is gone")
		assert(datadir.extent(datadir.at(at.path, at.wal .. aside:match "%..*")).index > trial.written, "the old WAL is gone")
	end
end

return invariants
