-- What each verb does with its turns, and how it ends.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local log = require "core.log"
local steps = require "reconcile.apply.history"
local task = require "core.task"

describe("commands", function()
	local did, says, said, clock, out

	local function note(what, ...)
		did[#did + 1] = what
		local answer = says[what]
		if answer then return table.unpack(answer, 1, answer.n or #answer) end
		return ...
	end

	local policies, stdout = {}, io.stdout
	local function closing(name)
		local function close() note("close " .. name) end
		return setmetatable({}, { __close = close, __index = { close = close } })
	end

	local look = {
		left = function(run) return run.deadline - clock end,
		stop = function() note "stop looking" end,
		look = function() return says.look() end,
	}
	function look.after_election(run)
		local f = says.look()
		while f.electing and look.left(run) > 0 do clock, f = clock + 0.5, says.look() end
		return f
	end
	local turns = {
		settle = function()
			local answer = table.remove(says.turns, 1)
			return table.unpack(answer, 1, 3)
		end,
		take = function() return table.unpack(says.turns[1], 1, 3) end,
		judge = function() return table.unpack(says.turns[1], 1, 3) end,
		tell = function(_, turn) note("tell " .. turn.plan.action) end,
		pause = function()
			note "pause"
			clock = clock + 30
		end,
	}
	local fakes = {
		["core.task"] = setmetatable({ now = function() return clock end, sleep = function(s) clock = clock + s end }, { __index = task }),
		["reconcile.observe.observe"] = look, ["reconcile.reconcile"] = turns,
		["config.load"] = policies, ["core.http"] = { hold = function() end },
		["reconcile.apply.history"] = { event = function(_, kind) note("event " .. kind) end, obstacle = steps.obstacle },
		["report.tls_files"] = { inspect = function() return { findings = {}, paths = {}, denied = {} } end },
		["etcd.storage.state"] = { open = function(_, o)
			local state = closing "state"
			function state.remember() end
			function state.recall() end
			state.readonly = o and o.readonly
			return note(state.readonly and "watch" or "lock", state)
		end },
		["etcd.storage.datadir"] = {
			of = function() return {} end, read = function() return { state = says.disk or "empty" } end,
			doubt = function() end,
		},
		["etcd.storage.claims"] = { move_claim = function() return note("move claim", true) end },
		["standing.drill"] = { share = function() end },
		["standing.origin"] = { find = function() end },
		["etcd.certificates"] = { tell = function() return says.broken == true end },
		["launch.config"] = { make = function(_, action) return note("make " .. action, { env = {}, pairs = {}, role = "member" }) end },
		["reconcile.handover"] = {
			write = function() return note("write", { role = "member" }) end, become = function() return note("become", true) end,
			preview = function() return note "preview" end, resume = function() note "resume" end,
		},
		["launch.program"] = { unfit = function() return says.unfit end },
		["reconcile.registration"] = {
			cluster = function(_, _, o)
				says.registering = o
				return {}
			end,
			remind = function() end, finish = function() note "register" end, now = function() end,
			once = function() return {}, says.unregistered end,
		},
		["standing.name_takeover"] = fresh("standing.name_takeover", {
			["standing.marker"] = { confirm = function(_, id) return note("confirm " .. id, true) end },
			["standing.fork_state"] = { read = function() return { kept = {}, inherited = {}, yielded = {} } end },
			["standing.origin"] = { find = function() end },
			["standing.standing"] = { current = function() return { read_only = says.drill } end },
		}),
		["reconcile.replacement"] = { decide = function() return { action = says.unready and "wait" or "start", reason = says.unready } end },
		["reconcile.policy_trial"] = { error = function() return says.raises, says.untried end },
		["report.restart_check"] = { obstacle = function() return says.cannot_restart end },
		["operations.operation_lock"] = { in_progress = function() return says.under_way end, observe = function() end },
		["diagnose.supervisor"] = { read = function() end }, ["report.log"] = { causes = function() end },
		["report.host"] = { inspect = function(by) return { unreadable = by.unreadable } end, detect = require "report.host".detect },
		["report.permissions"] = { unreadable_credentials = function() return says.unreadable end },
		["diagnose.findings"] = { examine = function(_, turn)
			note("examine " .. turn.plan.action)
			return { recommendation = {}, verdict = {} }
		end },
		["cli.policy_note"] = function() end,
		["diagnose.report"] = { text = function() return "found\n" end },
	}
	for _, name in ipairs { "reconcile.runs", "reconcile.boot", "cli.survey", "operations.takeover" } do fakes[name] = fresh(name, fakes) end
	local runs = fakes["reconcile.runs"]
	local observing = runs.observing
	function runs.observing(...) -- every kind of run is made from this one
		says.run = setmetatable(observing(...), { __close = function() note "close run" end })
		says.run.deadline = 120
		local obstacles = says.memory or {}
		says.run.once = function(key, text) return key == "marker confirmation" and text ~= nil end
		if obstacles.held then steps.hold_up(says.run, obstacles.held.action, obstacles.held.text) end
		if obstacles.refused then steps.refused(says.run, obstacles.refused) end
		return says.run
	end
	local boot = {}
	for name in ("run finish leave plan status diagnose"):gmatch "%l+" do boot[name] = fresh("cli.commands." .. name, fakes) end

	local levels, kept = { "info", "warn", "error" }, {}

	before_each(function()
		did, says, said, clock, out = {}, { turns = {} }, {}, 100, {}
		rawset(io, "stdout", { write = function(_, ...) for _, text in ipairs { ... } do out[#out + 1] = text end end })
		for _, level in ipairs(levels) do
			kept[level], log[level] = log[level], function(text) said[#said + 1] = level .. ": " .. text end
		end
	end)
	after_each(function()
		rawset(io, "stdout", stdout)
		for _, level in ipairs(levels) do log[level] = kept[level] end
	end)

	local POLICY <const> = { timeout = 20, state_dir = "/s", default_output = true, etcd = { tls = {} } }
	local FINAL <const> = { new = true, start = true, standby = true, fail = true }

	-- A turn of that plan; with a rule, refused by it.
	local function turn(action, more, rule)
		local f = build.facts("a", "abc")
		f.cluster = { id = "255" }
		return { {
			facts = f, plan = build.with({ action = action, reason = "the reason" }, more), action = action,
			permit = not rule and {} or nil, refusal = rule and { rule = rule, message = "no" } or nil,
			final = not rule and FINAL[action] == true,
		} }
	end
	local function verb(name, options)
		did = {}
		return boot[name](POLICY, options or {})
	end
	local function done(what)
		return ("," .. table.concat(did, ",") .. ","):find("," .. what .. ",", 1, true) ~= nil
	end

	describe("run", function()
		it("writes, tells and starts where a final plan is permitted, the roll call no longer answered", function()
			says.turns = { turn "start" }
			assert.equal(0, verb "run")
			assert.same({ "lock", "resume", "move claim", "stop looking", "write", "event output", "become", "close run", "close state" }, did)
			assert.is_true(says.run.acts)
		end)

		it("answers until the other founders have heard it, where it starts no etcd itself", function()
			local function founds(policy, options)
				local alone, unheard = turn "new", turn "new"
				unheard[1].facts.roll_call = { heard = { b = { last = build.answer "b" }, c = { last = build.answer("c", { counts = { "a" } }) } } }
				unheard[1].facts.founding, alone[1].facts.founding = { list = build.founders "abc" }, { list = build.founders "abc" }
				alone[1].facts.roll_call = { heard = {} }
				for name in ("bc"):gmatch "." do unheard[1].facts.probes[name] = build.probe(name, "waiting") end
				says.turns, did = { unheard, unheard, alone }, {}
				assert.equal(0, boot.run(build.with({ timeout = 20, state_dir = "/s", default_output = true, etcd = { tls = {} } }, policy), options))
				return 3 - #says.turns
			end
			assert.equal(3, founds({}, {}))
			assert.equal(3, founds({ exec = { "etcd" } }, { no_exec = true }))
			assert.equal(1, founds({ exec = { "etcd" } }, {}))
		end)

		it("goes on where something is missing that may turn up, and gives up at the deadline", function()
			says.turns, says.write = { turn "start", turn "start" }, { nil, "no name", "missing" }
			assert.equal(3, verb "run")
			assert.is_true(done "tell wait" and done "pause")
			assert.truthy(said[#said]:find("gave up after 20 s: no name", 1, true))
			says.turns, says.write = { turn "start" }, { nil, "read-only", "io" }
			clock = 100
			assert.equal(1, verb "run")
			assert.equal("error: read-only", said[#said])
		end)

		it("ends as the contract says", function()
			local cases = {
				{ turn "fail", 4 }, { turn("fail", { exit = 5 }), 5 }, { turn "wait", 3 }, { turn("wait", { exit = 4 }), 4 },
				{ turn "add", 3 }, { turn("add", nil, "paused"), 4 }, { turn("start", nil, "version"), 4 },
				{ { nil, "policy.lua:3: no", "usage" }, 2 }, { { nil, "no such user" }, 1 },
			}
			for _, case in ipairs(cases) do
				says.turns = { case[1] }
				assert.equal(case[2], verb "run")
				assert.is_false(done "write")
			end
		end)

		it("tells in its last words what was in the way", function()
			local function last(t, memory, options)
				says.turns, says.memory = { t }, memory
				local status = verb("run", options)
				return status, said[#said]
			end
			assert.same({ 3, "error: gave up after 20 s: the reason" }, { last(turn "wait") })
			assert.same({ 3, "error: gave up after 3 s: the reason" }, { last(turn "wait", nil, { timeout = 2.98632 }) })
			assert.same({ 3, "error: gave up after 20 s: the reason; no role" }, { last(turn "wait", { refused = "no role" }) })
			assert.same({ 4, "error: gave up after 20 s: the reason; refused: no [paused]" }, { last(turn("claim", nil, "paused")) })
			assert.same({ 1, "error: gave up after 20 s: claim failed: full" },
				{ last(turn "claim", { held = { action = "claim", text = "claim failed: full" }, refused = "x" }) })
			assert.same({ 3, "error: gave up after 20 s: the reason" },
				{ last(turn "wait", { held = { action = "claim", text = "claim failed: full" } }) })
			assert.same({ 4, "error: gave up after 20 s: the reason; refused: no [paused]" },
				{ last(turn("claim", nil, "paused"), { held = { action = "claim", text = "claim failed: full" } }) })
		end)

		it("starts intact data without a memory, and an empty machine not", function()
			says.lock = { nil, "read-only", "io" }
			assert.equal(1, verb "run")
			assert.same({ "lock" }, did)
			says.disk, says.turns = "member", { turn "start" }
			assert.equal(0, verb "run")
			assert.equal("read-only", says.run.unkept)
			says.lock, says.turns = { nil, "another run is at work", "conflict" }, { turn "start" }
			assert.equal(1, verb "run")
			assert.same({ "lock" }, did)
		end)

		it("stops an empty machine that could not start etcd, and no other", function()
			for _, what in ipairs { "broken", "unfit" } do
				says = { turns = { turn "start" }, [what] = what == "broken" or "no such program" }
				assert.equal(1, verb "run")
				says.disk = "member"
				assert.equal(0, verb "run")
			end
			says = { turns = { turn "start" }, unfit = "no such program" }
			assert.equal(0, verb("run", { no_exec = true }))
		end)
	end)

	it("finish confirms the marker and registers when this machine's etcd is a voter, and else ends as run", function()
		says.turns = { turn "start" }
		POLICY.marker = {}
		assert.equal(0, verb "finish")
		assert.same({ "watch", "confirm 255", "register", "close run" }, did)
		says.drill, says.turns = true, { turn "start" }
		assert.equal(0, verb "finish")
		assert.same({ "watch", "register", "close run" }, did)
		says.drill = nil
		says["confirm 255"], says.turns = { nil, "denied" }, { turn "start" }
		assert.equal(0, verb "finish")
		POLICY.marker = nil
		assert.truthy(said[#said]:find "denied%. .*second bootstrap %(policy key `marker`%) was not updated")
		says.turns = { turn "start" }
		says.turns[1][1].facts.cluster = nil
		POLICY.marker = {}
		assert.equal(0, verb "finish")
		POLICY.marker = nil
		assert.same({ "watch", "register", "close run" }, did)
		for action, status in pairs { fail = 4, wait = 3, promote = 3 } do
			says.turns = { turn(action) }
			assert.equal(status, verb "finish")
			assert.is_false(done "register")
		end
		assert.is_true(says.run.thorough)
		assert.is_nil(says.run.acts)
	end)

	it("finish with a gate also waits until the next machine may be replaced", function()
		for action, status in pairs { start = 0, wait = 3, fail = 4 } do
			says.turns = { turn "start", turn(action) }
			assert.equal(status, verb("finish", { gate = true }))
			assert.same({ "register", {} }, { did[2], says.turns })
		end
		assert.is_true(says.run.thorough)
		local propose = says.run.propose
		assert.equal("start", propose({}).action)
		for key, why in pairs { unready = "b is silent", under_way = "b is getting another etcd", unregistered = "dns: denied",
			raises = "Lua error in decide", untried = "cannot fork", cannot_restart = "a segment is missing" } do
			says = { [key] = why }
			local plan = propose {}
			assert.equal("wait", plan.action)
			assert.matches(why, plan.reason, 1, true)
		end
	end)

	it("leave takes the lock, and says what the next run would do", function()
		says.turns = { turn "standby" }
		assert.equal(0, verb "leave")
		assert.same({ "lock", "close run", "close state" }, did)
		assert.truthy(said[1]:find("left the cluster. Disable the service, or its next start will rejoin", 1, true))
		assert.is_true(says.run.thorough)
		says.turns = { turn "standby" }
		says.turns[1][1].facts.data_dir = { state = "member", path = "/data" }
		verb "leave"
		assert.truthy(said[2]:find("its data remains in /data. Disable", 1, true))
		says.turns = { turn "fail" }
		assert.equal(4, verb "leave")
		says.turns = { turn("leave", nil, "quorum-after") }
		assert.equal(4, verb "leave")
		says.lock = { nil, "another run is at work", "conflict" }
		assert.equal(1, verb "leave")
	end)

	it("plan ends as run would now, and shows the configuration of a permitted final plan alone", function()
		local cases = {
			{ turn "start", 0, "make start" }, { turn "new", 0, "make new" }, { turn "add", 0 }, { turn "wait", 3 },
			{ turn("new", nil, "roll-call"), 4 }, { turn "standby", 0 }, { turn "fail", 4 },
			{ { nil, "policy.lua:3: no", "usage" }, 2 },
		}
		for _, case in ipairs(cases) do
			says.turns = { case[1] }
			assert.equal(case[2], verb "plan")
			assert.equal(case[3] ~= nil, done "make start" or done "make new")
			assert.equal(case[2] == 0, done "preview")
		end
	end)

	it("plan prints the plan, as a text or as one object", function()
		says.turns = { turn "wait" }
		verb "plan"
		assert.equal("wait: the reason\n", table.concat(out))
		out = {}
		verb("plan", { json = true })
		assert.equal("wait", json.decode(table.concat(out)).action)
	end)

	it("plan asks everybody where the facts are wanted, also on a member, whose restart needs less", function()
		says.turns = { turn "start" }
		verb "plan"
		assert.falsy(says.run.thorough)
		verb("plan", { facts = true })
		assert.is_true(says.run.thorough)
	end)

	it("plan tells an output that run would fail at, of which intact data does not care", function()
		says.turns, says.preview = { turn "start" }, { "a template raised" }
		assert.equal(1, verb "plan")
		says.turns[1][1].facts.data_dir.state = "member"
		assert.equal(0, verb "plan")
		assert.truthy(said[#said]:find "a template raised .*run` would still start etcd.* intact%)$")
		says.broken = true
		assert.equal(1, verb "plan")
	end)

	local function facts(more)
		local f = build.with(build.facts("a", "abc"), more)
		f.probes = { b = build.probe("b", "refused") }
		return f
	end

	it("status ends with 0 for one cluster with quorum, 3 for none, 5 for two and 1 where nothing could be asked", function()
		local ONE <const> = { id = "1", quorum = true, members = {}, alarms = {}, witnesses = {} }
		local cases = {
			{ { cluster = ONE, clusters = { ONE } }, 0 }, { {}, 3 }, { { clusters = { ONE, ONE } }, 5 },
			{ { clusters = { ONE, build.with({ quorum = false }, { id = "2", members = {}, alarms = {} }) } }, 3 },
		}
		for _, case in ipairs(cases) do
			says.look = function() return facts(case[1]) end
			assert.equal(case[2], verb "status")
		end
		assert.is_true(says.run.thorough)
		assert.same({ dry = true, deadline = 105 }, says.registering)
		assert.truthy(out[#out]:find("^INSTANCE"))
		verb("status", { json = true })
		assert.equal("i-a", json.decode(out[#out]).self)
		says.look = function() return facts { inventory = false, inventory_why = "no route" } end
		assert.equal(3, verb "status")
		says.look = function() return build.facts("a", "abc") end
		assert.equal(3, verb "status")
		says.look = function() return build.with(build.facts("a", "abc"), { inventory = false, inventory_why = "no route" }) end
		assert.equal(1, verb "status")
		assert.equal("error: no route", said[#said])
		says.look = function() return build.with(build.facts("a", "abc"), { inventory = false }) end
		verb "status"
		assert.truthy(said[#said]:find("no etcd nodes were discovered", 1, true))
	end)

	it("status ends with 1 if this user cannot read the TLS files, and names them once", function()
		says.unreadable = "cannot read /tls/node.key: Permission denied"
		says.look = function()
			local f = facts()
			for name in ("ab"):gmatch "." do
				f.probes["i-" .. name] = build.probe(name, "unknown", { code = "tls", why = "cannot use /tls/node.key" })
			end
			return f
		end
		assert.equal(1, verb "status")
		assert.equal(1, select(2, (table.concat(out) .. table.concat(said)):gsub("/tls/node%.key", "")))
		says.unreadable = nil
		assert.equal(3, verb "status")
	end)

	it("diagnose looks on while a leader may be being elected, and survives a policy that is broken", function()
		local looks = 0
		says.look = function()
			looks = looks + 1
			return facts { electing = looks < 4 }
		end
		says.turns = { { nil, "policy.lua:3: no", "usage" } }
		assert.equal(3, verb "diagnose")
		assert.equal(4, looks)
		assert.is_true(done "examine fail")
		assert.same({ "found\n" }, out)
		looks = -math.huge
		assert.equal(3, verb("diagnose", { timeout = 3 }))
		assert.is_true(clock <= 121)
	end)

	it("tells of each rule that is overridden", function()
		says.turns = { turn "start" }
		verb("run", { overrides = { marker = true } })
		assert.truthy(said[1]:find("rule marker is overridden", 1, true))
		assert.same({ marker = true }, says.run.overrides)
		assert.equal(20, says.run.timeout)
		policies.decide = function(_, f) return f end
		assert.equal("f", says.run.propose "f")
	end)
end)
