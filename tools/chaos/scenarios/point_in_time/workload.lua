-- Random requests of every kind that changes etcd's database. Many of them fail, and a replay must fail them too.
--
-- No read in a transaction can fail: it names no old revision, and only root sends one. Before 3.7, only the member
-- that received a transaction checks its reads, so etcd's own members would diverge.
-- SPDX-License-Identifier: MIT
local base64 = require "core.crypto".base64
local json = require "core.json"
local lists = require "tools.chaos.lists"

local workload = {}

workload.PASSWORD_PREFIX = "password-of-"
workload.LEASES = 6 -- with the IDs from 1 on; they do not expire during a seed
workload.PREFIX = "key/"

local GROUPS, KEYS_PER_GROUP, USERS, ROLES = 4, 8, 3, 3
local LONG_TTL, SHORT_TTL = 3600, 1 -- seconds
local FIRST_SHORT_LEASE, SHORT_LEASES = 100, 3

local pick = lists.pick

local function group() return ("%s%d/"):format(workload.PREFIX, math.random(GROUPS)) end
local function key() return base64(group() .. math.random(KEYS_PER_GROUP)) end
local function user() return "user" .. math.random(USERS) end
local function role() return "role" .. math.random(ROLES) end
local function long_lease() return tostring(math.random(workload.LEASES)) end
local function short_lease() return tostring(FIRST_SHORT_LEASE + math.random(SHORT_LEASES)) end

local function range()
	local prefix = group()
	return { key = base64(prefix), range_end = base64(prefix .. "~") }
end

local function put()
	local value = ("%x"):format(math.random(0)):rep(math.random(20))
	local lease = math.random(4) == 1 and pick { long_lease, short_lease }() or nil
	return { key = key(), value = base64(value), lease = lease }
end

local function delete()
	return math.random(6) == 1 and range() or { key = key() }
end

local function comparison()
	return pick {
		{ key = key(), target = "VERSION", result = pick { "EQUAL", "GREATER", "LESS" }, version = math.random(0, 2) },
		{ key = key(), target = "VALUE", result = "GREATER", value = base64 "8" },
		{ key = key(), target = "LEASE", result = "NOT_EQUAL", lease = "0" },
	}
end

local function txn(reads, depth)
	local function operations()
		local list = json.list {}
		for i = 1, math.random(0, 3) do
			local kind = math.random(depth < 2 and 6 or 5)
			list[i] = kind <= 3 and { request_put = put() } or kind == 4 and { request_delete_range = delete() }
				or kind == 6 and { request_txn = txn(reads, depth + 1) } or reads and { request_range = range() }
				or { request_put = put() }
		end
		return list
	end
	return { compare = { comparison() }, success = operations(), failure = operations() }
end

local function permission()
	local granted = range()
	granted.permType = pick { "READ", "WRITE", "READWRITE", "READWRITE" }
	return granted
end

local function revoked_permission()
	local request = range()
	request.role = role()
	return request
end

local function credentials()
	local name = user()
	return { name = name, password = workload.password(name, math.random(2)) }
end

-- Weight, path, and a function that returns the body.
local DATA = {
	{ 10, "kv/put", put },
	{ 1, "kv/put", function() return { key = key(), ignore_value = true, lease = long_lease() } end },
	{ 3, "kv/deleterange", delete },
	{ 8, "kv/txn", function(is_root) return txn(is_root, 1) end },
	{ 2, "lease/grant", function() return { ID = long_lease(), TTL = LONG_TTL + math.random(100) } end },
	{ 1, "lease/grant", function() return { ID = short_lease(), TTL = SHORT_TTL } end },
	{ 1, "lease/revoke", function() return { ID = long_lease() } end },
}
local ACCOUNTS = {
	{ 3, "auth/user/add", credentials },
	{ 1, "auth/user/changepw", credentials },
	{ 0.3, "auth/user/delete", function() return { name = user() } end },
	{ 5, "auth/user/grant", function() return { user = user(), role = role() } end },
	{ 1, "auth/user/revoke", function() return { name = user(), role = role() } end },
	{ 3, "auth/role/add", function() return { name = role() } end },
	{ 0.3, "auth/role/delete", function() return { role = role() } end },
	{ 6, "auth/role/grant", function() return { name = role(), perm = permission() } end },
	{ 1, "auth/role/revoke", revoked_permission },
}

local function draw(list, ...)
	local row = lists.weighted(list, 1)
	return row[2], row[3](...)
end

---Returns one of the two passwords that a user can have.
---@param name string
---@param which 1|2
---@return string
function workload.password(name, which)
	return ("%s%s-%d"):format(workload.PASSWORD_PREFIX, name, which)
end

---Returns the path and the body of a request for keys or leases.
---@param user_name string
---@return string, table
function workload.data(user_name)
	return draw(DATA, user_name == "root")
end

---Likewise for users or roles.
---@return string, table
function workload.account()
	return draw(ACCOUNTS)
end

workload.user = user

return workload
