-- Formats the etcdctl commands that messages ask an operator to run, with the policy's certificates and login.
--
-- The settings are variables, because etcdctl exits if a flag is given whose variable is set too, as it is in a shell
-- that follows the manual. The shell reads the password, which thus appears in no message and no argument list.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local paths = require "util.paths"
local shell = require "util.shell"
local tables = require "util.tables"

---@class EtcdctlAccess  What etcdctl needs to be accepted by the cluster. The paths are absolute.
---@field ca string?
---@field cert string?
---@field key string?
---@field insecure boolean?  the server's certificate is not verified
---@field login {user: string, file: string, scheme: string}?  the password may be sent only to URLs of that scheme

local etcdctl = {}

local LONG_TIMEOUT = "ETCDCTL_COMMAND_TIMEOUT=5m" -- the default of 5 seconds is too short for a large database
local SLOW = tables.set "compact defrag endpoint"

local function absolute(path)
	return path and (paths.absolute(path) or path)
end

---@param etcd PolicyEtcd
---@return EtcdctlAccess
function etcdctl.access(etcd)
	local tls = certificates.for_clients(etcd.tls)
	return {
		ca = absolute(tls.ca), cert = absolute(tls.cert), key = absolute(tls.key), insecure = not tls.verify or nil,
		login = etcd.user and { user = etcd.user, file = absolute(etcd.password_file), scheme = etcd.scheme },
	}
end

---Returns the names and values of the variables with which etcdctl connects to these client URLs, without the login.
---@param access EtcdctlAccess
---@param urls string[]
---@return {[1]: string, [2]: string}[]
function etcdctl.variables(access, urls)
	local list = { { "ETCDCTL_ENDPOINTS", table.concat(urls, ",") } }
	local function add(name, value) list[#list + 1] = value and { "ETCDCTL_" .. name, value } or nil end
	if not tables.any(urls, function(url) return url:find "^https:" end) then return list end
	add("CACERT", access.ca)
	add("CERT", access.cert)
	add("KEY", access.key)
	add("INSECURE_SKIP_TLS_VERIFY", access.insecure and "true")
	-- Without any file, etcdctl otherwise ignores the previous variable.
	add("INSECURE_TRANSPORT", access.insecure and not (access.ca or access.cert) and "false")
	return list
end

local function assignments(access, urls, command)
	local list, login = {}, access.login
	for i, variable in ipairs(etcdctl.variables(access, urls)) do
		list[i] = ("%s=%s"):format(variable[1], shell.word(variable[2]))
	end
	table.insert(list, 1, "ETCDCTL_API=3") -- a shell may export 2. From 3.6 on, etcdctl only warns of this
	if login and not tables.any(urls, function(url) return url:match "^%a+" ~= login.scheme end) then
		table.insert(list, ([[ETCDCTL_USER=%s ETCDCTL_PASSWORD="$(tr -d '\r' <%s)"]])
			:format(shell.word(login.user), shell.word(login.file)))
	end
	if SLOW[command] then table.insert(list, LONG_TIMEOUT) end
	return table.concat(list, " ")
end

---Returns a shell command that runs etcdctl against these client URLs.
---@param access EtcdctlAccess
---@param urls string[]
---@param ... string  etcdctl's arguments
---@return string
function etcdctl.command(access, urls, ...)
	local words = {}
	for i, argument in ipairs { ... } do words[i] = shell.word(argument) end
	return ("%s etcdctl %s"):format(assignments(access, urls, (...)), table.concat(words, " "))
end

---Returns a shell command that compacts the history. It reads the revision when it runs, so that it also frees the keys
---that the operator has deleted since it was printed.
---@param access EtcdctlAccess
---@param urls string[]
---@return string
function etcdctl.compaction(access, urls)
	return ([[(export %s; etcdctl compact --physical "$(etcdctl get / -w fields | awk '/^"Revision"/ { print $3 }')")]])
		:format(assignments(access, urls, "compact"))
end

return etcdctl
