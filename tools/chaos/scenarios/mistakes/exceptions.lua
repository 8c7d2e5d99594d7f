-- The mistakes that may stop the cluster if they reach every node, because a valid policy orders just that or because
-- no node can know better. Even these must lose no write, be harmless on one node, and end when undone.
-- SPDX-License-Identifier: MIT
local exceptions = {}

local NEW_URL = "the policy orders new URLs, and clients or peers still use the old ones"
local NO_KEY = "etcd cannot serve without its certificates and key, and the supervisor keeps no copy of them"

-- By a pattern for "KIND TARGET VALUE". A reload alone must stop nothing. With `elsewhere`, a node has nothing to
-- report: it does as it is told, but not where the test's client connects.
local OUTAGES = {
	{ "^wrong etcd%.client_port", NEW_URL, elsewhere = true },
	{ "^wrong etcd%.peer_port", NEW_URL, elsewhere = true },
	{ "^wrong etcd%.http_port", "the policy moves the HTTP gateway, which the test's client uses", elsewhere = true },
	{ "^%l+ etcd%.scheme ", NEW_URL },
	{ "^%l+ etcd%.peer_scheme ", NEW_URL },
	{ "^%l+ etcd%.tls ", "the policy turns TLS off", tls = true },
	{ "^%l+ etcd%.tls%.issue ", "the policy turns TLS off", tls = true },
	{ "^wrong etcd%.listen %[%[127", "the policy orders etcd to listen on loopback only", elsewhere = true },
	{ "^wrong decide standby", "the policy orders the nodes not to be members" },
	{ "^file ca%.crt", NO_KEY },
	{ "^file node%.", NO_KEY },
}

---Returns why a mistake on every node may stop the cluster from this action on, or nil.
---@param setup MistakesSetup
---@param mistake Mistake
---@param action "reload"|"restart"|"power"
---@return string? reason, boolean? elsewhere
function exceptions.outage(setup, mistake, action)
	local name = ("%s %s %s"):format(mistake.kind, mistake.target, mistake.value or "")
	for _, row in ipairs(OUTAGES) do
		local applies = action ~= "reload" and not (row.tls and setup.tls == "plain")
		if applies and name:find(row[1]) then return row[2], row.elsewhere end
	end
end

---Returns whether a mistake on every node cannot be undone: the next minor version of etcd is an upgrade.
---@param setup MistakesSetup
---@param mistake Mistake
---@return boolean
function exceptions.is_upgrade(setup, mistake)
	return mistake.kind == "etcd" and tonumber(mistake.target:match "%d+$") == tonumber(setup.version:match "%d+$") + 1
end

return exceptions
