-- secrets.lua - takes the secrets out of what others are to read: a recording, a timeline, `plan --facts`.  What
-- core.log knows as a secret is hidden wherever it stands.  Nobody has told it of all of them, so what stands under
-- the name of a secret, or has a form that only secrets have, is hidden as well.  A hidden value reads "***".
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local log = require "core.log"

local secrets = {
	MARK = "***",
	ours = { token = true }, -- in facts: etcd's initial-cluster-token, which is no secret
}

local MARK <const> = secrets.MARK
secrets.longest_body = 65536 -- bytes of a body that is kept

-- A name with one of these in it, written in small letters without - and _, is that of a secret; so is one of `EXACT`.
local NAMES = {
	"password", "passwd", "passphrase", "secret", "token", "authorization", "credential", "privatekey", "signature",
	"cookie", "apikey", "accesskey", "session", "assertion", "userdata", "customdata", "keydata",
	"accountkey", "storagekey", "connectionstring", "uploadid",
}
local EXACT = { pass = true, pw = true, pwd = true, sig = true, auth = true, jwt = true, plaintext = true }

-- What only secrets look like: private keys in PEM, one that was cut included; the words behind a scheme of HTTP's
-- Authorization; JSON Web Tokens; tokens of Google, GitHub, Slack, Vault.
local FORMS = {
	{ "(%-%-%-%-%-BEGIN [%u ]*PRIVATE KEY%-%-%-%-%-).-(%-%-%-%-%-END)", "%1" .. MARK .. "%2" },
	{ "(%-%-%-%-%-BEGIN [%u ]*PRIVATE KEY%-%-%-%-%-)[^*].*", "%1" .. MARK },
	{ "(%f[%a][Bb]earer%s+)[%w%-_.~+/=]+", "%1" .. MARK }, { "(%f[%a][Bb]asic%s+)[%w+/=]+", "%1" .. MARK },
	{ "%f[%w]eyJ[%w_-]+%.[%w_-]+%.?[%w_-]*", MARK }, { "%f[%w]AIza[%w_-]+", MARK }, { "%f[%w]gh[pousr]_%w+", MARK },
	{ "%f[%w]xox[abprs]%-[%w-]+", MARK }, { "%f[%w]hv[sbr]%.[%w_-]+", MARK },
}

local names = {} -- known already

-- Whether what stands under this name is a secret.  A file that holds one is none, nor is etcd's
-- initial-cluster-token, nor the shell's PWD, the directory in which a policy may look for its files.
---@return boolean
function secrets.named(name)
	if type(name) ~= "string" then return false end
	if names[name] == nil then
		local plain = name:lower():gsub("[-_ ]", "")
		local found = EXACT[plain] == true and name ~= "PWD"
		for _, one in ipairs(NAMES) do found = found or plain:find(one, 1, true) ~= nil end
		names[name] = found and not plain:find "file$" and not plain:find "path$"
			and not plain:find "clustertoken$" and plain ~= "etcdauthtoken"
	end
	return names[name]
end

local function of_form(text)
	for _, form in ipairs(FORMS) do text = text:gsub(form[1], form[2]) end
	return text
end

-- Where the value ends that begins at `from`: before its closing quote, or before the next blank or separator.
local function end_of(text, from, quote)
	if quote == "" then return select(2, text:find("^[^\"'%s&,;<>]*", from)) end
	while from <= #text and text:sub(from, from) ~= quote do
		from = from + (text:sub(from, from) == "\\" and 2 or 1)
	end
	return from - 1
end

-- Whether what looks like a name, from `first` on, and its value, from `from` on, are none: a host called "session"
-- and its port, a machine of that name and its URL, or a path and what is said of it.
local function no_pair(text, first, from)
	return text:find("^:%d%d?%d?%d?%d?%f[%W]", from - 1) ~= nil or text:find("^https?://", from) ~= nil
		or text:sub(first - 1, first - 1) == "/" and text:find("^:%s", from - 2) ~= nil
end

