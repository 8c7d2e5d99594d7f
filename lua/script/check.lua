-- check.lua - checks what people write: the keys of a policy file, the options of a maker, an inventory, a plan.
--
-- A check is a function of a value.  When the value is right, it returns nothing, or nil and another value to be used.
-- When the value is wrong, it returns what is expected, in words; a third result says what was given, where the value
-- itself would not say enough.
--
-- A table is read by its fields.  A field is a check, or { check, needed = true }, { check, default = 10 }; with
-- secret = true no message shows its value.  The field [1] is for each value without a name, and the field ["*"] for
-- every name that has no field of its own.
--
--	local o = check.read("cloud", given, { zone = { check.text, needed = true }, port = { check.port, default = 443 } })
-- SPDX-License-Identifier: MIT
local duration = require "util.duration"
local holes = require "script.holes"
local log = require "core.log"
local later = require "util.lazy"
local nearest = later "util.nearest"
local net = require "core.net"
local source = require "script.source"
local tables = require "util.tables"

local check = {}

local function is_maker(value)
	local meta = type(value) == "table" and debug.getmetatable(value)
	return meta and rawget(meta, "__call") ~= nil
end

-- A value in a message: at most 60 bytes, and nothing behind a line break, where a secret may stand that belongs to
-- another key.
---@return string
function check.shown(value)
	if value == nil then return "nothing" end
	if type(value) == "string" then
		local whole = log.redact(value)
		local line = whole:match "^[^\r\n]*"
		if #line > 60 then line = line:sub(1, 57) end
		local text = ("%q"):format(line == whole and line or line .. "...")
		return utf8.len(text) and text or text:gsub("[\128-\255]", function(byte) return "\\" .. byte:byte() end)
	elseif type(value) == "number" or type(value) == "boolean" then
		return tostring(value)
	end
	return is_maker(value) and "a name without its options; add { ... } after the name" or "a " .. type(value)
end

local function of(kind, words)
	return function(value)
		if type(value) ~= kind then return words end
	end
end

---Returns a check for a string that matches a Lua pattern.
function check.matching(pattern, words)
	return function(value)
		if type(value) ~= "string" or not value:find(pattern) then return words end
	end
end

check.string = of("string", "a string")
check.func = of("function", "a function")
check.boolean = of("boolean", "true or false")

function check.table(value)
	if type(value) ~= "table" or is_maker(value) then return "a table" end
end

function check.provider(value)
	if type(value) == "function" then return end
	return "a function or a provider such as static { \"10.0.0.11\" }"
end

function check.marker(value)
	if type(value) ~= "table" or type(value.read) ~= "function" or type(value.write) ~= "function" then
		return "a bootstrap marker store, such as file { path = \"/shared/etcd-marker.json\" }"
	end
	return nil, { read = value.read, write = value.write }
end

-- A place for backups; see BackupStore.
function check.store(value)
	local made = {}
	for _, name in ipairs { "list", "get", "put", "remove" } do
		made[name] = type(value) == "table" and value[name] or nil
		if type(made[name]) ~= "function" then
			return "a backup store, such as directory { path = \"/mnt/backups\" } or s3 { bucket = \"b\", prefix = \"p/\" }"
		end
	end
	made.what = type(value.what) == "string" and value.what or "`backup.to`"
	return nil, made
end

function check.text(value)
	if type(value) ~= "string" or value == "" or value:find "%c" or not utf8.len(value) then
		return "a non-empty, single-line string"
	end
end

-- The name of a member.  The initial cluster is written as NAME=URL,NAME=URL, so a name has neither "=" nor ",".
function check.member_name(value)
	if check.text(value) or value:find "[,=]" then return 'a single-line name without "," or "="' end
end

function check.name_or_function(value)
	local wrong = type(value) ~= "function" and check.member_name(value)
	if wrong then return "a function or " .. wrong end
end

function check.text_or_function(value)
	if type(value) ~= "function" and check.text(value) then
		return "a non-empty string or a function"
	end
end

---@return function
function check.one_of(...)
	local allowed = { ... }
	local few = ("\"%s\""):format(table.concat(allowed, "\" or \""))
	local words = allowed[4] and "one of " .. table.concat(allowed, ", ") or few
	return function(value)
		if tables.contains(allowed, value) then return end
		local meant = type(value) == "string" and nearest.name(value, allowed)
		return words, nil, meant and ("%s; did you mean %s?"):format(check.shown(value), meant) or nil
	end
end

-- A whole number from `least` to `most`.
---@return function
function check.whole(least, most, words)
	return function(value)
		local n = math.type(value) and math.tointeger(value)
		if not n or n < least or n > most then return words or ("a whole number from %d to %d"):format(least, most) end
		return nil, n
	end
