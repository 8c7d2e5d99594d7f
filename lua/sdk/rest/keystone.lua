-- keystone.lua - a session with an OpenStack cloud: who we are there, by the variables OS_* or a clouds.yaml, and where
-- its compute service is.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local exchange = require "sdk.rest.exchange"
local fs = require "core.fs"
local log = require "core.log"
local refusals = require "util.login_lockout"
local token = require "sdk.rest.token"
local yaml = require "sdk.rest.yaml"

local keystone = {}

-- Our words for the settings, in the variables and below `auth` in clouds.yaml.
local SETTINGS = {
	"auth_url", "username", "user_id", "password", "project_name", "project_id", "user_domain_name", "user_domain_id",
	"project_domain_name", "project_domain_id", "application_credential_id", "application_credential_name",
	"application_credential_secret",
}

local function variable(name)
	local value = os.getenv("OS_" .. name:upper())
	return value ~= "" and value or nil
end

-- The first clouds.yaml, where openstack's own client looks for it -> text, path | nil
local function clouds_file()
	local home = (os.getenv "HOME" or "") .. "/.config/openstack/clouds.yaml"
	for _, path in ipairs { variable "client_config_file" or "clouds.yaml", home, "/etc/openstack/clouds.yaml" } do
		local text = fs.read(path)
		if text then return text, path end
	end
end

-- The settings of the cloud called `name` -> settings | nil, message, code
local function from_file(name)
	local text, path = clouds_file()
	if not text then return nil, ("there is no clouds.yaml, and the cloud %s is asked for"):format(name), "missing" end
	local all, why, code = yaml.decode(text)
	if not all then return nil, ("%s: %s"):format(path, why), code end
	local cloud = type(all.clouds) == "table" and all.clouds[name]
	if type(cloud) ~= "table" then return nil, ("%s has no cloud %s"):format(path, name), "missing" end
	local found = { region = cloud.region_name, interface = cloud.interface, ca = cloud.cacert }
	found.where = ("%s (%s)"):format(path, name)
	for _, key in ipairs(SETTINGS) do found[key] = type(cloud.auth) == "table" and cloud.auth[key] or nil end
	return found
end

-- Variables go before the file.
local function settings(name)
	local found, why, code = { where = "the variables OS_*" }, nil, nil
	name = name or variable "cloud"
	if name then found, why, code = from_file(name) end
	if not found then return nil, why, code end
	for _, key in ipairs(SETTINGS) do found[key] = variable(key) or found[key] end
	found.region = variable "region_name" or found.region
	found.interface = variable "interface" or found.interface or "public"
	found.ca = variable "cacert" or found.ca
	if not found.auth_url then
		return nil, "openstack: OS_AUTH_URL is not set, and no cloud is named: set OS_CLOUD, or give cloud = NAME", "auth"
	end
	return found
end

local function domain(s, whose)
	local id = s[whose .. "_domain_id"]
	return { id = id, name = not id and (s[whose .. "_domain_name"] or "Default") or nil }
end

local function user(s)
	return { id = s.user_id, name = s.username, domain = not s.user_id and domain(s, "user") or nil }
end

-- The body of a login: Identity API v3, "Password authentication with scoped authorization", "Token authentication with
-- scoped authorization", and "with an application credential", which has its project in it.
local function login(s)
	if s.application_credential_secret and not s.token then
		return { auth = { identity = { methods = { "application_credential" }, application_credential = {
			id = s.application_credential_id, name = s.application_credential_name,
			secret = s.application_credential_secret, user = not s.application_credential_id and user(s) or nil,
		} } } }
	end
	local mine = user(s)
	mine.password = s.password or ""
	local project = { id = s.project_id, name = s.project_name }
	project.domain = not s.project_id and domain(s, "project") or nil
	local identity = { methods = { "password" }, password = { user = mine } }
	if s.token then identity = { methods = { "token" }, token = { id = s.token } } end
	return { auth = { identity = identity, scope = { project = project } } }
end

-- The address of the compute service in a catalogue, in the region asked for.
local function compute(answer, s)
	local catalogue = type(answer.token) == "table" and answer.token.catalog or {}
	local regions = {}
	for _, service in ipairs(catalogue) do
		for _, one in ipairs(service.type == "compute" and service.endpoints or {}) do
			if one.interface == s.interface and (not s.region or s.region == one.region_id or s.region == one.region) then
				return one.url
			end
			regions[tostring(one.region_id)] = true
		end
	end
	return nil, ("openstack: the catalogue has no %s compute service%s; regions with one: %s"):format(s.interface,
		s.region and " in " .. s.region or "", table.concat(check.sorted(regions), " ")), "missing"
end

-- A session: session.token is a token as cloud.token gives it, and session.compute the service's address once it was
-- asked for, session.ca the file with the authorities to trust.  A login that was refused is left alone for a while:
-- users are locked out.
---@param o {cloud: string?, token_file: string?, ca: string?, pause: number?, timeout: number?}
function keystone.session(o)
	local session, refused = {}, {}
	session.token = token.new(function(deadline)
		local s, why, code = settings(o.cloud)
		if not s then return nil, why, code end
		if o.token_file then
			s.token, s.where, code = token.find { file = o.token_file }
			if not s.token then return nil, s.where, code end
		end
		session.ca = o.ca or s.ca
		local secret = s.token or s.application_credential_secret or s.password or ""
		if secret ~= "" then log.secret(secret) end
		local mark = secret .. "\0" .. (s.username or s.user_id or s.application_credential_id or "")
		why = refusals.of(refused, mark)
		if why then return nil, why, "auth" end
		local answer, response
		answer, response, code = exchange.ask {
			what = "openstack identity", url = s.auth_url:gsub("/+$", ""):gsub("/v3$", "") .. "/v3/auth/tokens", method = "POST",
			body = login(s), deadline = deadline, pause = o.pause, timeout = o.timeout, ca = session.ca,
		}
		if not answer then
			local message = ("%s; the login is from %s"):format(response, s.where)
			if code == "auth" then refusals.note(refused, mark, message .. "; " .. refusals.WORDS) end
			return nil, message, code
		end
		session.compute, why, code = compute(answer, s)
		if not session.compute then return nil, why, code end
		return response.headers["x-subject-token"] or "", "the login from " .. s.where
	end)
	return session
end

return keystone
