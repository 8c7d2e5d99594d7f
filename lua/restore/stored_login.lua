-- Checks the policy's etcd user against the users in a snapshot. A restore brings back the passwords of its time.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local login = require "etcd.login"
local protobuf = require "etcd.protobuf"
local tables = require "util.tables"

local stored_login = {}

local PASSWORD, ROLES = 2, 3 -- fields of authpb.User

---Returns why the nodes could not log in to a cluster with this data, and the remedy. What cannot be read passes.
---@param settings PolicyEtcd
---@param file string  a snapshot
---@return string?
function stored_login.problem(settings, file)
	local user, enabled, unreadable = settings.user, database.auth_enabled(file)
	if not enabled or unreadable then return nil end
	if not user then
		return "authentication is enabled at that point, and the policy has no etcd.user. Set it on every node"
	end
	local stored = database.user(file, user)
	if stored == nil then return nil end
	if not stored or not tables.contains(protobuf.repeated(stored, ROLES), "root") then
		return ("authentication is enabled at that point, and the user %s (policy key etcd.user) %s. Set etcd.user on "
			.. "every node to a user that had the role root then"):format(user,
			stored and "did not have the role root" or "did not exist yet")
	end
	local password, message = login.password(login.new(settings))
	if not password then return ("authentication is enabled at that point. %s"):format(message) end
	local hash = protobuf.repeated(stored, PASSWORD)[1]
	if hash and crypto.bcrypt_matches(password, hash) ~= false then return nil end
	return ("the user %s had another password at that point. Once the restored cluster runs, put that password in %s on "
		.. "every node"):format(user, settings.password_file)
end

return stored_login
