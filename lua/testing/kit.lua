-- kit.lua - what the tests of a policy call: `testing` in `etcd-bootstrap test` and `etcd-bootstrap lua`.  What is
-- loaded, concluded, judged and written here is so by the files that a run uses.
-- SPDX-License-Identifier: MIT
local approval = require "reconcile.approval"
local build = require "testing.facts"
local check = require "script.check"
local config = require "launch.config"
local date = require "util.date"
local fs = require "core.fs"
local gate = require "core.gate"
local handover = require "reconcile.handover"
local inventory = require "sdk.inventory"
local maintenance = require "config.maintenance"
local policies = require "config.load"
local register = require "reconcile.registration"
local replay = require "recording.replay"
local scenario = require "testing.scenario"
local script = require "testing.http_mock"
local simulated = require "testing.cluster"
local simulation = require "testing.simulation"
local tables = require "util.tables"
local task = require "core.task"
local turns = require "reconcile.reconcile"
local guarded = require "script.guarded"

local testing = {}

local PATIENCE = 10 -- seconds that a provider or a registrar gets

local loaded = setmetatable({}, { __mode = "k" }) -- the policy behind each that was handed out
local sources = setmetatable({}, { __mode = "k" }) -- the call of testing.load behind each policy

-- The policy's functions, called and read as in a run.
local function callable(p)
	local mine = {}
	function mine.decide(f)
		local plan, why = policies.decide(p, f)
		if not plan then error(why, 2) end
		return plan
	end
	mine.approve = p.approve and function(plan, f) return approval.call(p.approve, plan, f) end
	function mine.discover(ask)
		ask = ask or { missing = {}, deadline = task.now() + PATIENCE }
		return guarded.read("discover", p.discover, inventory.read, guarded.call("discover", p.discover, ask))
	end
	for name, default in pairs {
		rollout = { changes = { "command line" }, pending_for = 0, others = {}, grace = 0 },
		defrag = {}, restart_hung = { unresponsive_for = 0 }, certificate = { problem = "this node has no certificate" },
		repair = { cause = "damaged", reason = "the local data is damaged" },
	} do
		mine[name] = function(f, state)
			local plan, why = maintenance.decide(p, name, f, state or default)
			if why then error(why, 2) end
			return plan
		end
	end
	function mine.output(as) return testing.render(mine, as) end
	function mine.register(f) return register.all(p, f, { deadline = task.now() + PATIENCE }) end
	loaded[mine] = p
	return setmetatable(mine, { __index = p })
end

-- A path that is not absolute is looked for beside the file that gives it, and then where the test was begun.
local function beside(path)
	local caller = debug.getinfo(3, "S").source:match "^@(.*)/[^/]*$"
	local near = caller and path:sub(1, 1) ~= "/" and ("%s/%s"):format(caller, path)
	return near and fs.stat(near) and near or path
end

