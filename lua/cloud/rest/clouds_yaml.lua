-- Resolves OpenStack client settings from clouds.yaml, secure.yaml and clouds-public.yaml as openstacksdk does.
-- OS_* environment variables override the files, as they do for the `openstack` command.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local getenv = require "util.getenv"
local json = require "core.json"
local textfile = require "util.textfile"
local yaml = require "core.yaml"

local clouds_yaml = {}

---@class OpenStackSettings
---@field from_file boolean?  clouds.yaml was read
---@field source string  where the settings came from, for error messages
---@field interfaces string[]  endpoint interfaces, most preferred first
---@field tls Tls
---@field [string] string?  the keys of SCOPE_KEYS and OTHER_KEYS

-- Settings may be inside `auth` or next to it. For these the one next to it wins; for the others, the one inside.
local SCOPE_KEYS = {
	"domain_id", "domain_name", "user_domain_id", "user_domain_name", "project_domain_id", "project_domain_name",
	"project_id", "project_name", "token",
}
local OTHER_KEYS = {
	"auth_url", "auth_type", "username", "user_id", "password", "application_credential_id",
	"application_credential_name", "application_credential_secret", "default_domain_id", "default_domain_name",
	"trust_id", "system_scope", "region_name", "compute_region_name", "compute_endpoint_override", "cacert", "cert", "key",
	"verify", "insecure",
}
local OLD_NAMES = {
	project_id = "tenant_id", project_name = "tenant_name", token = "auth_token", username = "user_name",
	default_domain_id = "default_domain", compute_endpoint_override = "compute_endpoint",
}
local BOOLEANS = { ["true"] = true, yes = true, on = true, ["false"] = false, no = false, off = false }

local function variable(key)
	return key and getenv("OS_" .. key:upper())
end

local function is_mapping(value)
	return type(value) == "table" and value[1] == nil
end

local function mapping(value)
	return is_mapping(value) and value or {}
end

---Returns a scalar as a string, or nil if it is null, empty or not a scalar.
---@return string?
local function scalar(value)
	if value == nil or value == json.null or value == "" or type(value) == "table" then return nil end
	return tostring(value)
end

---Returns `base` with `override` merged into it recursively. Neither is modified, because aliases share tables.
local function merge(base, override)
	if not is_mapping(base) or not is_mapping(override) then return override end
	local merged = {}
	for key, value in pairs(base) do merged[key] = value end
	for key, value in pairs(override) do merged[key] = merge(base[key], value) end
	return merged
end

---Returns a copy of a cloud entry with underscores instead of hyphens in its keys.
local function normalize_keys(entry)
	local normalized = {}
	for key, value in pairs(mapping(entry)) do
		normalized[key:gsub("-", "_")] = key == "auth" and normalize_keys(value) or value
	end
	return normalized
end

