-- sdk.vsphere: finds virtual machines in a vCenter or on a standalone ESXi host.
-- It reports what vSphere says; providers/vsphere.lua decides what that means for a member.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local lockout = require "util.login_lockout"
local log = require "core.log"
local selection = require "cloud.vsphere.selection"
local soap = require "cloud.vsphere.soap"
local survey = require "cloud.vsphere.survey"
local task = require "core.task"
local textfile = require "util.textfile"

---@class sdk.vsphere
local vsphere = {}

local RETRY_FOR = 8 -- seconds
local TEMPORARY = {
	timeout = true, refused = true, unreachable = true, dns = true, http = true, parse = true, throttled = true,
}

---@class vsphere.Connection
---@field url string  such as "https://vc.example.com/sdk"
---@field user string
---@field password string?
---@field password_file string?  read for every search
---@field ca string?  CA certificate file
---@field thumbprint string?  "AA:BB:...", of a certificate to accept without a CA
---@field insecure boolean?  accept any certificate
---@field timeout number?  seconds per request; default 30
---@field pause number?  initial backoff in seconds; default 0.2

---@class vsphere.Selector  a VM must match every field that is set
---@field extra_config table<string, string>?  advanced settings
---@field tags table<string, string>?  tag name by category
---@field folder string?  inventory path
---@field name string?  a glob, or a Lua pattern that starts with ^
---@field network string?  CIDR or network name to take addresses from; not a condition
---@field self string?  name, UUID or address of this node; default: the firmware's UUID

---@class vsphere.VM
---@field name string
---@field uuid string
---@field power_state string?  poweredOn, poweredOff or suspended; nil if unreadable
---@field connection_state string?  connected, disconnected, inaccessible, invalid or orphaned; nil if unreadable
---@field addresses {private_v4: string?, private_v6: string?, hostname: string?}  the first listed of each kind
---@field ranked_addresses table<string, string[]>?  all IP addresses of each kind, best first
---@field tied_addresses string[]?  the best addresses, if there are several
---@field mismatch string?  why the selector does not match; such a VM is listed only if it may be this node or a member

---@class vsphere.Result
---@field vms table<string, vsphere.VM>  by managed object ID, without templates
---@field own string[]  IDs of the VMs that may be this node; a clone can share its UUID
---@field deleted string[]  names of missing members that match no VM on the server
---@field unreadable string[]  names of VMs that may match the selector but cannot be read

local function read_password(client)
	if not client.password_file then
		if client.password then return client.password end
		return nil, ("cannot log in: no password for %s; set the provider option `password` or `password_file`")
			:format(client.user), "auth"
	end
	local text, message, code = textfile.read(client.password_file)
	return text and text:gsub("\r?\n$", ""), message, code
end

-- Searches once.  The session is kept for the next search, unless this one fails or is cancelled.
local function search(client, missing)
	local session = client.session and not client.session.closed and client.session or soap.open(client)
	client.session = nil
	local _ <close> = setmetatable({}, { __close = function()
		if client.session ~= session then session:close() end
	end })
	local result, message, code = session:begin()
	if result then result, message, code = survey.read(session, client, missing) end
	if result then client.session = session end
	return result, message, code, session.fault, session.busy
end

-- A rejected password is not sent again for a while, because a few failed logins lock the account.
local function attempt(client, missing)
	local password, message, code = read_password(client)
	if not password then return nil, message, code end
	message = lockout.of(client.rejections, password)
	if message then return nil, message, "auth" end
	log.secret(password)
	client.login = password
	local result, fault, retry_after
	result, message, code, fault, retry_after = search(client, missing)
	-- The session expired, or a VM was deleted during the search.
	if not result and (fault == "NotAuthenticated" or fault == "ManagedObjectNotFound") then
		result, message, code, fault, retry_after = search(client, missing)
	end
	if fault == "InvalidLogin" then lockout.note(client.rejections, password, tostring(message)) end
	return result, message, code, retry_after
end

---Returns a function that lists the selected VMs, this node's VM and the VMs of `missing` members.  It logs in on first
---use, retries temporary failures for up to 8 s, and logs out when the process exits.
---@param connection vsphere.Connection
---@param selector vsphere.Selector
---@return fun(missing: Member[]?, deadline: number?): vsphere.Result?, string?, Code?
function vsphere.finder(connection, selector)
	local client = {
		url = connection.url, user = connection.user, password = connection.password,
		password_file = connection.password_file, timeout = connection.timeout or 30, rejections = {},
		tls = { ca = connection.ca, verify = not connection.insecure }, thumbprint = connection.thumbprint,
		options = selector.extra_config or {}, tags = selector.tags, folder = selector.folder,
		name = selector.name and selection.pattern(selector.name), network = selector.network, self = selector.self,
	}
	local delays = { base = connection.pause or 0.2, cap = math.huge }
	return function(missing, deadline)
		return backoff.retry(math.min(deadline or math.huge, task.now() + RETRY_FOR), function(failures)
			local result, message, code, retry_after = attempt(client, missing or {})
			local again = not result and TEMPORARY[code]
			return again and math.max(backoff.delay(failures, delays), retry_after or 0), result, message, code
		end)
	end
end

return vsphere