end

check.port = check.whole(1, 65535)
check.size = check.whole(1, 1000, "a whole number of nodes from 1 to 1000")
check.status = check.whole(1, 255, "an exit status from 1 to 255")
check.row = check.whole(0, 99, "a rule number from 0 to 99")

local function number(value)
	return math.type(value) and value == value and value < math.huge
end

function check.number(value)
	if not math.type(value) or value ~= value then return "a number" end
end

-- Durations are seconds, or strings such as "1h30m". These checks return the value in seconds.
function check.seconds(value)
	value = duration.seconds(value)
	if not number(value) or value <= 0 then return "a positive duration, such as 30 or \"10m\"" end
	return nil, value
end

function check.seconds_or_none(value)
	value = duration.seconds(value)
	if not number(value) or value < 0 then return "a duration, such as 0, 30 or \"10m\"" end
	return nil, value
end

---@return function
function check.whole_seconds(least, most)
	local whole = check.whole(least, most, ("a duration of %d to %d whole seconds"):format(least, most))
	return function(value) return whole(duration.seconds(value)) end
end

check.version = check.matching("^%d+%.%d+", "a version such as \"3.4.23\"")
check.mode = check.matching("^0?[0-7][0-7][0-7]$", "a file mode such as \"0644\"")

function check.data_dir(value)
	if value == false then return nil, false end
	if check.text(value) then return "a directory path, or false if etcd-bootstrap cannot access etcd's data" end
	return nil, value:find "^/+$" and "/" or (value:gsub("/+$", ""))
end

---Rejects a list with a nil entry.
---@param list table
---@return string? expected, nil, string? got
function check.dense(list)
	local hole = holes.in_list(list)
	if hole then return "a list without nil", nil, "one whose " .. hole end
end

-- A list of texts, which may be empty.
function check.texts(value)
	local words = "a list of strings"
	if type(value) ~= "table" then return words end
	if check.dense(value) then return check.dense(value) end
	for key, one in pairs(value) do
		local place = math.type(key) == "integer" and key >= 1 and key <= #value
		if not place or type(one) ~= "string" or one:find "%c" or not utf8.len(one) then return words end
	end
end

function check.word(value)
	if type(value) ~= "string" then return "a string" end
	if value:find "\0" then return "a string without NUL bytes" end
end

function check.argv(value)
	local words = "a list of strings (program and arguments)"
	if type(value) ~= "table" then return words end
	if check.dense(value) then return check.dense(value) end
	if next(value) == nil then return words, nil, "an empty list" end
	for _, key in ipairs(tables.sorted(value)) do
		local one, place = value[key], math.type(key) == "integer" and key >= 1 and key <= #value
		if not place or type(one) ~= "string" or one:find "\0" then
			return words, nil, ("%s as %s"):format(check.shown(one), place and "item " .. key or "the key " .. check.shown(key))
		end
	end
	if value[1] == "" then return words, nil, "an empty program name" end
end

function check.argv_or_function(value)
	if type(value) == "function" then return end
	local wrong, _, got = check.argv(value)
	if wrong then return "a function or a list of strings (program and arguments)", nil, got end
end

-- Tables ----------------------------------------------------------------------------------------

local known = setmetatable({}, { __mode = "k" }) -- the sorted names of each table of fields, made once

