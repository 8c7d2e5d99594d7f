-- redaction.lua - keeps the secrets in etcd's command line and variables out of the state directory.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local log = require "core.log"
local check = require "script.check"
local sandbox = require "config.sandbox"
local secrets = require "util.secrets"
local source = require "script.source"
local tables = require "util.tables"

local redaction = {}

local MASK = "^%*%*%*%x+$"
local SHORTEST = 6 -- bytes of a value that is searched for

-- Returns whether a text has the value of an environment variable or of a --set that the policy reads under the name of
-- a secret. "token" alone does not count, since that is also the name of etcd.token.
local function passes_through(text)
	local inputs = tables.copy(sandbox.args)
	for name in pairs(redaction.variables()) do inputs[name] = os.getenv(name) end
	for name, value in pairs(inputs) do
		local secret = type(name) == "string" and secrets.named((name:lower():gsub("token", ""))) and name ~= "PWD"
		value = tostring(value)
		if secret and #value >= SHORTEST and not value:find "^/" and text:find(value, 1, true) then return true end
	end
	return false
end

-- A weak password may be part of any path or name.
local function may_be_secret(name, value)
	return type(value) == "string" and value ~= "" and not (value:find(MASK) or value:find "^/" or check.ours[name])
end

-- etcd's auth-token settings name a method, key files and a lifetime.
local function looks_secret(name, value)
	return secrets.named(name) and not name:lower():find "auth.token" or log.redact(value) ~= value
end

local function is_secret(name, value)
	return may_be_secret(name, value) and (looks_secret(name, value) or passes_through(value))
end

---Returns the names of the environment variables that the policy and its modules ask for.
---@return table<string, true>
function redaction.variables()
	local names = {}
	for _, text in pairs(source.texts) do
		for name in text:gmatch "getenv[%s(]*[\"']([%w_]+)" do names[name] = true end
	end
	return names
end

-- A few bits of the hash show that a secret has changed, and are too few to recover it from.
local function mask(value)
	return secrets.MARK .. crypto.hex(crypto.sha256(value)):sub(1, 4)
end

-- Returns the name and the value in "--name=value", in "NAME=value" or after "--name".
local function setting_at(argv, i)
	local name, value = argv[i]:match "^%-*([%w_-]+)=(.*)$"
	if name then return name, value end
	return not argv[i]:find "^%-" and (argv[i - 1] or ""):match "^%-+([%w_-]+)$" or "an argument", argv[i]
end

---Returns a copy of a launch with its secrets masked, and those secrets. `secret` in the copy names one of them.
---@generic T: EtcdCommand
---@param launch T
---@return T, string[]
function redaction.launch(launch)
	local copy, found = tables.copy(launch), {}
	copy.argv, copy.env = tables.copy(copy.argv), tables.copy(copy.env)
	for i, word in ipairs(copy.argv) do
		local name, value = setting_at(copy.argv, i)
		if i > 1 and is_secret(name, value) then copy.argv[i], copy.secret, found[#found + 1] = mask(word), name, value end
	end
	for _, name in ipairs(tables.sorted(copy.env)) do
		local value = copy.env[name]
		if is_secret(name, value) then copy.env[name], copy.secret, found[#found + 1] = mask(value), name, value end
	end
	if copy.file and not copy.file.text:find(MASK) and redaction.exposes(copy.file.text, found) then
		copy.file, copy.secret = { path = copy.file.path, text = mask(copy.file.text) }, copy.secret or copy.file.path
	end
	return copy, found
end

---Returns whether a file's text has one of these secrets, or another.
---@param text string
---@param found string[]
---@return boolean
function redaction.exposes(text, found)
	if tables.any(found, function(value) return text:find(value, 1, true) end) then return true end
	-- Without the frontier, a long word would be scanned again from each of its characters.
	for name, value in text:gmatch "%f[%w_-]([%w_-]+)[\"']?%s*[=:]%s*[\"']?([^%s\"']*)" do
		local address = value:find "^https?://" or value:find "^%d+%f[%W]" -- of a host that is called "session", say
		if not address and may_be_secret(name, value) and looks_secret(name, value) then return true end
	end
	return passes_through(text)
end

---Returns whether a saved command line has a masked secret.
---@param argv string[]
---@return boolean
function redaction.masked(argv)
	return tables.any(argv, function(word) return word:find(MASK) end)
end

---Returns a saved launch with its secrets taken from the current one; nil if that lacks one of them.
---@param saved Launch
---@param current Launch
---@return Launch?
function redaction.restore(saved, current)
	if not saved.secret then return saved end
	local copy, words = tables.copy(saved), {}
	copy.argv, copy.env, copy.secret = tables.copy(saved.argv), tables.copy(saved.env), nil
	for _, word in ipairs(current.argv) do words[mask(word)] = word end
	for i, word in ipairs(saved.argv) do
		if word:find(MASK) and not words[word] then return nil end
		copy.argv[i] = words[word] or word
	end
	for name, value in pairs(saved.env) do
		if value and value:find(MASK) then copy.env[name] = current.env[name] end
	end
	if saved.file and saved.file.text:find(MASK) then
		if not current.file or mask(current.file.text) ~= saved.file.text then return nil end
		copy.file = current.file
	end
	return copy
end

---Returns a copy of a configuration without the variables that are secrets.
---@param made Config
---@return Config
function redaction.config(made)
	local copy = tables.copy(made)
	copy.env = tables.copy(made.env)
	for name, value in pairs(made.env) do
		if is_secret(name, value) then copy.env[name], copy.pairs = nil, {} end
	end
	for _, pair in ipairs(copy.pairs ~= made.pairs and made.pairs or {}) do
		copy.pairs[#copy.pairs + 1] = copy.env[pair[1]] and pair or nil
	end
	return copy
end

return redaction
