-- Renders one JSON object on one line: the ETCD_* values, role, name, cluster_id and endpoints.
-- SPDX-License-Identifier: MIT
local ids = require "ids"
local json = require "json"

---@param config Config
---@return string
return function(config)
	local object = {
		role = config.role, name = config.name or json.null,
		cluster_id = config.cluster_id and ids.hex(config.cluster_id) or json.null,
		endpoints = json.list { table.unpack(config.endpoints) },
	}
	for key, value in pairs(config.env) do object[key] = value end
	return json.encode(object) .. "\n"
end
