-- google.lua - who this machine is on Google Cloud, and tokens for its APIs: from the metadata, or by the key of a
-- service account that GOOGLE_APPLICATION_CREDENTIALS names.
-- SPDX-License-Identifier: MIT
local exchange = require "cloud.rest.exchange"
local getenv = require "util.getenv"
local json = require "core.json"
local jwt = require "cloud.rest.jwt"
local log = require "core.log"
local task = require "core.task"
local textfile = require "util.textfile"
local token = require "cloud.rest.token"
local url = require "cloud.rest.url"

local google = {}

local FLAVOR = { ["Metadata-Flavor"] = "Google" }
local VARIABLE = "GOOGLE_APPLICATION_CREDENTIALS"
local GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer" -- RFC 7523

-- The metadata ------------------------------------------------------------------------------------

-- By address: metadata.google.internal needs a resolver that knows it.
local function metadata(path, deadline, once)
	local host = getenv "GCE_METADATA_HOST" or "169.254.169.254"
	local answer, response, code = exchange.ask {
		what = "google metadata", url = "http://" .. host .. "/computeMetadata/v1/" .. path, headers = FLAVOR, direct = true,
		timeout = 2, deadline = deadline, once = once,
	}
	if not answer then return nil, response, code end
	if response.headers["metadata-flavor"] ~= "Google" then
		return nil, ("the server at %s is not Google's metadata service (no Metadata-Flavor: Google header)")
			:format(host), "parse"
	end
	return answer
end

local function tail(text)
	return type(text) == "string" and text:match "[^/]+$" or nil
end

-- (waits) This machine: project, self (its id), name, zone, and the path of the managed instance group that made it;
-- whether it is being preempted, and whether it stops in a moment to start again on another host.
---@param deadline number
---@param once boolean?  this may be a machine of another cloud
---@return {project: string, self: string, name: string, zone: string, group: string?, preempted: boolean,
--- moved: boolean}|nil, string?, Code?
function google.machine(deadline, once)
	local all, why, code = metadata("?recursive=true&alt=json", deadline, once)
	if not all then return nil, why, code end
	local instance, project = all.instance, all.project
	if type(instance) ~= "table" or type(project) ~= "table" or not instance.id or not project.projectId then
		return nil, "cannot identify this instance: Google's instance metadata lacks instance.id or project.projectId; "
			.. "check that this node runs on Compute Engine", "parse"
	end
	local group = type(instance.attributes) == "table" and instance.attributes["created-by"] or ""
	return {
		preempted = instance.preempted == "TRUE", moved = instance.maintenanceEvent == "TERMINATE_ON_HOST_MAINTENANCE",
		project = project.projectId, self = type(instance.id) == "number" and ("%d"):format(instance.id) or instance.id,
		name = instance.name, zone = tail(instance.zone), group = group:match "projects/.+/instanceGroupManagers/.+$",
	}
end

-- Tokens ------------------------------------------------------------------------------------------

-- What the file says that the variable names -> credentials | nil, message, code
local function credentials(path)
	local text, why, code = textfile.read(path)
	if not text then return nil, VARIABLE .. ": " .. why, code end
	local found, problem = json.decode(text)
	if problem then return nil, ("%s: cannot parse the key file %s: %s"):format(VARIABLE, path, problem), "parse" end
	local kind = type(found) == "table" and found.type
	if kind ~= "service_account" then
		return nil, ("%s: %s has unsupported credential type %s; use a key file of type service_account")
			:format(VARIABLE, path, kind and tostring(kind) or "(none)"), "auth"
	end
	for _, key in ipairs { "client_email", "private_key", "token_uri" } do
		if type(found[key]) ~= "string" then
			return nil, ("%s: %s has no %s; use a complete service account key file"):format(VARIABLE, path, key), "parse"
		end
	end
	log.secret(found.private_key)
	return found
end

-- (waits) A token for a key: RFC 7523, as Google's "OAuth 2.0 for server to server applications" has it.
local function by_key(path, scope, deadline)
	local key, why, code = credentials(path)
	if not key then return nil, why, code end
	local now = math.floor(task.time())
	local claims = { iss = key.client_email, scope = scope, aud = key.token_uri, iat = now, exp = now + 3600 }
	local assertion
	assertion, why, code = jwt.sign(key.private_key, { kid = key.private_key_id }, claims)
	if not assertion then
		return nil, ("%s: the private_key in %s is unusable: %s; download a new key file"):format(VARIABLE, path, why), code
	end
	local answer
	answer, why, code = exchange.ask {
		what = "Google OAuth", url = key.token_uri, method = "POST", deadline = deadline,
		headers = { ["Content-Type"] = "application/x-www-form-urlencoded" },
		body = ("grant_type=%s&assertion=%s"):format(url.encode(GRANT), assertion),
	}
	if not answer then return nil, ("cannot log in with the key file %s (%s): %s"):format(path, VARIABLE, why), code end
	return answer, ("%s (%s)"):format(path, VARIABLE)
end

-- A token for this scope, as cloud.token gives it.  That of the metadata has the scopes of the machine.
---@param scope string
function google.token(scope)
	return token.new(function(deadline)
		local path = getenv(VARIABLE)
		local answer, where, code
		if path then
			answer, where, code = by_key(path, scope, deadline)
		else
			answer, where, code = metadata("instance/service-accounts/default/token", deadline)
			if code == "missing" then
				where = ("this instance has no service account (metadata status 404); attach one, or set %s to a key file")
					:format(VARIABLE)
			end
			where = answer and "this instance's service account" or where
		end
		if not answer then return nil, where, code end
		if type(answer.access_token) ~= "string" then
			return nil, ("cannot authenticate to Google Cloud with %s: no access_token in the response; "
				.. "check for a proxy that intercepts the request"):format(where), "parse"
		end
		return answer.access_token, where
	end)
end

return google
