-- What an etcd says that it holds. The source and every restored copy get the same queries, so that no code of
-- etcd-bootstrap takes part in the comparison.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local workload = require "tools.chaos.scenarios.point_in_time.workload"
local world = require "spec.integration.world"

local oracle = {}

local ALL = crypto.base64 "\0"

local function joined(list)
	table.sort(list)
	return table.concat(list, " ")
end

---(waits) Returns one line for each key at a revision, or nil and the error.
---@param root ArchiveSession
---@param revision integer
---@return string[]?, string?
function oracle.keys(root, revision)
	local response, message = root:call("kv/range", { key = ALL, range_end = ALL, revision = tostring(revision) })
	if not response then return nil, message end
	local lines = {}
	for i, pair in ipairs(response.kvs or {}) do
		lines[i] = ("%s: value %s, created %s, modified %s, version %s, lease %s"):format(crypto.unbase64(pair.key),
			crypto.hex(crypto.sha256(pair.value or "")):sub(1, 12), pair.create_revision, pair.mod_revision, pair.version,
			pair.lease or "none")
	end
	return lines
end

local function add_leases(lines, root)
	for id = 1, workload.LEASES do
		local lease = root:must("lease/timetolive", { ID = tostring(id) })
		table.insert(lines, ("lease %d: TTL %s"):format(id, lease.grantedTTL or "none"))
	end
end

-- Returns which of a user's passwords etcd accepts, or that authentication is off.
local function accepted_password(root, name)
	return world.wait(function()
		for which = 1, 2 do
			local login, message = cluster.call(root.urls[1], "/v3/auth/authenticate",
				{ name = name, password = workload.password(name, which) })
			table.insert(root.tokens, login and login.token)
			if login or message:find "not enabled" then return login and which or "not needed" end
			if not message:find "authentication failed" then return nil, message end
		end
		return "another"
	end, 20, name .. " tries to log in")
end

local function add_users(lines, root)
	for _, name in ipairs(root:must("auth/user/list", {}).users or {}) do
		table.insert(lines, ("user %s: password %s, roles %s"):format(name, accepted_password(root, name),
			joined(root:must("auth/user/get", { name = name }).roles or {})))
	end
end

local function add_roles(lines, root)
	for _, name in ipairs(root:must("auth/role/list", {}).roles or {}) do
		local permissions = {}
		for i, granted in ipairs(root:must("auth/role/get", { role = name }).perm or {}) do
			permissions[i] = ("%s:%s"):format(granted.permType or "READ", crypto.unbase64(granted.key or ""))
		end
		table.insert(lines, ("role %s: %s"):format(name, joined(permissions)))
	end
end

---(waits) Returns one line for each lease, user and role. These have no history, so nothing may change them meanwhile.
---@param root ArchiveSession
---@return string[]
function oracle.accounts(root)
	local lines = {}
	for _, add in ipairs { add_leases, add_users, add_roles } do add(lines, root) end
	return lines
end

---Raises an error that shows the first line that differs.
---@param what string
---@param source string[]
---@param copy string[]
function oracle.compare(what, source, copy)
	for i = 1, math.max(#source, #copy) do
		if source[i] ~= copy[i] then
			error(("%s differs from the source\n  source: %s\n  copy:   %s"):format(what, source[i], copy[i]), 0)
		end
	end
end

return oracle
