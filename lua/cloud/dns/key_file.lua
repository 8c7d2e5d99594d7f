-- Reads a TSIG key in the formats of BIND (tsig-keygen) and Knot DNS (keymgr -t, and [algorithm:]name:secret).
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local log = require "core.log"
local textfile = require "util.textfile"
local yaml = require "core.yaml"

local key_file = {}

---@class TsigKey
---@field name string
---@field algorithm string
---@field secret string

local MAX_BYTES = 64 << 10
local SUPPORTED = { ["hmac-sha256"] = true, ["hmac-sha512"] = true }

---Returns the tokens of named.conf syntax, each between spaces, without quotes and comments. A secret may contain
---"//", so a comment starts only where a token could.
local function tokenize(text)
	local tokens, at = {}, text:match "^%s*()"
	while at <= #text do
		local after = text:match("^/%*.-%*/()", at) or text:match("^/%*.*()", at) or text:match("^//[^\n]*()", at)
			or text:match("^#[^\n]*()", at)
		if not after then
			tokens[#tokens + 1], after = text:match('^"?([^%s"{};]+)"?()', at)
			if not after then tokens[#tokens + 1], after = text:match("^(.)()", at) end
		end
		at = text:match("^%s*()", after)
	end
	return " " .. table.concat(tokens, " ") .. " "
end

---Returns every key in the text, unvalidated.
---@return table[]
local function find_keys(text)
	local keys, tokens = {}, tokenize(text)
	for name, body in tokens:gmatch " key (%S+) {([^{}]*)}" do
		local algorithm, secret = body:match " algorithm (%S+) ;", body:match " secret (%S+) ;"
		table.insert(keys, { name = name, algorithm = algorithm, secret = secret })
	end
	-- Knot allows a section to repeat, whereas in YAML the last one would replace the others.
	for section in ("\n" .. text):gsub("\n%f[%a]", "\n\0"):gmatch "\0key:([^\0]*)" do
		local entries = yaml.decode((section:gsub("(%sid: +)([%w._-]+)%f[%s\0]", '%1"%2"'))) -- 2026 is a name, too
		for _, entry in ipairs(type(entries) == "table" and entries or { {} }) do
			entry = type(entry) == "table" and entry or {}
			table.insert(keys, { name = entry.id, algorithm = entry.algorithm, secret = entry.secret })
		end
	end
	if keys[1] then return keys end
	for token in tokens:gmatch "%S+" do
		local algorithm, name, secret = token:match "^([%w-]+):([^:]+):([^:]+)$"
		if not algorithm then name, secret = token:match "^([^:]+):([^:]+)$" end
		if name then table.insert(keys, { name = name, algorithm = algorithm or "hmac-sha256", secret = secret }) end
	end
	return keys
end

---Parses a file that must contain exactly one key. The secret is returned as raw bytes.
---@param text string
---@return TsigKey?, string?, Code?
function key_file.parse(text)
	local keys = find_keys(text)
	local key = keys[1] or {}
	if keys[2] then return nil, ("found %d TSIG keys; keep only the one to use in this file"):format(#keys), "parse" end
	if type(key.name) ~= "string" or type(key.algorithm) ~= "string" or type(key.secret) ~= "string" then
		return nil, "expected a TSIG key with a name, an algorithm and a secret, as written by tsig-keygen or keymgr -t",
			"parse"
	elseif not SUPPORTED[key.algorithm:lower()] then
		return nil, ("unsupported TSIG algorithm %s; use hmac-sha256 or hmac-sha512"):format(key.algorithm), "usage"
	end
	local secret = crypto.unbase64(key.secret)
	if not secret or secret == "" then
		return nil, "the TSIG secret is not valid base64; copy the key from the name server again", "parse"
	end
	return { name = key.name:lower(), algorithm = key.algorithm:lower(), secret = secret }
end

---Reads a key file and redacts its secret from the log.
---@param path string
---@return TsigKey?, string?, Code?
function key_file.read(path)
	local text, message, code = textfile.read(path, MAX_BYTES)
	if not text then return nil, message, code end
	local key
	key, message, code = key_file.parse(text)
	if not key then return nil, ("cannot load the TSIG key file %s: %s"):format(path, message), code end
	log.secret(crypto.base64(key.secret))
	return key
end

return key_file
