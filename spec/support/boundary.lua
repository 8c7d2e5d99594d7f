-- boundary.lua - whatever the functions of a policy return, raise or keep, a machine whose data is intact starts
-- etcd.  One process: a log as etcd writes it, a memory of an earlier start, a program in etcd's place that is
-- only noted, and random values from every function that a user writes.  Repeatable by its seed.
-- SPDX-License-Identifier: MIT
local framed = require "spec.support.framed"
local fs = require "core.fs"
local json = require "core.json"
local load_policy = require "config.load"
local log = require "core.log"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local boundary = {}

-- The values ------------------------------------------------------------------------------------

local random = math.random

local function one_of(list) return list[random(#list)] end

local WORDS = {
	"", "a", "b", "127.9.1.2", "10.0.0.1/8", "::1", "fe80::1%eth0", "a,b", "a=b", "a\0b", "a\nb", "\xff\xfe", "%s%n", "-1", "0x10",
	"live", "dead", "unknown", ("x"):rep(5000), "18446744073709551616", "etcd", "env", "/dev/null", "true", "\27[31m", "é",
}
local KEYS = {
	"self", "instances", "desired", "complete", "gone", "lag", "source", "forgotten", "scaled_away", "why", "id", "name", "address",
	"addresses", "private_v4", "zone", "region", "launched", "since", "tags", "state", "action", "reason", "member", "own",
	"learner", "members", "exec", "exit", "row", "waiting_for", "instance", "peer_urls", "what", "values", "wanted",
	"changed", "cluster_id", "token", "list", "founder", "time", "confirmed", 1, 2, 3, 0, -1, 2 ^ 53, 1.5, true,
}
local NUMBERS = { 0, 1, -1, 3, 0.5, 0 / 0, 1 / 0, -1 / 0, math.maxinteger, math.mininteger, 1e300, 2 ^ 53, 70000 }
local FIELDS = { "__index", "__len", "__pairs", "__tostring", "__eq", "__call", "__lt", "__concat", "__name", "__metatable" }

local function raises() error "a metatable was asked" end

local value

local function a_table(depth)
	local t = {}
	for _ = 1, random(0, 4) do t[one_of(KEYS)] = value(depth + 1) end
	local kind = random(8)
	if kind == 1 then t[one_of(KEYS)] = t end
	if kind == 2 or kind == 3 then
		local meta = {}
		for _ = 1, random(1, 3) do meta[one_of(FIELDS)] = random(4) == 1 and value(depth + 1) or raises end
		setmetatable(t, meta)
	end
	if kind == 4 and depth == 1 then
		for _ = 1, 40 do t = { t } end
	end
	return t
end

function value(depth)
	local kind = random(depth > 3 and 8 or 12)
	if kind == 1 then return nil end
	if kind == 2 then return random(2) == 1 end
	if kind <= 4 then return one_of(NUMBERS) end
	if kind <= 6 then return one_of(WORDS) end
	if kind == 7 then return one_of { json.null, task.event(), print, raises, function() return value(3) end } end
	if kind == 8 then return random(-5, 5) end
	return a_table(depth)
end

-- A copy of a right value with one of its fields another.
local function spoilt(t)
	local twin = {}
	for k, v in pairs(t) do twin[k] = v end
	local keys = {}
	for k in pairs(t) do keys[#keys + 1] = k end
	table.sort(keys, function(a, b) return tostring(a) < tostring(b) end)
	local key = random(3) == 1 and one_of(KEYS) or keys[random(#keys)]
	if type(twin[key]) == "table" and random(2) == 1 then twin[key] = spoilt(twin[key]) else twin[key] = value(1) end
	return twin
end

local INVENTORY = {
	self = "a", desired = 3, complete = true, gone = "dead", lag = 0, instances = {
		{ id = "a", name = "a", address = "127.9.1.2", tags = { role = "etcd" } }, { id = "b", address = "127.9.1.1" },
		{ id = "c", address = "127.9.1.3", state = "dead", since = 1 },
	},
}

-- A function that gives something near to what is right, anything at all, or an error that is no text.
local function a_function(right)
	return function()
		local kind = random(10)
		if kind == 1 then error(value(1), 0) end
		if kind == 2 then return value(1), value(1), value(1) end
		if kind == 3 then return nil, value(1), value(1) end
		if kind == 4 then return (task.spawn(error, a_table(1)):join()) end
		if kind == 5 then task.sleep(0) end
		if type(right) == "table" and kind > 5 then
			local made = spoilt(right)
			return random(4) == 1 and setmetatable(made, { __index = raises, __len = raises, __pairs = raises }) or made
		end
		return value(1)
	end
end

-- The machine -----------------------------------------------------------------------------------

local int, bytes, frame = framed.int, framed.bytes, framed.frame

local function founder(index, name, url)
	local context = ('{"id":%d,"peerURLs":["%s"],"name":"%s"}'):format(index, url, name)
	local change = int(1, index) .. int(2, 0) .. int(3, index) .. bytes(4, context)
	return frame(2, int(1, 1) .. int(2, 1) .. int(3, index) .. bytes(4, change))
end

local POLICY = [[
return {
	discover = static { { id = "a", address = "127.9.1.2" }, { id = "b", address = "127.9.1.1" }, self = "a" },
	output = { ["%s/etcd.env"] = "env" }, exec = { "sh" }, timeout = 0, interval = 0.01,
	etcd = { data_dir = "%s/data", version = "3.5.0", connect_timeout = 1, probe_timeout = 1, client_port = 1, peer_port = 2 },
}
]]

-- In memory, because a run flushes what it writes.
---@return string dir
function boundary.machine()
	local dir = scratch.new { in_memory = true }.dir
	assert(fs.mkdir(dir .. "/data/member/wal", { mode = "0700" }))
	local meta = frame(4, "") .. frame(1, int(1, 1) .. int(2, 0x869b3badfbf1d6b7)) .. frame(5, "")
	local log_text = framed.sealed(meta .. founder(1, "b", "http://127.9.1.2:2") .. founder(2, "a", "http://127.9.1.1:2")
		.. frame(2, int(1, 0) .. int(2, 2) .. int(3, 3) .. bytes(4, "w")), 0)
	assert(fs.write(dir .. "/data/member/wal/0000000000000000-0000000000000000.wal", log_text))
	assert(fs.write(dir .. "/policy.lua", POLICY:format(dir, dir)))
	return dir
end

local function quietly(f, ...)
	local kept, stdout = {}, io.stdout
	for _, level in ipairs { "debug", "info", "warn", "error" } do
		kept[level] = log[level]
		log[level] = function(text) assert(type(text) == "string") end
	end
	local ran, exec = nil, proc.exec
	io.stdout = { write = function(self) return self end, flush = function(self) return self end } -- luacheck: ignore
	proc.exec = function(argv)
		ran = argv
		error("etcd runs", 0)
	end
	local fine, status = pcall(f, ...)
	proc.exec, io.stdout = exec, stdout -- luacheck: ignore
	for level, was in pairs(kept) do log[level] = was end
	return ran, fine, status
end

local VERBS = { "run", "run", "run", "plan", "status", "diagnose", "finish", "leave" }

-- A policy some of whose functions give anything.
local function broken(policy)
	local p, spoils = {}, {}
	for k, v in pairs(policy) do p[k] = v end
	p.etcd = setmetatable({}, { __index = policy.etcd })
	local function spoil(name, chance, set)
		if random(chance) > 1 then return end
		spoils[#spoils + 1] = name
		set()
	end
	spoil("discover", 2, function() p.discover = a_function(INVENTORY) end)
	spoil("decide", 6, function() p.decide = a_function { action = "start", reason = "x", row = 1, warn = true } end)
	spoil("exec", 3, function() p.exec = a_function { "sh", "-c", "x" } end)
	spoil("output", 3, function() p.output = { { path = policy.output[1].path, template = a_function() } } end)
	spoil("on", 4, function() p.on = a_function() end)
	spoil("register", 4, function()
		p.register = { a_function { what = "x", values = { "a" }, wanted = { "b" }, changed = true } }
	end)
	spoil("marker", 4, function()
		p.marker = { read = a_function { cluster_id = "7", token = "t", list = { { name = "a", peer_urls = { "http://a:1" } } },
			founder = "a", time = 1, confirmed = false }, write = a_function() }
	end)
	spoil("name", 4, function() p.etcd.name = a_function() end)
	spoil("token", 4, function() p.etcd.token = a_function() end)
	spoil("address", 4, function() p.etcd.address = a_function() end)
	return p, table.concat(spoils, " ")
end

-- So many runs from this seed -> how many started etcd
---@param runs integer
---@param seed integer
---@return integer started
function boundary.run(runs, seed)
	local dir <const> = boundary.machine()
	local _ <close> = setmetatable({}, { __close = function() assert(proc.run { "rm", "-rf", dir }) end })
	local policy, started = assert(load_policy.load(dir .. "/policy.lua")), 0
	for i = 0, runs do
		math.randomseed(seed, i)
		local p, spoils = broken(policy)
		local verb = i == 0 and "run" or one_of(VERBS)
		if i == 0 then p, spoils = policy, "nothing" end
		if random(3) == 1 then os.remove(dir .. "/etcd.env") end
		local ran, fine, status = quietly(require("cli.commands." .. verb), p, { timeout = 0 })
		local what = ("seed %d, run %d: %s with %s spoilt: "):format(seed, i, verb, spoils)
		if verb == "run" then
			if not ran then error(what .. "etcd was not started: " .. tostring(status), 0) end
			started = started + 1
		elseif not fine or math.type(status) ~= "integer" then
			error(what .. tostring(status), 0)
		end
	end
	return started
end

return boundary
