-- Every mistake that the scenario can make. Those of the policy's keys are derived from config.schema. Pure.
--
--	misspelt KEY       the key has its last letter twice
--	removed KEY        the key or list entry is left out
--	unset KEY          its value comes from a variable that is not set
--	wrong KEY VALUE    it has a plausible value, which is Lua source; `wrong KEY&KEY VALUE&VALUE` sets several
--	file NAME DAMAGE   a file of the node is missing, empty, truncated, or that of another CA ("foreign")
--	etcd VERSION       the etcd package is replaced with another minor version
--
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local policy = require "tools.chaos.scenarios.mistakes.policy"
local schema = require "config.schema"
local sequence = require "tools.chaos.scenarios.mistakes.sequence"
local tables = require "util.tables"

local catalog = {}

---@class Mistake
---@field kind "misspelt"|"removed"|"unset"|"wrong"|"file"|"etcd"
---@field target string
---@field value string?

local FUNCTIONS = { "function() end", "function() error [[typo]] end" }

-- A key gets the values of the first row whose probe its validator accepts, as far as it accepts them too.
local BY_TYPE = {
	{ probe = "any text", "[[other]]", "NODE .. [[/other]]", "false", FUNCTIONS[1] },
	{ probe = "90s", "[[5ms]]", "[[3s]]", "[[30d]]", "false" },
	{ probe = 2379, "1", "4001" },
	{ probe = 2, "1", "5" },
	{ probe = true, "true", "false" },
	{ probe = { "program" }, "{}", "{ [[false]] }", "{ [[no-such-program]] }", FUNCTIONS[1] },
	{ probe = next, table.unpack(FUNCTIONS) },
}

-- Plausible values that a key's type does not suggest.
local BY_KEY = {
	["discover"] = { "static { ADDRESS.a, ADDRESS.b, ADDRESS.c }", "static { file = NODE .. [[/other]] }" },
	["discover.2"] = { "{ name = [[b]], address = ADDRESS.unused }", "{ name = [[other]], address = ADDRESS.b }" },
	["decide"] = { "standby {}" },
	["exec.2"] = { "[[--loger=zap]]", "[[--snapshot-count=10k]]" },
	["output"] = { "{ [ [[/proc/etcd.env]] ] = [[env]] }" },
	["marker"] = { "file { path = SHARED .. [[/other.json]] }" },
	["backup.to"] = { "directory { path = SHARED .. [[/other]] }", "directory { path = NODE .. [[/data/backups]] }" },
	["etcd.client_port&etcd.peer_port"] = { "4001&7001", "2479&2480", "2380&2379" },
	["etcd.data_dir"] = { "NODE .. [[/data/member]]" },
	["etcd.listen"] = { "[[127.0.0.1]]", "ADDRESS.unused" },
	["etcd.extra.ETCD_QUOTA_BACKEND_BYTES"] = { "8", "8192", "[[8GB]]" },
	["etcd.extra.ETCD_ELECTION_TIMEOUT"] = { "1" },
	["etcd.extra.ETCD_WAL_DIR"] = { "NODE .. [[/other]]" },
	["etcd.tls.issue.names"] = { "{ [[other.test]] }" },
	["keep.restart"] = { "{ [[1h]], [[1h]] }" },
}

local FILES = {
	plain = {}, files = { "ca.crt", "node.crt", "node.key" }, issued = { "ca.crt", "ca.key", "data.state/node.crt" },
}

local function accepts(validator, source)
	local chunk = assert(load("return " .. source, source, "t", { NODE = "/node" }))
	return validator(chunk()) == nil
end

-- The choices and examples that a validator's own message quotes, and the values of its type.
local function plausible_values(validator)
	local candidates, values = {}, {}
	for _, row in ipairs(BY_TYPE) do
		if validator(row.probe) == nil then
			table.move(row, 1, #row, 1, candidates)
			break
		end
	end
	local message = validator "90s" and validator(io.stdout) or "" -- a duration's examples add nothing
	for quoted in message:gmatch '"([^"]+)"' do table.insert(candidates, "[[" .. quoted .. "]]") end
	for _, source in ipairs(candidates) do values[#values + 1] = accepts(validator, source) and source or nil end
	return values
end

local function add_key(add, tree, path, field)
	local validator = type(field) == "table" and field[1] or field
	local default = type(field) == "table" and field.default or false
	local current = policy.get(tree, path) or type(default) == "string" and "[[" .. default .. "]]" or tostring(default)
	add("misspelt", path)
	if policy.get(tree, path) then
		add("removed", path)
		add("unset", path)
	end
	for _, value in ipairs(validator == check.table and { "{}" } or plausible_values(validator)) do
		if value ~= current then add("wrong", path, value) end
	end
	for i in ipairs(type(current) == "table" and current or {}) do
		add("removed", path .. "." .. i)
		add("unset", path .. "." .. i)
	end
end

local function add_files(add, setup)
	for _, damage in ipairs { "missing", "empty", "truncated" } do
		add("file", "policy.lua", damage)
		add("file", "bin/etcd", damage)
		if setup.auth then add("file", "password", damage) end
	end
	for _, name in ipairs(FILES[setup.tls]) do
		for _, damage in ipairs { "missing", "truncated", "foreign" } do add("file", name, damage) end
	end
	for _, version in ipairs(sequence.VERSIONS) do
		if version ~= setup.version then add("etcd", version) end
	end
end

---Returns the mistakes of a setup, in a fixed order.
---@param setup MistakesSetup
---@return Mistake[]
function catalog.list(setup)
	local list, tree = {}, policy.correct(setup)
	local function add(kind, target, value) table.insert(list, { kind = kind, target = target, value = value }) end
	for _, above in ipairs(tables.sorted(schema.tables)) do
		local fields = schema.tables[above]
		-- A key of etcd.tls.issue says nothing new if the table that it needs is absent.
		for _, key in ipairs((above == "upgrade" or policy.get(tree, above)) and tables.sorted(fields) or {}) do
			add_key(add, tree, above == "" and key or above .. "." .. key, fields[key])
		end
	end
	for _, path in ipairs(tables.sorted(BY_KEY)) do
		for _, value in ipairs(policy.get(tree, path:match "^([^&]*)%." or "") and BY_KEY[path] or {}) do
			add("wrong", path, value)
		end
	end
	add_files(add, setup)
	return list
end

---Returns the policy with a mistake in it.
---@param setup MistakesSetup
---@param mistake Mistake
---@return table tree
function catalog.policy(setup, mistake)
	local tree, path = policy.correct(setup), mistake.target
	if mistake.kind == "misspelt" then
		policy.set(tree, path .. path:sub(-1), policy.get(tree, path) or "true")
		policy.set(tree, path, nil)
	elseif mistake.kind == "removed" then
		policy.set(tree, path, nil)
	elseif mistake.kind == "wrong" then
		local next_value = mistake.value:gmatch "[^&]+"
		for key in path:gmatch "[^&]+" do policy.set(tree, key, next_value()) end
	elseif mistake.kind == "unset" then
		policy.set(tree, path, "os.getenv [[NOT_SET]]")
	end
	return tree
end

return catalog
