-- After a total loss, exactly one cluster serves. It has a new ID and the right backup's data, takes a backup of its
-- own and is confirmed by the marker. No node restores while something prevents that, and no old data is deleted.
-- SPDX-License-Identifier: MIT
local canary = require "tools.chaos.canary"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local world = require "spec.integration.world"

local invariants = {}

---(waits) Waits for a node to log why it cannot restore, and checks that none of these nodes has restored.
---@param trial TotalLossTrial
---@param nodes string
---@param name string
---@param text string
function invariants.blocked(trial, nodes, name, text)
	trial.world.machines[name].run:says(text)
	for node in nodes:gmatch "%S+" do assert(not trial.world:has_log(node), node .. " restored although " .. text) end
end

---(waits) Waits for a backup of a restored cluster.
---@param trial TotalLossTrial
---@param cluster_id string
function invariants.await_backup(trial, cluster_id)
	world.wait(function()
		for _, file in ipairs(fs.list(trial.store) or {}) do
			local meta = file:find "%.json$" and json.decode(world.read(trial.store .. "/" .. file) or "")
			if meta and meta.cluster_id == etcd.hex(cluster_id) and meta.restored_from then return true end
		end
	end, 30, "the restored cluster has a backup")
end

---(waits) Checks that these nodes have restored the backup with this canary.
---@param trial TotalLossTrial
---@param names string
---@param value string
function invariants.check_restored(trial, names, value)
	local w, id = trial.world, canary.verify(trial, names, value)
	assert(id ~= trial.lost, "the lost cluster's ID was used again")
	assert(w:has_log "a" and w:has_log "b", "old data was deleted")
	invariants.await_backup(trial, id)
	world.wait(function()
		local marker = json.decode(world.read(w.root .. "/marker.json") or "")
		return marker and marker.confirmed and marker.cluster_id == etcd.hex(id)
	end, 30, "the marker confirms the restored cluster")
end

return invariants