local function names_of(fields)
	if known[fields] then return known[fields] end
	local names = {}
	known[fields] = names
	for name in pairs(fields) do
		if type(name) == "string" and name ~= "*" then names[#names + 1] = name end
	end
	table.sort(names)
	return names
end

local function field_of(key, fields)
	local unnamed = math.type(key) == "integer" and key >= 1
	return fields[unnamed and 1 or key] or type(key) == "string" and fields["*"]
end

local NODE_LISTS = tables.set "static names" -- each of their entries is a node

-- Reads a table by its fields.  Returns a copy with the defaults filled in, and a list of faults, or nil where there is
-- none.  A fault has the key, why it is wrong, and, where the key is unknown, a hint at a known one.
---@param t table
---@param fields table<any, function|table>
---@param open boolean?  unknown keys are no fault but left out, unless one is surely a field that is misspelt
---@param owner string?  the script that takes these options
---@return table made, {key: any, why: string, hint: string?, wanted: string?, got: string?}[]|nil faults
function check.fields(t, fields, open, owner)
	local made, faults, names, meant = {}, {}, names_of(fields), {}
	local gap = fields[1] and holes.in_list(t, { of_nodes = NODE_LISTS[owner] })
	if gap then faults[1] = { why = gap } end
	local function take(key, field, value)
		local hole = not open and holes.within(value)
		if hole then
			faults[#faults + 1] = { key = key, why = hole, wanted = "free of nil entries", got = hole }
			return
		end
		local validate = type(field) == "function" and field or field[1]
		local wanted, used, got = validate(value, key)
		if used == nil then used = value end
		if not wanted then made[key] = used return end
		local quoted = type(value) == "string" and (tonumber(value) or value == "true" or value == "false")
		got = field ~= validate and field.secret and value ~= nil and "an invalid value (redacted)" or got
			or (quoted and "the string " or "") .. check.shown(value)
		faults[#faults + 1] = { key = key, why = ("expected %s, got %s"):format(wanted, got), wanted = wanted, got = got }
	end
	for key, value in pairs(t) do
		local field = field_of(key, fields)
		if field then
			take(key, field, value)
		elseif type(key) == "number" and not open then
			local why = ("a key is missing before %s; write the entry as KEY = VALUE"):format(check.shown(value))
			faults[#faults + 1] = { key = key, why = why }
		elseif not open or type(key) == "string" and nearest.mistyped(key, names) then
			local hint = nearest.hint(tostring(key), names)
			meant[nearest.name(tostring(key), names) or 0] = true
			faults[#faults + 1] = { key = key, why = "unknown key" .. hint, hint = hint }
		end
	end
	table.sort(faults, function(a, b) return tables.precedes(a.key, b.key) end)
	for _, name in ipairs(names) do
		local field = fields[name]
		if type(field) == "table" and t[name] == nil then
			if field.needed and not meant[name] then take(name, field, nil) end
			if field.default ~= nil then made[name] = field.default end
		end
	end
	return made, faults[1] and faults or nil
end

---Returns the known fields of a stored object, or nil if one is invalid. check.fields alone would reject near misses.
---@param document any
---@param fields table<any, function|table>
---@return table?
function check.stored(document, fields)
	local given = {}
	for key in pairs(type(document) == "table" and fields or {}) do given[key] = document[key] end
	local valid, faults = check.fields(given, fields)
	return not faults and valid or nil
end

-- A fault in words: "port: expected a whole number from 1 to 65535, got 0".
---@param fault {key: any, why: string, hint: string?, wanted: string?, got: string?}
---@param noun string?  what an unknown name is called: "key" unless given
---@return string
function check.told(fault, noun)
	if fault.key == nil then return fault.why end
	if fault.hint then return ("unknown %s %s%s"):format(noun or "key", tostring(fault.key), fault.hint) end
	return ("%s%s: %s"):format(math.type(fault.key) and "entry " or "", tostring(fault.key), fault.why)
end

---Turns a fault inside the table `t` into the results of a validator, so that the message has one "expected" clause.
---@param t table
---@param fault table  from check.fields
---@return string expected
---@return nil
---@return string got
function check.entry(t, fault)
	if fault.wanted then return ("%s to be %s"):format(fault.key, fault.wanted), nil, fault.got end
	if fault.hint then return "a valid key", nil, check.told(fault) end
	return "entries of the form KEY = VALUE", nil, check.shown(t[fault.key]) .. " without a key"
end

local function no_table(what, o)
	return type(o) ~= "table" and ("%s: expected a table of options, got %s"):format(what, check.shown(o)) or nil
end

-- What is wrong with the options of a maker, nil when nothing is; and the options, with the defaults filled in.
---@param what string  its name
---@param o any
---@param fields table<any, function|table>
---@return string? wrong, table? made
function check.options(what, o, fields)
	local wrong = no_table(what, o)
	if wrong then return wrong end
	local made, faults = check.fields(o, fields)
	return faults and ("%s: %s"):format(what, check.told(faults[1], "option")), made
end

-- The options of a maker, with the defaults filled in.  What is wrong raises all faults, each on a line of its own
-- with the place where the maker's caller wrote it.
---@param what string  the maker's name
---@param o any
---@param fields table<any, function|table>
---@param level integer?  who is to blame: 2, the function that called the maker, unless given
---@return table
function check.read(what, o, fields, level)
	level = (level or 2) + 1
	local wrong = no_table(what, o)
	if wrong then error(wrong, level) end
	local made, faults = check.fields(o, fields, false, what)
	if not faults then return made end
	local lines = {}
	for i, fault in ipairs(faults) do
		local where = source.caller(level, fault.key)
		lines[i] = ("%s%s: %s"):format(where and where .. ": " or "", what, check.told(fault, "option"))
	end
	error(table.concat(lines, "\n"), 0)
end

-- The keys of a policy ----------------------------------------------------------------------------

check.address_keys = { "private_v4", "private_v6", "public_v4", "public_v6", "hostname" }

function check.address(value)
	if type(value) == "function" or tables.contains(check.address_keys, value) then return end
	local cidr = type(value) == "string" and value:find "/"
	if cidr and net.inside("::1", value) ~= nil then return end
	return ('one of "%s", a network such as "10.0.0.0/8", or a function'):format(table.concat(check.address_keys, '", "'))
end

-- Whether etcd would listen there: it takes no other name.
local function bindable(host)
	return host == "localhost" or net.address(host:match "^%[(.*)%]$" or host) ~= nil
end

-- What is no list of URLs to listen at, or the first that is none, in words; nil where all are.
local function no_url(list)
	if type(list) ~= "table" or #list == 0 then return check.shown(list) end
	for _, one in ipairs(list) do
		local url = type(one) == "string" and one:find ":%d+$" and net.url(one)
		if not url or not bindable(url.host) then return check.shown(one) end
	end
end

function check.listen(value)
	local words = '"any", an IP address or { client = { URL, ... }, peer = { URL, ... } }'
	if type(value) == "string" then return value ~= "any" and not bindable(value) and words or nil end
	if type(value) ~= "table" or next(value) == nil then return words end
	for _, key in ipairs(tables.sorted(value)) do
		if key ~= "client" and key ~= "peer" then return words, nil, "the key " .. check.shown(key) end
		if type(value[key]) == "table" and check.dense(value[key]) then return check.dense(value[key]) end
		local wrong = no_url(value[key])
		if wrong then return ('`%s` to be a list of URLs of the form "http(s)://IP:PORT"'):format(key), nil, wrong end
	end
end

-- Variables that this program sets itself, and that `extra` may not set again.
check.ours = tables.set([[NAME DATA_DIR INITIAL_CLUSTER INITIAL_CLUSTER_STATE INITIAL_CLUSTER_TOKEN
	INITIAL_ADVERTISE_PEER_URLS LISTEN_PEER_URLS LISTEN_CLIENT_URLS LISTEN_CLIENT_HTTP_URLS ADVERTISE_CLIENT_URLS CERT_FILE
	KEY_FILE TRUSTED_CA_FILE CLIENT_CERT_AUTH AUTO_TLS PEER_CERT_FILE PEER_KEY_FILE
	PEER_TRUSTED_CA_FILE PEER_CLIENT_CERT_AUTH PEER_AUTO_TLS]], "ETCD_")

-- Variables that make etcd look for its cluster elsewhere, or join none.
check.contradicts = tables.set([[PROXY
	DISCOVERY DISCOVERY_SRV DISCOVERY_SRV_NAME DISCOVERY_FALLBACK DISCOVERY_PROXY DISCOVERY_TOKEN
	DISCOVERY_ENDPOINTS DISCOVERY_DIAL_TIMEOUT DISCOVERY_REQUEST_TIMEOUT DISCOVERY_KEEPALIVE_TIME
	DISCOVERY_KEEPALIVE_TIMEOUT DISCOVERY_INSECURE_TRANSPORT DISCOVERY_INSECURE_SKIP_TLS_VERIFY DISCOVERY_CERT
	DISCOVERY_KEY DISCOVERY_CACERT DISCOVERY_USER DISCOVERY_PASSWORD]], "ETCD_")

---Returns whether a variable conflicts with the initial cluster at this value. etcd takes an empty one as unset.
---@param name string
---@param value string?
---@return boolean
function check.conflicts(name, value)
	return check.contradicts[name] ~= nil and (value or "") ~= "" and not (name == "ETCD_PROXY" and value == "off")
end

-- An environment holds neither a NUL byte nor a variable of more than 128 KiB (MAX_ARG_STRLEN of Linux), and etcd reads
-- its settings as UTF-8.
local function is_setting(key, text)
	return utf8.len(text) and not text:find "\0" and #key + 1 + #text < 131072
end

function check.extra(value)
	local words = "a table of ETCD_* variables such as { ETCD_LOG_LEVEL = \"warn\" }"
	if type(value) ~= "table" then return words end
	local out = {}
	for key, v in pairs(value) do
		local named = type(key) == "string" and key:find "^ETCD_[A-Z0-9_]+$"
		if not named or type(v) == "table" or type(v) == "function" then
			local name = type(key) == "string" and key or "[" .. check.shown(key) .. "]"
			return words, nil, name .. " = " .. check.shown(v)
		end
		out[key] = tostring(math.type(v) and math.tointeger(v) or v) -- 8 * 2^30 is a float, and etcd rejects its ".0"
		if not is_setting(key, out[key]) then
			return "UTF-8 text under 128 KiB without NUL bytes", nil, key .. " = " .. check.shown(out[key])
		end
	end
	return nil, out
end

return check