---@return string[]
local function search_path(basename, override)
	local home = (getenv "HOME" or "") .. "/.config"
	local paths = { override }
	for _, directory in ipairs {
		".", (getenv "XDG_CONFIG_HOME" or home) .. "/openstack", home .. "/openstack",
		(getenv "XDG_CONFIG_DIRS" or "/etc/xdg") .. "/openstack", "/etc/openstack",
	} do
		for _, suffix in ipairs { "yaml", "yml", "json" } do
			paths[#paths + 1] = ("%s/%s.%s"):format(directory, basename, suffix)
		end
	end
	return paths
end

---Reads one section of the first file found. A file that this user may not read is skipped and noted in `denied`.
---@return {entries: table, path: string?, denied: string?}?, string?, Code?
local function load_file(basename, section, override)
	local denied
	for _, path in ipairs(search_path(basename, override)) do
		local stat = fs.stat(path, { follow = true })
		if stat and stat.type == "file" then
			local text, message, code = textfile.read(path)
			if text then
				local document, problem = (path:find "%.json$" and json or yaml).decode(text)
				if problem then return nil, ("cannot read the OpenStack settings in %s: %s"):format(path, problem), "parse" end
				return { entries = mapping(mapping(document)[section]), path = path }
			end
			if code ~= "denied" then return nil, message, code end
			denied = denied or message
		end
	end
	return { entries = {}, denied = denied }
end

---Returns the regions that an entry lists, as names or as { name =, values = }.
---@return any[]?
local function regions_of(entry)
	if type(entry.regions) == "table" then return entry.regions end
	if type(entry.region_name) == "table" then return entry.region_name end
	return scalar(entry.region_name) and { tostring(entry.region_name):match "^[^,]*" }
end

---Applies the values of the region that OS_REGION_NAME selects, or of the first region.
local function select_region(entry, regions)
	local wanted = variable "region_name"
	entry.region_name = wanted
	for _, region in ipairs(regions or {}) do
		local name = scalar(mapping(region).name or region)
		if not wanted or name == wanted then
			entry.region_name = name
			return merge(entry, normalize_keys(mapping(region).values))
		end
	end
	return entry
end

---Returns the entry of a cloud with its secrets, profile and region merged in. Without a name, that of the only cloud.
---@param name string?
---@return table?, string?, Code?
local function load_cloud(name)
	local public, message, code = load_file("clouds", "clouds", variable "client_config_file")
	if not public then return nil, message, code end
	local secure, profiles
	secure, message, code = load_file("secure", "clouds", variable "client_secure_file")
	if not secure then return nil, message, code end
	local clouds, path = merge(public.entries, secure.entries), public.path or secure.path
	name = name or next(clouds, (next(clouds))) == nil and next(clouds) or nil
	if not name then
		return nil, "openstack: no cloud is selected and OS_AUTH_URL is not set; "
			.. "set OS_CLOUD or the provider option `cloud` to the name of an entry in clouds.yaml", "auth"
	elseif not is_mapping(clouds[name]) then
		if public.denied then return nil, public.denied, "denied" end
		if path then
			return nil, ("%s has no cloud named %q; set OS_CLOUD or the provider option `cloud` to a cloud in that file")
				:format(path, name), "missing"
		end
		return nil, ("cannot find clouds.yaml for cloud %q in the working directory, ~/.config/openstack or /etc/openstack; "
			.. "set OS_CLIENT_CONFIG_FILE to its path"):format(name), "missing"
	end
	local entry, profile = normalize_keys(clouds[name]), {}
	entry.profile = scalar(entry.profile or entry.cloud)
	if entry.profile then
		profiles, message, code = load_file("clouds-public", "public-clouds")
		if not profiles then return nil, message, code end
		profile = normalize_keys(profiles.entries[entry.profile])
	end
	entry.source = ("%s (cloud %s%s)"):format(path, name, secure.denied and "; " .. secure.denied or "")
	return select_region(merge(profile, entry), regions_of(entry) or regions_of(profile))
end

---@return string[]
local function interfaces_of(entry)
	local interfaces = {}
	local given = variable "interface" or entry.compute_endpoint_type or entry.compute_interface or entry.endpoint_type
		or entry.interface or variable "endpoint_type"
	for i, name in ipairs(type(given) == "table" and given or { scalar(given) or "public" }) do
		interfaces[i] = tostring(name):gsub("URL$", "")
	end
	return interfaces
end

---@return Tls
local function tls_of(settings)
	local function path(key)
		return settings[key] and settings[key]:gsub("^~%f[/]", { ["~"] = getenv "HOME" }) or nil
	end
	local function boolean(key) return BOOLEANS[(settings[key] or ""):lower()] end
	return {
		ca = path "cacert", cert = path "cert", key = settings.cert and (path "key" or path "cert"),
		verify = boolean "verify" ~= false and not boolean "insecure",
	}
end

local ENVIRONMENT = "the OS_* environment variables"

---Returns the settings of a cloud.
---@param name string?  default: OS_CLOUD; then the environment alone if it has OS_AUTH_URL; then the only cloud
---@return OpenStackSettings?, string?, Code?
function clouds_yaml.settings(name)
	name = name or variable "cloud"
	local entry = { source = ENVIRONMENT }
	if name or not variable "auth_url" then
		local loaded, message, code = load_cloud(name)
		if not loaded then return nil, message, code end
		entry = loaded
	end
	local auth, settings = mapping(entry.auth), { source = entry.source, interfaces = interfaces_of(entry) }
	settings.from_file = entry.source ~= ENVIRONMENT or nil
	local function resolve(key, first, second)
		local old = OLD_NAMES[key]
		settings[key] = variable(key) or scalar(first[key]) or scalar(second[key]) or scalar(first[old])
			or scalar(second[old]) or not name and variable(old) or nil
	end
	for _, key in ipairs(SCOPE_KEYS) do resolve(key, entry, auth) end
	for _, key in ipairs(OTHER_KEYS) do resolve(key, auth, entry) end
	if not settings.auth_url then
		local advice = entry.profile and ("set it there, or in clouds-public.yaml under the profile %q")
			:format(entry.profile) or "set it to the URL of OpenStack's identity service"
		return nil, ("%s has no auth_url; %s"):format(settings.source, advice), "auth"
	end
	for _, key in ipairs { "auth_url", "compute_endpoint_override", "cacert" } do
		local value = scalar(settings[key])
		settings[key] = value and value:gsub("{([%w_]+)}", function(other) return scalar(entry[other]) end)
	end
	settings.tls = tls_of(settings)
	return settings
end

return clouds_yaml
