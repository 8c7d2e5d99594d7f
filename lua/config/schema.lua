-- Every key of a policy file. Its validation, default, flag and types all derive from its entry here; run `make docs`
-- after a change.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local net = require "core.net"
local tables = require "util.tables"
local tls_issue = require "config.tls_issue"

---A key. A validator alone stands for `{ validator }`.
---@class schema.Key
---@field [1] Validator
---@field default any  as the validator would return it
---@field needed? boolean
---@field type? string  the annotation in lua/types.lua, if tools/policy-types.lua cannot derive it
---@field saved? boolean  the key keeps its value while the policy is invalid; default: true for non-secret `keep` keys
---@field flag? schema.Flag

---An option that overrides a key, and is named after it: `--keep-stop-timeout` for `keep.stop_timeout`.
---@class schema.Flag
---@field help string
---@field value? string  placeholder; absent for a switch, which sets the key to true
---@field commands? string  space-separated; it is added to the options of these
---@field anywhere? boolean  as in cli.Option

local schema = {}

local function hosts(value)
	local expected = "a list of DNS names or IP addresses"
	if type(value) ~= "table" then return expected end
	if check.dense(value) then return check.dense(value) end
	for i, key in ipairs(tables.sorted(value)) do
		if not tls_issue.host(value[i]) then return expected, nil, check.shown(value[i] or key) end
	end
end

local function common_name(value)
	if check.text(value) or (utf8.len(value) or math.huge) > 64 then return "a string of 1 to 64 characters" end
end

---@type Validator
local function pem_path(value)
	if type(value) == "string" and value:find("-----BEGIN", 1, true) then
		return "a path", nil, "PEM data; save it to a file and give that path"
	end
	return check.text(value)
end

local ISSUE = {
	ca_cert = { pem_path, needed = true, type = "string" }, ca_key = { pem_path, type = "string?" }, command = check.argv,
	lifetime = { check.whole_seconds(3, 36500 * 86400), type = "integer?  seconds; always set with ca_key" },
	names = { hosts, type = "string[]?" }, common_name = { common_name, type = "string?" },
	dir = { check.text, type = "string" },
}

local TLS = {
	ca = check.text, cert = check.text, key = check.text, client_auth = check.boolean,
	peer_ca = check.text, peer_cert = check.text, peer_key = check.text,
	peer_client_auth = check.boolean, auto = check.boolean, peer_auto = check.boolean, issue = check.table,
	probe_cert = { check.text, saved = true }, probe_key = { check.text, saved = true },
	verify = { check.boolean, default = true, saved = true },
}

local ETCD = {
	version = check.version, data_dir = { check.data_dir, default = "/var/lib/etcd" }, name = check.name_or_function,
	token = { check.text_or_function, default = "etcd-cluster" },
	scheme = { check.one_of("http", "https"), default = "http" },
	peer_scheme = { check.one_of("http", "https"), default = "http" },
	client_port = { check.port, default = 2379 }, peer_port = { check.port, default = 2380 }, http_port = check.port,
	address = { check.address, default = "private_v4" }, listen = check.listen, tls = check.table,
	connect_timeout = { check.seconds, default = 2, saved = true }, user = { check.text, saved = true },
	probe_timeout = { check.seconds, default = 5, saved = true }, password_file = { check.text, saved = true },
	extra = { check.extra, type = "table<string, string>" },
	image = { check.text, type = "string?  of a container that runs etcd" },
}

local function false_or_function(value)
	if value ~= false and type(value) ~= "function" then return "a function or false" end
	return nil, value
end

local function registrars(value)
	if type(value) ~= "function" then return check.table(value) end
	return "a list", nil, "a single registrar; put it in braces, as in register = { route53 { ... } }"
end

local KEYS = {
	discover = { check.provider, needed = true }, decide = { check.func, type = "fun(facts: Facts): Plan" },
	approve = { check.func, type = "(fun(plan: Plan, facts: Facts): boolean?, string?)?  asked before an eviction" },
	size = check.size, found = { check.one_of("rollcall", "refused"), default = "rollcall" },
	timeout = { check.seconds_or_none, default = 300,
		flag = { value = "DURATION", anywhere = true, help = "how long to wait for progress, such as 90s or 10m" } },
	interval = { check.seconds, default = 2 }, state_dir = { check.text, type = "string" },
	output = check.table, exec = check.argv_or_function, on = { check.func, type = "fun(event: Event)?" },
	etcd = check.table, finish = check.boolean, marker = check.marker, register = { registrars, type = "Registrar[]?" },
	keep = check.table, backup = check.table, upgrade = check.table,
	notice = { false_or_function, type = "(fun(): Notice?, string?, Code?)|false|nil  nil: the provider's own" },
	rebootstrap = { check.boolean, type = "boolean?  an empty cluster may replace a previous one" },
}

-- Where the pages of supervise are, "ADDRESS:PORT" -> {address, port}
local function public(value)
	if value == false then return nil, false end
	local url = type(value) == "string" and value:find ":%d+$" and net.url("http://" .. value)
	if not url or not net.address(url.host) then return "false or an IP:PORT such as \"127.0.0.1:2382\"" end
	return nil, { address = url.host, port = url.port }
