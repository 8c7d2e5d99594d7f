-- Checks that exactly one cluster serves after a disaster, and that it has the right data. A scenario writes the canary
-- key before the disaster; a cluster that lacks it counts as empty.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local tables = require "util.tables"
local task = require "core.task"

local canary = {}

canary.KEY = "canary"

---@class CanaryTrial: ChaosTrial
---@field served table<string, string|false>  the canary's value by cluster ID
---@field monitor Task?

local function sample(trial)
	for _, name in ipairs(tables.sorted(trial.world.machines)) do
		local response = cluster.call(trial.world:client(name), "/v3/kv/range", { key = crypto.base64(canary.KEY) }, nil, 1)
		if response and trial.served[response.header.cluster_id] ~= false then
			trial.served[response.header.cluster_id] = response.kvs and crypto.unbase64(response.kvs[1].value) or false
		end
	end
end

---Starts recording every cluster that serves a read. Call it right after each disaster.
---@param trial CanaryTrial
function canary.watch(trial)
	if trial.monitor then trial.monitor:cancel() end
	trial.served = {}
	trial.monitor = trial:background(function()
		while true do
			sample(trial)
			task.sleep(0.2)
		end
	end)
end

---(waits) Waits until these nodes form a cluster with this canary, checks that no other cluster has served since
---`watch`, and returns the cluster ID.
---@param trial CanaryTrial
---@param names string
---@param value string
---@return string
function canary.verify(trial, names, value)
	local id = trial.world:converge(names, 30)
	for name in names:gmatch "%S+" do trial.world:must_get(name, canary.KEY, value) end
	sample(trial)
	for other, served in pairs(trial.served) do
		assert(served, "an empty cluster served a read: " .. other)
		assert(other == id, ("two clusters served reads: %s and %s"):format(id, other))
	end
	return id
end

return canary
