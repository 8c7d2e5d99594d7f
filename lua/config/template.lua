-- template.lua - what turns a configuration into the text of a file: a function(config) -> string, in the policy
-- or in templates/NAME.lua, or a text file in which {{ETCD_NAME}} stands for that value, and {{ETCD_NAME|sh}} for
-- the value quoted for a shell.  Besides ETCD_* a text may name role, state, name, cluster_id and endpoints.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local check = require "util.check"
local modules = require "config.modules"
local later = require "util.lazy"
local nearest = later "util.nearest"
local quote = later "sdk.template.quote"
local guarded = require "util.guarded"
local textfile = require "util.textfile"

local template = { quote = quote }

local function usage(fmt, ...)
	return nil, fmt:format(...), "usage"
end

-- Every name that a text template may use, with its value.
---@param config Config
---@return table<string, string>
function template.values(config)
	local values = {
		role = config.role, state = config.state, name = config.name,
		cluster_id = config.cluster_id and etcd.hex(config.cluster_id),
		endpoints = table.concat(config.endpoints, ","),
	}
	for key, value in pairs(config.env) do values[key] = value end
	return values
end

-- The value, if every reader of KEY=value files reads it as it stands; else nil and why not.
---@param key string
---@param value string
---@return string|nil, string?, Code?
function template.plain(key, value)
	local byte = value:match "[^%w_@%%+=:,./%[%]-]"
	if byte then return usage("%s contains %q, which this format cannot hold", key, byte) end
	local _, why, code = quote.docker(key .. "=" .. value)
	if why then return nil, ("%s: %s"):format(key, why), code end
	return value
end

-- The text of a configuration's variables, in their order.
---@param config Config
---@param line fun(key: string, value: string): string?, string?, Code?  the text of one; or nil, what is wrong, code
---@return string|nil, string?, Code?
function template.each(config, line)
	local lines = {}
	for i, pair in ipairs(config.pairs) do
		local text, why, code = line(pair[1], pair[2])
		if not text then return nil, ("%s: %s"):format(pair[1], why), code end
		lines[i] = text
	end
	return table.concat(lines)
end

-- The words that start etcd, for a template that writes a service: those of the policy's exec, else etcd from PATH.
---@param config Config
---@param word fun(text: string, i: integer): string?, string?, Code?  quotes one; or nil, what is wrong, code
---@return string[]|nil, string?, Code?
function template.exec(config, word)
	if config.exec_why then return usage("%s", config.exec_why) end
	local words = {}
	for i, one in ipairs(config.exec or { "etcd" }) do
		local text, why, code = word(one, i)
		if not text then return nil, "exec: " .. why, code end
		words[i] = text
	end
	return words
end

-- The line with the cluster's token if a cluster is founded, else an empty text.  etcd computes the cluster's id from
-- the token, so without this line it would found another cluster than the one that this disk has claimed.
---@param config Config
---@return string
function template.founding(config)
	local token = config.state == "new" and config.env.ETCD_INITIAL_CLUSTER_TOKEN
	return token and "ETCD_INITIAL_CLUSTER_TOKEN=" .. token .. "\n" or ""
end

