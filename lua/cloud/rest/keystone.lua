-- Logs in to OpenStack's identity service and finds the compute endpoint in its service catalog.
-- SPDX-License-Identifier: MIT
local clouds_yaml = require "cloud.rest.clouds_yaml"
local exchange = require "cloud.rest.exchange"
local log = require "core.log"
local refusals = require "util.login_lockout"
local tables = require "util.tables"
local token = require "cloud.rest.token"

local keystone = {}

-- The identity method of each supported auth_type, without its "v3" prefix.
local METHODS = { password = "password", token = "token", applicationcredential = "application_credential" }
local SECRETS = { password = "password", token = "token", application_credential = "application_credential_secret" }

---Returns the identity method that the settings ask for, or that they have a secret for.
---@param settings OpenStackSettings
---@return string?, string?
local function method_of(settings)
	local asked = METHODS[(settings.auth_type or ""):gsub("^v3", "")]
	if settings.auth_type and not asked then
		return nil, ("auth_type %s in %s is not supported; use password, token or v3applicationcredential"):format(
			settings.auth_type, settings.source)
	end
	for _, method in ipairs { asked or "application_credential", "application_credential", "password", "token" } do
		if settings[SECRETS[method]] then
			if method ~= "password" or settings.username or settings.user_id then return method end
			return nil, ("no username or user_id in %s; %sset OS_USERNAME")
				:format(settings.source, settings.from_file and "set one in clouds.yaml, or " or "")
		end
	end
	local key = SECRETS[asked or "password"]
	return nil, ("no %s in %s; %sset OS_%s")
		:format(key, settings.source, settings.from_file and "add it to secure.yaml, or " or "", key:upper())
end

local function reference(id, name)
	return id and { id = id } or name and { name = name }
end

---@param owner "user"|"project"
local function domain_of(settings, owner)
	local function get(field)
		return settings[owner .. "_domain_" .. field] or settings["domain_" .. field]
	end
	return reference(get "id", get "name")
		or reference(settings.default_domain_id, settings.default_domain_name or "Default")
end

local function scope_of(settings)
	if settings.project_id then return { project = { id = settings.project_id } } end
	if settings.project_name then
		return { project = { name = settings.project_name, domain = domain_of(settings, "project") } }
	end
	local domain = reference(settings.domain_id, settings.domain_name)
	return domain and { domain = domain } or settings.trust_id and { ["OS-TRUST:trust"] = { id = settings.trust_id } }
		or settings.system_scope and { system = { all = true } }
end

---Returns the body of POST /v3/auth/tokens. An application credential implies its scope.
local function login_request(settings, method)
	local user = reference(settings.user_id) or { name = settings.username, domain = domain_of(settings, "user") }
	local identity = { methods = { method } }
	if method == "application_credential" then
		identity[method] = reference(settings.application_credential_id)
			or { name = settings.application_credential_name, user = user }
		identity[method].secret = settings.application_credential_secret
		return { auth = { identity = identity } }
	end
	user.password = settings.password
	identity[method] = method == "token" and { id = settings.token } or { user = user }
	return { auth = { identity = identity, scope = scope_of(settings) } }
end

---Returns the URL of the compute service for the configured region and interface.
---@return string?, string?, Code?
local function compute_url(response, settings)
	local issued = type(response.token) == "table" and response.token or {}
	if settings.compute_endpoint_override then
		return (settings.compute_endpoint_override:gsub("%%%(project_id%)s", function()
			return type(issued.project) == "table" and issued.project.id
		end))
	end
	local region, regions, urls = settings.compute_region_name or settings.region_name, {}, {}
	for _, service in ipairs(issued.catalog or {}) do
		for _, endpoint in ipairs(service.type == "compute" and service.endpoints or {}) do
			local interface = tostring(endpoint.interface)
			if not region or region == endpoint.region_id or region == endpoint.region then
				urls[interface] = urls[interface] or endpoint.url
			end
			regions[tostring(endpoint.region_id)] = true
		end
	end
	for _, interface in ipairs(settings.interfaces) do
		if urls[interface] then return urls[interface] end
	end
	local advice = "check that the credentials are scoped to a project (OS_PROJECT_NAME)"
	if next(urls) then
		advice = "set OS_INTERFACE to " .. table.concat(tables.sorted(urls), " or ")
	elseif next(regions) then
		advice = "set OS_REGION_NAME to " .. table.concat(tables.sorted(regions), " or ")
	end
	return nil, ("openstack: the Keystone service catalog has no %s endpoint for Nova%s; %s")
		:format(table.concat(settings.interfaces, " or "), region and " in " .. region or "", advice), "missing"
end

---Returns a session. `token` is a token source (see token.new); after it has logged in, `compute` is the URL of the
---compute service and `tls` its TLS options. Rejected credentials are not retried at once, to avoid an account lockout.
---@param o {cloud: string?, token_file: string?, ca: string?, pause: number?, timeout: number?}
function keystone.session(o)
	local session, refused = {}, {}
	session.token = token.new(function(deadline)
		local s, why, code = clouds_yaml.settings(o.cloud)
		if not s then return nil, why, code end
		if o.token_file then
			s.token, s.source, code = token.find { file = o.token_file }
			if not s.token then return nil, s.source, code end
			s.auth_type = "token"
		end
		s.tls.ca = o.ca or s.tls.ca
		s.tls.verify = s.tls.verify or o.ca ~= nil
		if not s.tls.verify and not session.tls then
			log.warn(("openstack: TLS certificate verification is disabled by %s; to override that, set the provider option "
				.. "`ca` to the CA certificate file"):format(s.source))
		end
		session.tls = s.tls
		local method, problem = method_of(s)
		if not method then return nil, "openstack: cannot log in: " .. problem, "auth" end
		local secret = s[SECRETS[method]]
		log.secret(secret)
		local mark = secret .. "\0" .. (s.username or s.user_id or s.application_credential_id or "")
		why = refusals.of(refused, mark)
		if why then return nil, why, "auth" end
		local answer, response
		answer, response, code = exchange.ask {
			what = "openstack identity", url = s.auth_url:gsub("/+$", ""):gsub("/v3$", "") .. "/v3/auth/tokens", method = "POST",
			body = login_request(s, method), deadline = deadline, pause = o.pause, timeout = o.timeout,
			tls = session.tls,
		}
		if not answer then
			local message = (code == "auth" and "%s; check the credentials in %s" or "%s; check the login settings in %s")
				:format(response, s.source)
			if code == "auth" then refusals.note(refused, mark, message .. ". They are " .. refusals.WORDS) end
			return nil, message, code
		end
		session.compute, why, code = compute_url(answer, s)
		if not session.compute then return nil, why, code end
		return response.headers["x-subject-token"] or "", "the Keystone login in " .. s.source
	end)
	return session
end

return keystone
