-- profiles.lua - the shared files of the AWS tools, ~/.aws/config and ~/.aws/credentials. Every lookup of
-- credentials reads them, because the keys may have been replaced. Settings share a recent read.
--
-- They are read as the AWS CLI reads them (botocore, which uses Python's configparser), with these differences: a
-- line that is wrong spoils its own section and not the file; a section or a key may come twice, and the last one
-- counts; [profile default] counts before [default], wherever the two stand; half a pair of keys is always an error;
-- so is a line that says who we are, and is indented so that it belongs to another key; and behind a blank, # and ;
-- begin a comment, except in credential_process, whose words may hold them.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local fs = require "core.fs"
local getenv = require "util.getenv"
local log = require "core.log"
local privilege = require "core.privilege"
local proc = require "core.proc"
local tables = require "util.tables"
local task = require "core.task"
local textfile = require "util.textfile"

---@alias AwsProfileSource {credentials_file: string?, profile: string?}

local profiles = {}

profiles.AUTHOR = 0 -- the key of the User with whose rights root uses the commands and files that a profile names

local LIMIT = 1 << 20 -- bytes of a file
local SETTINGS_MAX_AGE = 5 -- seconds

local SECRETS = { "aws_secret_access_key", "aws_session_token", "aws_security_token" }

-- Where such a line does not count, somebody else's keys would be used.
local IDENTITY = tables.set [[aws_access_key_id aws_secret_access_key aws_session_token role_arn source_profile
	credential_source credential_process web_identity_token_file]]

local warned = {} -- files that could not be read, by their path
local last_read ---@type {all: table, at: number, location: string}?

local function unquote(text)
	return text:match '^"(.*)"$' or text:match "^'(.*)'$" or text
end

-- Parsing -------------------------------------------------------------------------------------

-- Put the key and the value of a line into t -> the key | nil: the line has none
local function add(t, line)
	local key, value = line:match "^([^=:]-)%s*[=:]%s*(.*)$"
	if not key or key == "" then return nil end
	key = key:lower()
	local comment = key ~= "credential_process" and value:find "%s+[#;]"
	t[key] = comment and value:sub(1, comment - 1) or value
	return key
end

-- A line that is indented deeper than the key above it belongs to that key: where the key has no value of its own, it
-- is a key below it.
local function continue(section, key, line)
	local value = section[key]
	if value == "" then
		value = {}
		section[key] = value
	end
	if type(value) == "table" then return add(value, line) ~= nil end
	section[key] = value .. "\n" .. line
	return true
end

-- What stands in the section [DEFAULT], in capitals, holds for all others of its file where they do not say otherwise.
local function inherit(sections)
	local common = sections.DEFAULT or {}
	sections.DEFAULT = nil
	for _, section in pairs(sections) do
		for key, value in pairs(common) do
			if section[key] == nil then section[key] = value end
		end
	end
	return sections
end

-- The sections of a file by name, as it is written -> {[section] = {[key] = text or {[key] = text}}}
-- What is wrong in a section stands in it as `[1]`, for who needs that section.  A message never shows a line: it may
-- hold a secret.
---@param text string
---@param path string  for messages
---@return table|nil, string?, Code?
function profiles.parse(text, path)
	local sections, section, key, indent = {}, nil, nil, 0
	local n = 0
	for whole in (text:gsub("^\xef\xbb\xbf", "") .. "\n"):gmatch "(.-)\r?\n" do
		n = n + 1
		local blanks, line = whole:match "^(%s*)(.-)%s*$"
		local name = line:match "^%[%s*(.-)%s*%]"
		local fine = true
		if line == "" or line:find "^[#;]" then
			fine = true
		elseif key and #blanks > indent then
			fine = continue(section, key, line)
			local lost = (line:match "^([%w_]+)%s*[=:]" or ""):lower()
			if IDENTITY[lost] then
				section[1] = section[1] or ("%s:%d: invalid AWS profile: %s is indented deeper than the previous key; "
					.. "use the same indentation"):format(path, n, lost)
			end
		elseif name then
			sections[name] = sections[name] or {}
			section, key = sections[name], nil
		elseif section then
			key, indent = add(section, line), #blanks
			fine = key ~= nil
		else
			return nil, ("%s:%d: invalid AWS profile: expected a section header such as [default] before the first key")
				:format(path, n), "parse"
		end
		if not fine then section[1] = section[1] or ("%s:%d: invalid AWS profile: expected KEY = VALUE"):format(path, n) end
	end
	return inherit(sections)
end

-- Files ---------------------------------------------------------------------------------------

local function home()
	local named = getenv "HOME"
	if named then return named end
	-- systemd gives its services no HOME
	return ("\n" .. (fs.read "/etc/passwd" or "")):match(("\n[^:\n]*:[^:\n]*:%d:[^:\n]*:[^:\n]*:([^:\n]*)"):format(
		proc.uid()))
end

-- "$HOME/x" and "${HOME}/x", with the variables that there are.
local function expand(path)
	return (path:gsub("%$({?)([%w_]+)(}?)", function(open, name, close)
		local value = (open == "" or close ~= "") and os.getenv(name)
		return value and value .. (open == "" and close or "") or nil
	end))
end

-- Where a file is: as the variable says, else in the home directory -> path, whether the variable named it
local function place(variable, name)
	local path = getenv(variable)
	local named = path ~= nil
	path = named and expand(path) or "~/.aws/" .. name
	if path:sub(1, 2) ~= "~/" then return path, named end
	local directory = home()
	return directory and directory .. path:sub(2), named
end

-- Whatever is wrong with a file, its secrets are hidden from every message.
local function hide(text)
	for line in text:gmatch "[^\r\n]+" do
		for _, key in ipairs(SECRETS) do
			local _, last = line:lower():find(key .. "%s*[=:]%s*")
			local value = last and line:match("^%S+", last + 1)
			if value then log.secret(value) end
		end
	end
end

-- Like privilege.writer, but root's group is no other user, so this looks past the directories that it can change.
local function other_writer(path)
	local writer = privilege.writer(path)
	for slash in path:gmatch "[^/]()/" do
		if not writer or writer.gid ~= 0 then return writer end
		local pin <close>, pinned = privilege.pin(path:sub(1, slash - 1))
		if not pin then return writer end
		writer = privilege.writer(pinned .. path:sub(slash))
	end
	return writer and writer.gid ~= 0 and writer or nil
end

-- For root, returns another user who can change a file in a home directory that is not root's alone. systemd gives the
-- commands that it runs as root the HOME of the unit's user.
local function home_writer(path)
	local directory = home()
	local inside = directory and path:find(directory:gsub("/+$", "") .. "/", 1, true) == 1
	return inside and other_writer(directory .. "/.") and other_writer(path) or nil
end

-- The sections of a file.  One that is not there has none, and neither has one in its usual place that cannot be
-- read, as in the home directory of another user: that is warned of once.
local function sections_of(path, named)
	if not path then return {} end
	local author = home_writer(path) -- first, or a user could put a file of root's in place of the one that was read
	local text, why, code = textfile.read(path, LIMIT)
	if not text and (code == "missing" or path == "/dev/null") then return {} end
	if not text and named then return nil, why, code end
	if not text then
		if not warned[path] then log.warn(("%s; ignoring this file and the AWS profiles in it"):format(why)) end
		warned[path] = true
		return {}
	end
	hide(text)
	local sections
	sections, why, code = profiles.parse(text, path)
	for _, section in pairs(sections or {}) do section[profiles.AUTHOR] = author end
	return sections, why, code
end

-- Take a pair of keys, or what there is of one, out of a section, with the token that belongs to it -> keys | nil
local function take_keys(section)
	local keys = {
		access_key = section.aws_access_key_id, secret_key = section.aws_secret_access_key,
		token = section.aws_security_token or section.aws_session_token,
	}
	section.aws_access_key_id, section.aws_secret_access_key = nil, nil
	section.aws_session_token, section.aws_security_token = nil, nil
	return (keys.access_key or keys.secret_key) and keys or nil
end

-- What both files hold: of a setting that both have, that of credentials counts.  The keys of the two files are never
-- mixed: `keys` has those of credentials, `config_keys` those of config.
local function merge(config, credentials)
	local all = { profiles = {}, services = {} }
	if config.default then all.profiles.default = config.default end
	for section, values in pairs(config) do
		local kind, name = section:match "^(%l+)%s+(.+)$"
		if kind == "profile" then all.profiles[unquote(name)] = values end
		if kind == "services" then all.services[unquote(name)] = values end
	end
	for _, profile in pairs(all.profiles) do profile.config_keys = take_keys(profile) end
	for name, values in pairs(credentials) do
		name = unquote(name)
		local profile = all.profiles[name] or {}
		all.profiles[name] = profile
		profile.keys = take_keys(values)
		for key, value in pairs(values) do profile[key] = value end
	end
	return all
end

---Returns the variables that locate the shared files. The specs of a policy can change them within one process.
---@return string
local function location()
	return ("%s\n%s\n%s"):format(getenv "HOME", getenv "AWS_CONFIG_FILE", (getenv "AWS_SHARED_CREDENTIALS_FILE"))
end

---@return {profiles: table<string, table>, services: table<string, table>}|nil, string?, Code?
function profiles.read()
	last_read = nil
	local config, why, code = sections_of(place("AWS_CONFIG_FILE", "config"))
	if not config then return nil, why, code end
	local credentials
	credentials, why, code = sections_of(place("AWS_SHARED_CREDENTIALS_FILE", "credentials"))
	if not credentials then return nil, why, code end
	last_read = { all = merge(config, credentials), at = task.now(), location = location() }
	return last_read.all
end

-- Unlike the shared files, a file that the policy names must exist. It may have the section headers of either.
local function read_file(path)
	local text, why, code = textfile.read(path, LIMIT)
	if not text then return nil, "credentials_file: " .. why, code end
	hide(text)
	local sections
	sections, why, code = profiles.parse(text, path)
	if not sections then return nil, why, code end
	local credentials = {}
	for header, values in pairs(sections) do credentials[header:match "^profile%s+(.+)$" or header] = values end
	return merge({}, credentials)
end

---Returns the profile that a store's options select, and all profiles beside it.
---@param source AwsProfileSource
---@return table|nil profile, table|string|nil all, Code?
function profiles.selected(source)
	local name, file = source.profile or "default", source.credentials_file
	local all, why, code
	if file then all, why, code = read_file(file) else all, why, code = profiles.read() end
	if not all then return nil, why, code end
	local profile = all.profiles[name]
	if profile and profile[1] then return nil, profile[1], "parse" end
	if profile then return profile, all end
	local searched = file or ("%s or %s"):format(place("AWS_CONFIG_FILE", "config") or "~/.aws/config",
		place("AWS_SHARED_CREDENTIALS_FILE", "credentials") or "~/.aws/credentials")
	return nil, ("AWS profile %s not found in %s; add the section [%s], or correct the option `profile`")
		:format(check.shown(name), searched, name), file and "auth" or "missing"
end

-- Which profile is meant -> name, and the variable that names it
---@return string name, string? variable
function profiles.name()
	for _, variable in ipairs { "AWS_DEFAULT_PROFILE", "AWS_PROFILE" } do
		local name = getenv(variable)
		if name then return name, variable end
	end
	return "default"
end

---Picks the profile in use from the results of profiles.read. One that a variable names must exist.
---@param all table?
---@param why string?
---@param code Code?
---@return table|nil profile, table|string|nil all, Code?
local function pick(all, why, code)
	if not all then return nil, why, code end
	local name, variable = profiles.name()
	local profile = all.profiles[name]
	if variable and not profile then
		return nil, ("%s: profile %s not found in %s or %s; add the profile or correct the variable")
			:format(variable, check.shown(name), place("AWS_CONFIG_FILE", "config") or "~/.aws/config",
				place("AWS_SHARED_CREDENTIALS_FILE", "credentials") or "~/.aws/credentials"), "usage"
	end
	if profile and profile[1] then return nil, profile[1], "parse" end
	return profile or {}, all
end

---Reads the shared files, and returns the profile in use and all profiles.
---@return table|nil profile, table|string|nil all, Code?
function profiles.current()
	return pick(profiles.read())
end

---Like profiles.current, but reuses a read of the last few seconds: each request looks up several settings.
---@return table|nil profile, table|string|nil all, Code?
function profiles.recent()
	if last_read and task.now() - last_read.at < SETTINGS_MAX_AGE and last_read.location == location() then
		return pick(last_read.all)
	end
	return profiles.current()
end

return profiles