end

-- The initial and the maximum delay before etcd is restarted.
local function backoff(value)
	local pair = type(value) == "table" and #value == 2 and value or {}
	local _, first = check.seconds(pair[1])
	local _, most = check.seconds(pair[2])
	if first and most and first <= most then return nil, { first, most } end
	return "two durations, the initial and maximum backoff, such as { \"1s\", \"1m\" }"
end

local function fraction(value)
	if type(value) == "number" and value > 0 and value < 1 then return nil end
	return "a fraction between 0 and 1"
end

local DEFRAG = {
	min_free = { fraction, default = 0.5, type = "number" },
	min_size = { check.whole(0, 1 << 50, "a number of bytes"), default = 100000000, type = "integer" },
}
local ROLLOUT = { timeout = { check.seconds, default = 120 } }

-- Returns the validator of a key that is true, false or a table of settings.
local function switch(fields, example)
	return function(value)
		if value == false then return nil end
		if value ~= true and type(value) ~= "table" then return "true, false or a table such as " .. example end
		local settings, faults = check.fields(value == true and {} or value, fields)
		if faults then return check.entry(value, faults[1]) end
		return nil, settings
	end
end

local function seconds_or_false(value)
	if value == false then return nil end
	local wrong, seconds = check.seconds(value)
	return wrong and "false or " .. wrong, seconds
end

local KEEP = {
	interval = { check.seconds, default = 10 }, house = { check.boolean, default = true, saved = false },
	lease = { check.whole_seconds(2, 3600), default = 30, type = "integer  seconds" },
	defrag = { switch(DEFRAG, "{ min_free = 0.5, min_size = 100000000 }"), saved = false },
	rollout = { switch(ROLLOUT, '{ timeout = "2m" }'), saved = false },
	restart_hung = { seconds_or_false, saved = false, type = "number|false|nil  seconds" },
	prefix = { check.text, default = "/etcd-bootstrap/" },
	listen = { public, default = { address = "127.0.0.1", port = 2382 }, type = "{address: string, port: integer}|false" },
	stop_timeout = { check.seconds, default = 90 },
	restart = { backoff, default = { 1, 60 }, type = "number[]  the initial and maximum backoff" },
	person = { check.one_of("wait", "exit"), default = "wait" },
	resize = { check.boolean, saved = false }, repair = { check.boolean, saved = false },
	verify = { seconds_or_false, saved = false, type = "number?  seconds between comparisons of hashes" },
}

local RETENTION = "a number of backups (1 or more) or a table such as { hourly = 24, daily = 7, weekly = 4 }"
local total, tier = check.whole(1, 1000000, RETENTION), check.whole(0, 1000000)
local TIERS = { hourly = tier, daily = tier, weekly = tier }

local function retention(value)
	if type(value) ~= "table" then return total(value) end
	local tiers, faults = check.fields(value, TIERS)
	if faults then return check.entry(value, faults[1]) end
	if tables.any(tiers, function(count) return count > 0 end) then return nil, tiers end
	return "a count above 0 for `hourly`, `daily` or `weekly`", nil, "a table that keeps no backup"
end

local CONTINUOUS_INTERVAL = 10 -- seconds

local function continuous(value)
	local wrong, seconds = seconds_or_false(value == true and CONTINUOUS_INTERVAL or value)
	return wrong and 'true, false or a positive duration, such as "10s"', seconds
end

local BACKUP = {
	to = { check.store, needed = true }, every = { check.seconds, default = 3600 },
	keep = { retention, default = 48, type = "BackupKeep" },
	before_change = { check.boolean, default = true }, restore = { check.one_of("manual", "auto"), default = "manual" },
	compress = check.one_of "zstd", encrypt = check.argv, decrypt = check.argv,
	continuous = { continuous, type = "number|false|nil  seconds between chunks of the WAL archive" },
	window = { check.seconds, default = 86400 },
	test_restore = { seconds_or_false, type = "number|false|nil  seconds between restore tests" },
}

local UPGRADE = { from = { check.text, needed = true } }

-- The keys of each table of a policy, by its path. docs/reference/policy.md must list them all.
schema.tables = {
	[""] = KEYS, etcd = ETCD, ["etcd.tls"] = TLS, ["etcd.tls.issue"] = ISSUE, keep = KEEP, backup = BACKUP,
	upgrade = UPGRADE,
}

-- The settings of the keys that are true, false or a table.
schema.switches = { ["keep.defrag"] = DEFRAG, ["keep.rollout"] = ROLLOUT }

-- The keys of one entry of `output`.
schema.output = {
	template = { check.text_or_function, default = "env" }, mode = check.mode, owner = check.text, reload = check.argv,
}

---Returns a new table with the defaults of a table's keys.
---@param path string  such as "keep"; "" for the top level
---@return table
function schema.defaults(path)
	return (check.fields({}, schema.tables[path] or schema.switches[path]))
end

---The keys that have a flag, by their path.
---@type table<string, schema.Key>
schema.flagged = {}
for above, keys in pairs(schema.tables) do
	for name, key in pairs(keys) do
		if type(key) == "table" and key.flag then schema.flagged[above == "" and name or above .. "." .. name] = key end
	end
end

return schema
