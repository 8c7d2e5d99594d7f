-- Encodes, parses and validates the marker.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local etcd = require "core.etcd"
local format = require "util.format"
local json = require "core.json"

local marker = {}

local function is_text(value)
	return check.text(value) == nil
end

local function is_founder(who)
	if type(who) ~= "table" or not is_text(who.name) or type(who.peer_urls) ~= "table" then return false end
	for _, url in ipairs(who.peer_urls) do
		if not is_text(url) then return false end
	end
	return #who.peer_urls > 0
end

local function is_list(list)
	if type(list) ~= "table" then return false end
	for _, who in ipairs(list) do
		if not is_founder(who) then return false end
	end
	return #list > 0
end

local function is_id(id)
	return type(id) == "string" and id:find "^%d+$" ~= nil and (pcall(etcd.hex, id))
end

local FIELDS = {
	cluster_id = is_id, token = is_text, list = is_list, founder = is_text,
	time = function(value) return math.type(value) == "integer" and value >= 0 end,
	confirmed = function(value) return type(value) == "boolean" end,
}

-- Why a value is not a Marker; nil where it is one.
function marker.problem(value)
	if type(value) ~= "table" then return "the bootstrap marker must be a JSON object" end
	local supported, why = format.check(value, "the bootstrap marker")
	if not supported then return why end
	for key, holds in pairs(FIELDS) do
		if not holds(value[key]) then
			return ("the bootstrap marker's field %s is missing or invalid"):format(key)
		end
	end
end

-- Returns a copy without unknown keys. Released versions reject a marker that has any, so none may be written back.
function marker.known_fields(m)
	local known = {}
	for key in pairs(FIELDS) do known[key] = m[key] end
	known.list = {}
	for i, who in ipairs(m.list) do known.list[i] = { name = who.name, peer_urls = who.peer_urls } end
	return known
end

-- The text that stores keep: one JSON object, with ids in hex as etcd prints them.
---@param m Marker
---@return string
function marker.text(m)
	return json.encode {
		cluster_id = etcd.hex(m.cluster_id), token = m.token, list = m.list, founder = m.founder, time = m.time,
		confirmed = m.confirmed,
	} .. "\n"
end

---@param text string
---@return Marker|nil, string?, Code?
function marker.parse(text)
	local m, why = json.decode(text)
	if why then return nil, why, "parse" end
	if type(m) == "table" then
		m.cluster_id = type(m.cluster_id) == "string" and etcd.decimal(m.cluster_id) or nil
	end
	why = marker.problem(m)
	if why then return nil, why, "parse" end
	return marker.known_fields(m)
end

return marker
