-- values.lua - parsers for option values. Each returns the value, or nil and a message.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local duration = require "util.duration"
local gate = require "core.gate"
local lazy = require "util.lazy"
local tables = require "util.tables"
local date = lazy "util.date"
local nearest = lazy "util.nearest"

local values = {}

---@alias cli.Entry {key: string, value: any}

---@param text string
---@return number? seconds, string?
function values.duration(text)
	local seconds = tonumber(text) or duration.parse(text)
	if seconds and seconds >= 0 and seconds < math.huge then return seconds end
	return nil, ('expected seconds or a duration such as 500ms or 1h30m, got "%s"'):format(text)
end

---@param text string
---@return {seconds: integer, unitless: boolean}?, string?
function values.lifetime(text)
	local seconds = math.tointeger(values.duration(text) or 0)
	if seconds and seconds >= 1 and seconds <= 36500 * 86400 then
		return { seconds = seconds, unitless = tonumber(text) ~= nil }
	end
	return nil, ('expected a duration from 1s to 36500d, such as 12h or 365d, got "%s"'):format(text)
end

---@param text string
---@return cli.Entry?, string?
function values.output(text)
	local path, template = text:match "^(.+)=([^=]+)$"
	path = path or text
	if path:find "^=" or path:find "=$" then
		return nil, ('expected PATH or PATH=TEMPLATE (such as /etc/etcd/etcd.yaml=yaml), got "%s"'):format(text)
	end
	return { key = path, value = template or "env" }
end

---@param text string
---@return cli.Entry?, string?
function values.assignment(text)
	local key, value = text:match "^([^=]+)=(.*)$"
	if not key then return nil, ('expected KEY=VALUE, got "%s"'):format(text) end
	return { key = key, value = value }
end

---@param text string
---@return string?, string?
function values.token(text)
	if text:find "^[%w._-]+$" then return text end
	return nil, ("expected only letters, digits, dots, hyphens and underscores, got %q"):format(text)
end

---@param text string
---@return string[]?, string?
function values.zones(text)
	local zones = {}
	for zone in text:gmatch "[^,%s]+" do zones[#zones + 1] = zone end
	if zones[1] then return zones end
	return nil, ("expected zone names, separated by commas, got %q"):format(text)
end

---@param text string
---@return number? unix_time, string?
function values.time(text)
	local standard = text:upper():gsub("^(%d%d%d%d)(%d%d)(%d%d)T(%d%d)(%d%d)(%d%d)", "%1-%2-%3T%4:%5:%6")
		:gsub(" ?UTC$", "Z"):gsub("^(%d+%-%d+%-%d+) ", "%1T"):gsub("(T%d%d:%d%d)([Z+-])", "%1:00%2")
	local seconds, clock = date.parse(standard), standard:match "^(.-:%d%d:%d%d)"
	-- date.parse carries an impossible day or minute over.
	if seconds and os.date("!%Y-%m-%dT%H:%M:%S", date.parse(clock .. "Z")) == clock then
		return seconds + tonumber(standard:match ":%d%d(%.%d+)" or "0")
	end
	return nil, ("expected a time with its zone, such as 2026-12-25T10:00:00Z or 2026-12-25T11:00:00+01:00, got %q")
		:format(text)
end

---@param text string
---@return {ago: number?, time: number?}?, string?
function values.since(text)
	local since = { ago = values.duration(text), time = (values.time(text)) }
	if next(since) then return since end
	return nil, ("expected a duration such as 1h30m, or a time with its zone such as 2026-12-25T10:00:00Z, got %q")
		:format(text)
end

---Returns a parser for the whole numbers in a range.
---@param least integer
---@param most integer
---@param expected string?  describes them in the message
---@return fun(text: string): integer?, string?
function values.whole(least, most, expected)
	return function(text)
		local number = text:find "^%d+$" and tonumber(text)
		if math.type(number) == "integer" and number >= least and number <= most then return math.tointeger(number) end
		return nil, ("expected %s, got %q"):format(expected or ("a whole number from %d to %d"):format(least, most), text)
	end
end

values.revision = values.whole(0, 99999999999999999, "an etcd revision, a whole number of up to 17 digits")

---Returns a parser for the flag of a policy key. The text is a number or boolean if the key accepts it as one.
---@param validate Validator
---@return fun(text: string): any, string?
function values.of_key(validate)
	if validate == check.seconds_or_none then return values.duration end
	return function(text)
		local literal = tonumber(text) or ({ ["true"] = true, ["false"] = false })[text]
		if literal ~= nil and not validate(literal) then return literal end
		local expected = validate(text)
		if not expected then return text end
		return nil, ("expected %s, got %s"):format(expected, check.shown(text))
	end
end

---@return string[]
function values.overridable_rules()
	local names = {}
	for _, rule in ipairs(gate.rules()) do
		if rule.override then names[#names + 1] = rule.name end
	end
	return names
end

---@param name string
---@return cli.Entry?, string?
function values.rule(name)
	local rule = tables.find(gate.rules(), "name", name)
	if not rule then
		return nil, ("unknown safety rule %s%s"):format(name, nearest.hint(name, values.overridable_rules()))
	end
	if rule.override then return { key = name, value = true } end
	return nil, ("safety rule %s cannot be overridden; run etcd-bootstrap diagnose to see what to fix"):format(name)
end

---@param text string
---@param choices string[]
---@return string?, string?
function values.choice(text, choices)
	if tables.contains(choices, text) then return text end
	local expected = table.concat(choices, ", "):gsub(", ([^,]*)$", " or %1")
	local hint = nearest.name(text, choices) and nearest.hint(text, choices) or ""
	return nil, ('expected %s, got "%s"%s'):format(expected, text, hint)
end

---Returns a function that collects the entries of a repeatable option in `options[field]`.
---@param field string
---@return fun(options: cli.Options, entry: cli.Entry)
function values.into(field)
	return function(options, entry)
		options[field] = options[field] or {}
		options[field][entry.key] = entry.value
	end
end

return values
