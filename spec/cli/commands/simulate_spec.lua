-- `etcd-bootstrap simulate`: its report, and the specs that it prints for faulty policies.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = assert(proc.run { "readlink", "-f", os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap" }).stdout:gsub("\n", "")

describe("etcd-bootstrap simulate", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function call(...)
		return assert(proc.run { "sh", "-c", 'cd "$0" && exec "$@"', here.dir, BINARY, timeout = 300, ... })
	end

	-- Writes a policy that follows steady after `edit`, which sees the facts `f` and steady's `plan`.
	local function write_policy(edit, keys)
		here:write("policy.lua", ([[
			local wait = { action = "wait", reason = "edited" }
			return { discover = aws.asg(), %s decide = function(f)
				local plan = steady.decide(f)
				%s
				return plan
			end }]]):format(keys or "", edit or ""))
	end

	local function report(...)
		local r = call("simulate", "policy.lua", "--json", ...)
		return assert(json.decode(r.stdout), r.stderr), r.status
	end

	for nodes, runs in pairs { ["3"] = 60, ["5"] = 20 } do
		it(("passes steady with %s nodes"):format(nodes), function()
			write_policy()
			local result, status = report("--runs", tostring(runs), "--nodes", nodes)
			assert.same({ 0, runs, runs }, { status, result.runs, result.healed + result.lost }, result.failure and result.failure.spec)
			assert.is_true(result.healed > runs * 0.75)
			assert.is_true(result.median_seconds > 0 and result.longest_seconds > 600, "an unlisted node is evicted after 600 s")
			assert.not_matches("eviction.evict", table.concat(result.never_fired, " "), 1, true)
			assert.same({}, result.state)
		end)
	end

	it("lists a rule that could have fired, but none that the model or the policy rules out", function()
		here:write("policy.lua", "return { discover = aws.asg(), decide = steady { evict = false } }")
		local unused = table.concat(report("--runs", "1", "--within", "10m").never_fired, " ")
		assert.matches("eviction.evict", unused, 1, true)
		for _, name in ipairs { "data.damaged", "restore.resume", "bootstrap.marker", "resize.retire" } do
			assert.not_matches(name, unused, 1, true)
		end
		write_policy(nil, "keep = { resize = true },")
		assert.matches("resize.retire", table.concat(report("--runs", "1").never_fired, " "), 1, true)
	end)

	it("takes the size of a static list, unless `size` or --nodes is given", function()
		local list = 'discover = static { "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5" }'
		here:write("policy.lua", ("return { %s }"):format(list))
		assert.same({ 5, 3 }, { report("--runs", "1").nodes, report("--runs", "1", "--nodes", "3").nodes })
		here:write("policy.lua", ("return { %s, size = 3 }"):format(list))
		assert.equal(3, report("--runs", "1").nodes)
	end)

	it("passes the manual's zone example, and prints the zones with which it is stuck", function()
		local file <close> = assert(io.open "docs/reference/decision-rules.md")
		here:write("policy.lua", assert(file:read "a":match '```lua\n(%-%- Only nodes in zone "a".-)```'))
		assert.equal(0, select(2, report("--runs", "5")))
		local result, status = report("--zones", "a,b", "--within", "10m")
		assert.equal(1, status)
		assert.matches('zones = { "a", "b" }', result.failure.spec, 1, true)
		here:write("stuck_spec.lua", result.failure.spec)
		assert.matches(table.concat(result.failure.timeline, "\n"), call("test").stdout, 1, true)
	end)

	for name, text in pairs {
		calls = "local calls = 0\nlocal function note() calls = calls + 1 end",
		seen = "local seen = { since = {} }\nlocal function note(f) seen.since[f.me.id] = seen.since[f.me.id] or f.now end",
		down = "local down\nlocal function note(f) down = not f.cluster or nil end",
	} do
		it(("reports that decide keeps state in `%s`"):format(name), function()
			here:write("policy.lua", text .. [[

				return { discover = aws.asg(), decide = function(f) note(f) return steady.decide(f) end }]])
			assert.same({ name .. " (policy.lua:2)" }, report("--runs", "1").state)
			assert.matches("\nWarning: decide keeps state in " .. name, call("simulate", "policy.lua", "--runs", "1").stdout)
		end)
	end

	it("reports the state of an edited rule", function()
		write_policy()
		assert.equal(0, call("export", "policies.rules.join").status)
		local file <close> = assert(io.open(here:path "policies/rules/join.lua"))
		here:write("policies/rules/join.lua",
			(file:read "a":gsub("function join.leaving%(f%)", "local last\n%0 last = f.now")))
		assert.matches("^last %(.*join.lua:%d+%)$", report("--runs", "1").state[1])
	end)

	it("prints the same report for the same seed, and no progress without a terminal", function()
		write_policy()
		local first = call("simulate", "policy.lua", "--runs", "5", "--seed", "7")
		assert.matches("^5 runs with 3 nodes, seed 7: %d healed.*\nTime to heal: median .*\nRules that never fired: .*"
			.. "\nRefusals by the safety gate: .*\n$", first.stdout)
		assert.equal("", first.stderr)
		assert.equal(first.stdout, call("simulate", "policy.lua", "--runs", "5", "--seed", "7").stdout)
		assert.not_equal(first.stdout:match "\n.*", call("simulate", "policy.lua", "--runs", "5").stdout:match "\n.*")
	end)

	it("shows progress on a terminal", function()
		write_policy()
		local r = assert(proc.run { "script", "-qec", ("%s simulate %s/policy.lua --runs 2"):format(BINARY, here.dir),
			"/dev/null", timeout = 60 })
		assert.matches("^\r\27%[Krun 1 of 2.*\r\27%[K2 runs", r.stdout)
	end)

	it("ends on a signal in the middle of a scenario", function()
		write_policy 'plan = f.now > 0 and wait'
		local r = assert(proc.run { "timeout", "--preserve-status", "--kill-after=60", "1", BINARY, "simulate",
			here.dir .. "/policy.lua", "--within", "1000d", timeout = 90 })
		assert.equal(143, r.status, r.stderr)
	end)

	local faulty = {
		{ "never adds", 'if plan.action == "add" then return wait end', { "wipe a" } },
		{ "never evicts", 'if plan.action == "remove" and not plan.own then return wait end', { "terminate a", "launch d" } },
		{ "waits on intact data", 'if f.data_dir.state == "member" and not f.keeps then return wait end', { "stop a", "start a" } },
		{ "waits for quorum before it starts intact data", 'if f.data_dir.state == "member" and not f.cluster then return wait end' },
	}
	for _, case in ipairs(faulty) do
		it("finds a policy that " .. case[1] .. ", and prints a spec that fails until it is fixed", function()
			write_policy(case[2])
			local result, status = report("--within", "2h")
			assert.same({ 1, "stuck" }, { status, result.failure.kind })
			assert.same(case[3] or result.failure.events, result.failure.events)
			assert.is_true(#result.failure.events <= 6, result.failure.spec)
			here:write("stuck_spec.lua", result.failure.spec)
			local r = call "test"
			assert.equal(1, r.status)
			assert.matches(table.concat(result.failure.timeline, "\n"), r.stdout, 1, true)
			write_policy()
			assert.equal(0, call("test").status)
		end)
	end

	for name, condition in pairs {
		["after noon"] = 'os.date("!%H", f.now) >= "12"', ["for one hour a week"] = 'os.date("!%a %H", f.now) == "Sun 03"',
		["at night by os.date"] = 'os.date("!*t").hour == 3', ["at noon by os.time"] = "os.time() % 86400 // 3600 == 12",
		["from 02:20 to 02:40"] = 'os.date("!%H%M", f.now):find "^02[23]"', ["for the provider"] = "not f.inventory",
		["on the morning of 1 May"] = 'os.date("!%m-%d %p", f.now) == "05-01 AM"',
	} do
		it("fails a policy that loses quorum by waiting " .. name, function()
			write_policy(("if %s then return wait end"):format(condition))
			local result, status = report("--runs", "1")
			assert.same({ 1, "outage" }, { status, result.failure.kind })
			assert.matches("no quorum, because the policy does not start the intact data of", result.failure.reason)
			here:write("outage_spec.lua", result.failure.spec)
			assert.matches(table.concat(result.failure.timeline, "\n"), call("test").stdout, 1, true)
			write_policy()
			assert.equal(0, call("test").status)
		end)
	end

	for name, condition in pairs {
		["for a few passes"] = "f.turn < 5", ["only while the others have quorum"] = 'f.cluster and f.now % 7200 < 600',
	} do
		it("passes a policy that holds back intact data " .. name, function()
			write_policy(('if f.data_dir.state == "member" and not f.keeps and %s then return wait end'):format(condition))
			assert.is_nil(report("--runs", "10").failure)
		end)
	end

	it("names the line of a wrong call of os.date", function()
		write_policy 'local _ = os.date("%H", {})'
		assert.matches("^Lua error in decide: policy.lua:%d+: bad argument #2 to 'os.date'", report("--runs", "1").errors[1])
	end)

	it("takes every approval as granted, and says so", function()
		write_policy(nil, 'approve = function() error "called" end,')
		local r = call("simulate", "policy.lua", "--runs", "10")
		assert.equal(0, r.status)
		assert.not_matches("eviction.evict", r.stdout)
		assert.matches("approve function was not called: every approval was taken as granted", r.stdout)
		assert.is_true(report("--runs", "1").assumes_approval)
	end)

	it("prints nothing but a spec for a broken invariant, with the policy's arguments and the overrides", function()
		write_policy([[for _, member in ipairs(args.hasty and f.keeps and f.cluster.members or {}) do
			local probe = f.probes[member.name]
			if probe and probe.verdict == "refused" then return { action = "remove", member = member.id, reason = "down" } end
		end]], "size = 5,")
		local r = call("simulate", "policy.lua", "--override", "not-proven-dead", "--set", 'hasty="\n', "--nodes", "3")
		assert.equal(1, r.status)
		here:write("broken_spec.lua", r.stdout)
		assert.matches("0 successes.*evicted the live member", call("test").stdout)
	end)

	it("stops at the first endless loop in the policy", function()
		write_policy "while f.keeps and not f.inventory do end"
		local result, status = report()
		assert.same({ 1, "violation" }, { status, result.failure.kind })
		assert.matches("policy.lua:%d+: .*time limit exceeded", result.failure.reason)
	end)

	it("counts the gate's refusals, and lists the policy's errors", function()
		write_policy [[if f.keeps then
			return { action = "remove", member = f.me.running.member_id, reason = "hasty " .. f.inventory.source }
		end]]
		local result = report("--runs", "10")
		assert.is_true(result.refusals["not-proven-dead"] >= 5)
		assert.matches("policy.lua:%d+: attempt to index", result.errors[1])
	end)

	it("rejects bad options and a policy that it cannot model", function()
		write_policy(nil, "etcd = { data_dir = false },")
		for message, words in pairs {
			["--runs: expected a whole number"] = { "--runs", "0" }, ["--seed: expected a whole number"] = { "--seed", "1e3" },
			["--nodes: expected a whole number"] = { "--nodes", "99" }, ["--within: expected seconds"] = { "--within", "x" },
			["--zones: expected zone names"] = { "--zones", "," },
			["etcd.data_dir = false cannot be simulated"] = {},
		} do
			local r = call("simulate", "policy.lua", table.unpack(words))
			assert.equal(2, r.status)
			assert.matches(message, r.stderr, 1, true)
		end
	end)
end)