-- A template that writes KEY=value lines for these variables, in this order, leaving out those that are not set.  For a
-- standby it writes the variables of a proxy.
---@param keys string[]
---@param head string?  what stands above them
---@return fun(config: Config): string?, string?, Code?
function template.lines(keys, head)
	return function(config)
		local lines = {}
		for _, key in ipairs(keys) do
			local value, why, code = template.plain(key, config.env[key] or "")
			if not value then return nil, why, code end
			if value ~= "" then lines[#lines + 1] = key .. "=" .. value .. "\n" end
		end
		return (lines[1] and head or "") .. table.concat(lines) .. template.founding(config)
	end
end

-- Text templates --------------------------------------------------------------------------------

local cuts = setmetatable({}, { __mode = "k" }) -- by template: the pieces of its text

local function legal(values)
	return "a text may use {{NAME}} or {{NAME|QUOTING}}, with the names " .. table.concat(check.sorted(values), ", ")
		.. " and the quotings " .. table.concat(check.sorted(quote), ", ")
end

-- The names that a text may use whatever the policy, for messages.
local ALWAYS = { role = true, state = true, name = true, cluster_id = true, endpoints = true }
for name in pairs(check.ours) do ALWAYS[name] = true end

-- What stands between the braces at this place of the text -> {name, quoting, where}, the place after it | nil, message
local function reference(text, path, at)
	local _, breaks = text:sub(1, at):gsub("\n", "")
	local where = ("%s:%d"):format(path, breaks + 1)
	local inside, after = text:match("^{{([^{}\n]*)}}()", at)
	if not inside then return nil, ("%s: {{ is not closed by }} in its line; %s"):format(where, legal(ALWAYS)) end
	local name, bar, quoting = inside:match "^%s*([%w_]+)%s*(|?)%s*([%w_]*)%s*$"
	if not name or (bar == "") ~= (quoting == "") then
		return nil, ("%s: {{%s}} is no name; %s"):format(where, inside, legal(ALWAYS))
	elseif bar == "|" and not quote[quoting] then
		return nil, ("%s: {{%s}}: unknown quoting %s%s; %s"):format(where, inside, quoting,
			nearest.hint(quoting, check.sorted(quote)), legal(ALWAYS))
	end
	return { name = name, quote = quote[quoting], where = where }, after
end

-- A text as a list of plain texts and references -> pieces | nil, message
local function cut(text, path)
	local pieces, from = {}, 1
	for at in text:gmatch "(){{" do
		if at >= from then
			local one, after = reference(text, path, at)
			if not one then return nil, after end
			table.insert(pieces, text:sub(from, at - 1))
			table.insert(pieces, one)
			from = after
		end
	end
	table.insert(pieces, text:sub(from))
	return pieces
end

local function unknown_name(piece, values)
	return ("%s: {{%s}} is not set%s; %s"):format(piece.where, piece.name, nearest.hint(piece.name, check.sorted(values)),
		legal(values))
end

local function fill(pieces, config)
	local values, out = template.values(config), {}
	for i, piece in ipairs(pieces) do
		local value, why, code = piece, nil, nil
		if type(piece) == "table" then value = values[piece.name] end
		if value == nil and config.role == "standby" then return "" end
		if value == nil then return usage("%s", unknown_name(piece, values)) end
		if piece.quote then value, why, code = piece.quote(value) end
		if not value then return nil, ("%s: %s: %s"):format(piece.where, piece.name, why), code end
		out[i] = value
	end
	return table.concat(out)
end

local function compile(text, path)
	local pieces, why = cut(text, path)
	if not pieces then return nil, why, "usage" end
	local function made(config) return fill(pieces, config) end
	cuts[made] = pieces
	return made
end

-- A text with {{NAME}} -> a template function.  Raises where the text is wrong.
---@param text string
---@param path string?  for messages
---@return fun(config: Config): string?, string?, Code?
function template.text(text, path)
	local made, why = compile(text, path or "text")
	return made or error(why, 2)
end

local function from_file(path)
	local text, why, code = textfile.read(path)
	if not text then return nil, why, code end
	return compile(text, path)
end

local function unknown(name)
	local known = {}
	for _, row in ipairs(modules.list()) do
		known[#known + 1] = row.name:match "^templates%.(.+)$"
	end
	return usage("no template %q%s", name, nearest.hint(name, known))
end

-- Whether the name is that of a text file, and cannot be a module's.
---@param name string
---@return boolean
function template.is_file(name)
	return name:find "[^%w_-]" ~= nil
end

-- The template of this name: a module, or a text file where modules are looked for.
---@param name string
---@return function|nil, string?, Code?
function template.find(name)
	if name:find "^/" then return from_file(name) end
	local module = "templates." .. name
	if not template.is_file(name) and modules.exists(module) then
		local fine, made = pcall(modules.require, module)
		if not fine then return usage("%s", guarded.raised(made)) end
		if type(made) == "function" then return made end
		return usage("%s returns no function", module)
	end
	local outside = ("/" .. name .. "/"):find("/../", 1, true) -- of the directories that are searched
	local path = not outside and (modules.file("templates/" .. name) or modules.file(name))
	if path then return from_file(path) end
	return unknown(name)
end

-- Why a text template can never be filled: it cannot be read, or uses a name that is not among these values.  nil where
-- it can be filled, and for a template that is not a text.
---@param which string|function
---@param values table<string, string>|fun(): table<string, string>
---@return string?
function template.unfillable(which, values)
	local made, why = which, nil
	if type(which) == "string" then made, why = template.find(which) end
	if not made then return why end
	if cuts[made] and type(values) == "function" then values = values() end
	for _, piece in ipairs(cuts[made] or {}) do
		if type(piece) == "table" and values[piece.name] == nil then return unknown_name(piece, values) end
	end
end

local function a_text(value)
	if type(value) == "string" then return value end
	return nil, "a text expected, got " .. check.shown(value)
end

-- (waits)
---@param which string|function
---@param config Config
---@return string|nil text, string?, Code?
function template.render(which, config)
	local what = type(which) == "string" and "template " .. which or ("template (%s)"):format(guarded.where(which))
	if type(which) == "string" then
		local found, missing, code = template.find(which)
		if not found then return nil, missing, code end
		which = found
	end
	return guarded.read(what, which, a_text, guarded.pure(what, which, config))
end

return template