--- A policy file, whose functions can be called: decide(facts) -> plan; discover(ask) -> inventory, or nil, message
--- and code; output(as) -> texts by path, as testing.render; register(facts) -> what each registrar found and did.
---@param path string  from the test's own directory
---@param o {set: table?, args: string[]?, path: string[]?}?  as --set, what follows --, and --path
---@return table
function testing.load(path, o)
	o = check.read("testing.load", o or {}, {
		set = { check.table, default = {} }, args = { check.texts, default = {} }, path = { check.texts, default = {} },
	})
	local args = table.move(o.args, 1, #o.args, 1, {})
	for key, value in pairs(o.set) do args[key] = tostring(value) end
	local p, why = policies.load(beside(path), { args = args, path = o.path })
	if not p then error(why, why:find "^%S+%.lua:" and 0 or 2) end -- external text: Lua's FILE:LINE
	sources[p] = scenario.load_call(path, o)
	return callable(p)
end

--- Whole facts of a world that a few words describe.
testing.facts = build.facts

-- Accepts the result of testing.load, or the keys of a policy file, for which `discover` is optional.
local function any_policy(value)
	if type(value) ~= "table" then return "the result of testing.load, or a table of policy keys" end
	if loaded[value] then return nil, loaded[value] end
	local keys = tables.copy(value)
	keys.discover = keys.discover or next
	local policy, message = policies.of("policy", keys)
	if not policy then return "a valid policy", nil, "one with an error: " .. message end
	return nil, policy
end

local function rule_list(value)
	local overridable = {}
	for _, rule in ipairs(gate.rules()) do overridable[rule.name] = rule.override end
	for _, name in ipairs(not check.texts(value) and value or {}) do
		if not overridable[name] then return "safety rules that can be overridden", nil, check.shown(name) end
	end
	return check.texts(value)
end

local function node_list(value)
	if type(value) ~= "table" or #value == 0 then return 'a list of node names, such as { "a", "b", "c" }' end
end

---Returns a simulated cluster whose nodes have just been launched; see docs/reference/simulation.md.
---@param options table
---@return testing.Cluster
function testing.cluster(options)
	local o = check.read("testing.cluster", options, {
		policy = any_policy, nodes = { node_list, default = { "a", "b", "c" } }, size = check.size,
		now = { check.whole(0, 1 << 36, "a Unix time (see testing.at)"), default = simulated.START },
		lag = { check.seconds_or_none, default = 0 }, supervised = { check.boolean, default = true },
		overrides = { rule_list, default = {} }, zones = check.texts, approve = check.boolean,
		virtual_os_time = check.boolean,
	})
	o.policy = o.policy or select(2, any_policy {})
	local cluster, message = simulated.new(o)
	if not cluster then error("testing.cluster: " .. message, 2) end
	return cluster
end

---Plays random scenarios as `etcd-bootstrap simulate` does, and returns the report that its `--json` prints.
---@param policy table  as for testing.cluster
---@param options table?  runs, seed, nodes, zones, within and overrides
---@return SimulationReport
function testing.simulate(policy, options)
	local p = check.read("testing.simulate", { policy = policy }, { policy = { any_policy, needed = true } }).policy
	local o = check.read("testing.simulate", options or {}, {
		runs = check.whole(1, 1000000), seed = check.whole(0, math.maxinteger), nodes = check.whole(1, 15),
		within = check.seconds_or_none, overrides = rule_list, zones = check.texts,
	})
	o.source = sources[p] or "POLICY"
	local report, message = simulation.run(p, o)
	if not report then error("testing.simulate: " .. message, 2) end
	return report
end

--- The Unix time of "2026-12-01T10:00Z".
---@param text string
---@return integer
function testing.at(text)
	local at = type(text) == "string" and date.parse((text:gsub("(T%d%d:%d%d)([^:])", "%1:00%2")))
	if at then return at end
	error(("testing.at: expected a time such as \"2026-12-01T10:00Z\", got %s"):format(check.shown(text)), 2)
end

--- What the gate says to a plan on these facts: true, or nil, why not, and the rule that refuses.
---@param facts Facts
---@param plan Plan
---@return true|nil, string? message, string? rule
function testing.judge(facts, plan)
	local clock = facts.clock
	local turn = assert(turns.judge({
		propose = function() return plan end, clock = function() return clock end, overrides = {},
	}, guarded.copy(facts)))
	if turn.permit then return true end
	return nil, turn.refusal.message, turn.refusal.rule
end

--- The plans of a recording's looks, in their order; with a policy, what that plans on the same facts.  Where the gate
--- refuses a plan, its `rule` and `message` say so.
---@param dir string  that --record has filled, from the test's own directory
---@param policy table?  of testing.load
---@return Plan[]
function testing.replay(dir, policy)
	local recording, why = replay.read(beside(dir))
	if not recording then error("testing.replay: " .. why, 2) end
	local plans = {}
	for i, turn in ipairs(policy and replay.judge(recording, policy.decide, policy.approve) or recording.turns) do
		local refusal = turn.refusal or turn
		plans[i] = turn.plan or {}
		plans[i].rule, plans[i].message = refusal.rule, refusal.message
	end
	return plans
end

--- Answers for http.request in the place of the network, until the next call or the end of the test.
testing.http = script.start

local getenv = os.getenv

--- Variables of the environment as policies and providers see them, until the next call or the end of the test.
---@param variables table<string, string|false>  false: not set
function testing.env(variables)
	os.getenv = function(name) -- luacheck: ignore
		if variables[name] == nil then return getenv(name) end
		return variables[name] or nil
	end
end

--- The end of a test: what testing.http and testing.env have put in place is gone.
function testing.forget()
	script.stop()
	os.getenv = getenv -- luacheck: ignore
end

--- The policy's outputs on a machine that is made up, which founds, joins, is restarted or stands by -> texts by path
---@param policy table  of testing.load
---@param as "founder"|"joiner"|"restarted"|"standby"|nil  founder unless given
---@return table<string, string>
function testing.render(policy, as)
	if type(policy) ~= "table" then
		error("testing.render: expected the result of testing.load, got " .. check.shown(policy), 2)
	end
	as = as or "founder"
	local wanted, _, got = check.one_of(table.unpack(config.roles))(as)
	if wanted then
		error(("testing.render: role: expected %s, got %s"):format(wanted, got or check.shown(as)), 2)
	end
	local list, why = handover.render(loaded[policy] or policy, as)
	if not list then error(why, 2) end
	local texts = {}
	for _, one in ipairs(list) do texts[one.path] = one.text end
	return texts
end

return testing
