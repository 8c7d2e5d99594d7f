-- Finds out whether running members serve the v2 API, which etcd 3.4 and 3.5 do with --enable-v2. Its keys are not in
-- the database, and so in no backup.
-- SPDX-License-Identifier: MIT
local gateway = require "etcd.gateway"
local task = require "util.task"

local v2_api = {}

---(waits) Returns whether a member serves the v2 API, or nil and a message if it does not respond.
---@param via Via
---@param url string  the member's client URL
---@return boolean?, string?
function v2_api.is_served(via, url)
	local response, message = gateway.request(via, url, { url = url .. "/v2/stats/self", method = "GET" })
	if not response then return nil, message end
	return response.status == 200
end

---(waits) Returns the first of `via.endpoints` that is seen to serve the v2 API.
---@param via Via
---@return string?
function v2_api.find(via)
	local served = assert(task.map(via.endpoints, function(url) return v2_api.is_served(via, url) or false end))
	for i, url in ipairs(via.endpoints) do
		if served[i] then return url end
	end
end

return v2_api
