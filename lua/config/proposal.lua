-- proposal.lua - reads what a policy's `decide` returned as a plan, or says why it is none.  Fields that no plan has
-- are left out; one that looks like a misspelt field is a fault.  Pure.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local etcd = require "core.etcd"
local gate = require "core.gate"
local step_list = require "util.step_list"

local proposal = {}

-- What a policy may ask for, and whether that has to name a member.
local ACTIONS, NEEDS_MEMBER = {}, {}
for _, action in ipairs(gate.actions()) do
	if action.policy then table.insert(ACTIONS, action.name) end
	NEEDS_MEMBER[action.name] = action.member
end

-- A list of what `entry` makes of each value; nil where the value is no list, or `entry` returns nil for a part of it.
local function list_of(value, entry)
	if type(value) ~= "table" then return nil end
	local out = {}
	for i, one in ipairs(value) do out[i] = entry(one) end
	for key in pairs(value) do
		if math.type(key) ~= "integer" or out[key] == nil then return nil end
	end
	return out
end

local function text(value)
	return type(value) == "string" and value or nil
end

local function field(t, key)
	return type(t) == "table" and text(t[key]) or nil
end

local function waited_for(one)
	local instance, why = field(one, "instance"), field(one, "why")
	return instance and why and { instance = instance, why = why }
end

local function founder(one)
	local name, urls = field(one, "name"), type(one) == "table" and list_of(one.peer_urls, text)
	return name and urls and { name = name, peer_urls = urls }
end

-- A check of a list, which is used as it was read.
local function list(entry, words)
	return function(value)
		local out = list_of(value, entry)
		if not out then return words, nil, type(value) == "table" and "a table with a malformed entry" or nil end
		return nil, out
	end
end

local function id(value)
	local fine = type(value) == "string" and value:find "^%d+$" and pcall(etcd.hex, value)
	if not fine or not value:find "[1-9]" then return "a member ID as a decimal string" end
end

local function sentence(value)
	if type(value) ~= "string" or value == "" then return "a non-empty string" end
end

local FIELDS = {
	action = { check.one_of(table.unpack(ACTIONS)), needed = true }, reason = { sentence, needed = true },
	advice = sentence,
	member = id, own = check.boolean, learner = check.boolean, warn = check.boolean, row = check.row,
	exit = check.status, exec = check.argv,
	members = list(founder, "a list of { name = NAME, peer_urls = { URL, ... } }"),
	waiting_for = list(waited_for, "a list of { instance = STRING, why = STRING }"),
}

-- A field that the action lacks, or that does not belong to it -> key, why | nil
local function misfit(plan)
	if NEEDS_MEMBER[plan.action] and not plan.member then
		return "member", ("this field is missing; action = %q requires a member ID"):format(plan.action)
	elseif plan.exec and plan.action ~= "standby" then
		return "exec", 'this field is allowed only with action = "standby"; set etcd\'s command in the top-level '
			.. "policy key `exec` instead"
	elseif plan.exit and plan.action ~= "wait" and plan.action ~= "fail" then
		return "exit", 'this field is allowed only with action = "wait" or "fail"'
	end
end

---@param value any  plain, see guarded.plain
---@return Plan|nil, string? why, Code?, any key  the field that is wrong
function proposal.read(value)
	if type(value) ~= "table" then
		return nil, ('expected a result such as { action = "wait", reason = "..." }, got %s'):format(check.shown(value))
	end
	local plan, faults = check.fields(value, FIELDS, true)
	if faults then return nil, "invalid plan: " .. check.told(faults[1]), "usage", faults[1].key end
	local key, why = misfit(plan)
	if key then return nil, ("invalid plan: %s: %s"):format(key, why), "usage", key end
	plan.cause = text(value.cause) -- not in FIELDS: a script's own `pause` or `case` must not count as misspelt
	step_list.inherit(plan, value)
	return plan
end

return proposal