-- The text with each value hidden that stands behind : or = and the name of a secret; `code`: only where quotes are
-- around it.
local function without_values(text, code)
	local out, from = {}, 1
	while true do
		-- The frontier, and a single repetition for the gap, keep this linear in long words and in runs of spaces.
		local first, last, name, gap, quote = text:find("%f[%w_.-]([%w_.-]+)[\"']?([%s%]]*)[=:]%s*([\"']?)", from)
		if not last then break end
		out[#out + 1] = text:sub(from, last)
		from = last + 1
		local value = secrets.named(name) and (quote ~= "" or not code) and not no_pair(text, first, from)
			and not gap:find "%]%s*%]"
		local to = value and end_of(text, from, quote) or last
		if to > last then
			out[#out + 1] = MARK
			from = to + 1
		end
	end
	out[#out + 1] = text:sub(from)
	return table.concat(out)
end

-- Hides the secrets in ?name=value, &name=value and -name=value. A single pattern would rescan a word from each hyphen.
local function without_parameters(text)
	local out, from = {}, 1
	while true do
		local name, after = text:match("[?&-]([%w_.-]+)()", from)
		if not name then return table.concat(out) .. text:sub(from) end
		local value = text:match("^=[^&%s\"'<>#]+", after) or ""
		out[#out + 1] = text:sub(from, after - 1) .. (value ~= "" and secrets.named(name) and "=" .. MARK or value)
		from = after + #value
	end
end

local function element(name, more)
	return secrets.named(name) and ("<%s%s>%s<"):format(name, more, MARK) or nil
end

local function pair(open, name, between)
	return secrets.named(name) and open .. name .. between .. MARK or nil
end

local function hidden(text)
	text = of_form(text:gsub("%[secret%]", MARK))
	if text:find "[=:]" then text = without_values(text) end
	if text:find("<", 1, true) then
		text = text:gsub("<([%w_:.-]+)%f[^%w_:.-]([^<>]*)>[^<]+<", element)
		text = text:gsub("(<[Kk]ey>)([^<]+)(</[Kk]ey>%s*<[Vv]alue[^>]*>)[^<]+", pair) -- as AWS and vSphere
	end
	return utf8.len(text) and text or (text:gsub("[\x80-\xff]", "?"))
end

local texts, count = {}, 0 -- what is the same in each turn is read once

--- A text without secrets.
---@param text string
---@return string
function secrets.text(text)
	text = log.redact(text) -- before the cache, since any request can add a secret
	local known = texts[text]
	if known then return known end
	local made = hidden(text)
	if #text > 256 then return made end
	if count > 5000 then texts, count = {}, 0 end
	texts[text], count = made, count + 1
	return made
end

-- A cloud's tag, or a header, may be an object of its name and its value.
local function value_of_secret(t)
	return secrets.named(t.Key or t.key or t.Name or t.name) or t.Type == "SecureString" -- of AWS Parameter Store
end

--- A copy without secrets, for JSON.  With `ours` it is a structure of our own, in which tables stand under the names
--- of machines, and these names are no secrets', but in `tags`; of facts, secrets.ours.
---@param value any
---@param ours table<string, boolean>?
---@return any
function secrets.tree(value, ours)
	if type(value) == "string" then return secrets.text(value) end
	if type(value) ~= "table" then return value end
	local copy = setmetatable({}, getmetatable(value))
	local paired = value_of_secret(value)
	for key, one in pairs(value) do
		local secret = secrets.named(key) and not (ours and ours[key]) or paired and (key == "value" or key == "Value")
		if secret and (type(one) == "string" or type(one) == "number" or type(one) == "table" and not ours) then
			copy[key] = MARK
		else
			local field = type(key) ~= "string" or key:find "^[%l_]+$" -- of a structure: it stays, whatever the secrets are
			copy[field and key or secrets.text(key)] = secrets.tree(one, key ~= "tags" and ours or nil)
		end
	end
	return copy
end

--- The words of a command line without secrets.
---@param words string[]
---@return string[]
function secrets.words(words)
	local list = json.list {}
	for i, word in ipairs(words) do
		local option = i > 1 and words[i - 1]:match "^%-+([%w_-]+)$"
		list[i] = option and secrets.named(option) and MARK or secrets.text(word)
	end
	return list
end

--- What an answer, or a file, says, without secrets.  nil where it is neither JSON nor XML: a token, say, can look
--- like anything.
---@param text string
---@return string?
function secrets.body(text)
	if #text > secrets.longest_body then return nil end
	local tree = text:find "^%s*[%[{]" and json.decode(text)
	if type(tree) == "table" then return json.encode(secrets.tree(tree)) end
	return text:find "^%s*<" and secrets.text(text) or nil
end

--- A Lua file or a text template without secrets.  It must stay what it is, so only what stands between quotes is
--- hidden for its name.  etcd.token is hidden as well: a replay has it from the facts.
---@param text string
---@return string
function secrets.source(text)
	-- core.log hides the rest of a line after such a name, and here that may be code.
	text = text:gsub("([Aa])(uthorization)", "%1\1%2"):gsub("([Aa][Ww][Ss])(_)", "%1\1%2")
	text = of_form(log.redact(text):gsub("%[secret%]", MARK):gsub("\1", ""))
	text = without_parameters(text) -- within quotes, or a comment
	text = text:gsub("([\"']%-+([%w_-]+)[\"'],%s*([\"']))[^\"'%s]+%3", function(before, name, quote)
		return secrets.named(name) and before .. MARK .. quote or nil -- the option of a command line
	end)
	return without_values(text, true)
end

return secrets
