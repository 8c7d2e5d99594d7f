-- Registration: who is healthy, what a registrar is asked, and what is made of its answer, with
-- registrars that are plain functions.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local once = require "util.once"
local register = require "reconcile.registration"
local scratch = require "spec.support.scratch"
local runs = require "reconcile.runs"
local task = require "core.task"

local NO_STATE = { dir = "/nonexistent", readonly = true, recall = function() end }
local ETCD = { client_port = 2379, peer_port = 2380, scheme = "http", peer_scheme = "https" }

local function member(id, name, more)
	return build.with({
		id = id, name = name, learner = false, started = true, instance = name, peer_urls = { "https://127.0.0." .. id .. ":2380" },
		client_urls = { "http://127.0.0." .. id .. ":2379" },
	}, more)
end

-- A cluster of these members; `verdicts` by name, "quorum" where it is left out.
local function facts(members, verdicts)
	local f = { me = { token = "prod" }, probes = {}, inventory = { instances = {} },
		cluster = { id = "77", members = members, alarms = {} } }
	for i, m in ipairs(members) do
		f.probes[m.name] = { member_id = m.id, verdict = verdicts and verdicts[m.name] or "quorum" }
		f.inventory.instances[i] = {
			id = m.name, zone = "z" .. m.id, state = "live",
			addresses = { private_v4 = "10.0.0." .. m.id, hostname = m.name .. ".internal" },
		}
	end
	return f
end

local function names(want)
	local list = {}
	for i, one in ipairs(want.members) do list[i] = one.name end
	return table.concat(list, " ")
end

local function ask(registrars, o)
	o = o or {}
	local policy = { etcd = ETCD, register = registrars }
	return register.all(policy, o.facts or facts { member("1", "a") }, { dry = o.dry, deadline = task.now() + (o.seconds or 5) })
end

local function registration(more)
	local r = { what = "dns", values = { "1" }, wanted = { "1" }, changed = false }
	for key, value in pairs(more or {}) do r[key] = value end
	return function() return r end
end

describe("register.want", function()
	local policy = { etcd = ETCD }

	it("has the voters that said themselves that they work, by name", function()
		local f = facts({ member("2", "b"), member("1", "a"), member("3", "c"), member("4", "d"), member("5", "l", { learner = true }) },
			{ c = "no-quorum" })
		local want = assert(register.want(policy, f))
		assert.equal("a b d", names(want))
		assert.same({ 1, "c" }, { #want.silent, want.silent[1].name })
		assert.matches("^member c %(3%) is unhealthy", want.held)
		assert.same({
			id = "1", name = "a", instance = "a", address = "127.0.0.1", zone = "z1", state = "live",
			addresses = { private_v4 = "10.0.0.1", hostname = "a.internal" },
			client_urls = { "http://127.0.0.1:2379" }, peer_urls = { "https://127.0.0.1:2380" },
		}, want.members[1])
		assert.same({ "77", "prod", 2379, 2380, "http", "https", 5 }, { want.cluster_id, want.name, want.client_port,
			want.peer_port, want.client_scheme, want.peer_scheme, #want.instances })
	end)

	it("takes a machine's address where its URLs have a host name", function()
		local f = facts { member("1", "a", { client_urls = { "http://a.example.com:2379" }, peer_urls = { "https://a.example.com:2380" } }),
			member("2", "b", { client_urls = { "http://[fd00::2]:2379" } }) }
		local want = assert(register.want(policy, f))
		assert.same({ "10.0.0.1", "fd00::2" }, { want.members[1].address, want.members[2].address })
	end)

	it("has a member whose machine the provider does not list", function()
		local f = facts { member("1", "a") }
		f.cluster.members[1].instance, f.inventory = nil, nil
		local one = assert(register.want(policy, f)).members[1]
		assert.same({ "127.0.0.1", {}, "unknown" }, { one.address, one.addresses, one.state })
	end)

	it("is nothing without quorum, or where the majority of the voters is out of sight", function()
		local function nothing(f, text)
			local want, why, code = register.want(policy, f)
			assert.same({ nil, "quorum" }, { want, code })
			assert.matches(text, why)
		end
		local four = { member("1", "a"), member("2", "b"), member("3", "c"), member("4", "d") }
		nothing(facts(four, { c = "unknown", d = "no-quorum" }), "too few healthy voters %(2 of 4%)")
		nothing(facts { member("1", "a", { learner = true }) }, "too few healthy voters %(0 of 0%)")
		local f = facts(four)
		f.cluster = nil
		nothing(f, "no cluster with quorum")
	end)

	it("has this machine's own member before its etcd starts again, and no joiner", function()
		local f = facts({ member("1", "a"), member("2", "b"), member("3", "c") }, { c = "refused" })
		f.data_dir = { state = "member", cluster_id = "77", member_id = "3" }
		assert.equal("a b", names(register.want(policy, f)))
		assert.equal("a b c", names(register.want(policy, f, true)))
		f.cluster.members[3].started = false
		assert.equal("a b", names(register.want(policy, f, true)))
		f.cluster.members[3].started, f.data_dir.cluster_id = true, "78"
		assert.equal("a b", names(register.want(policy, f, true)))
	end)
end)

describe("register.all", function()
	it("hands out what the registrars found, in their order", function()
		local list = ask { registration(), registration { what = "lb", changed = true, wanted = { "2" } } }
		assert.same({
			{ what = "dns", ok = true, changed = false, values = { "1" }, wanted = { "1" }, why = "" },
			{ what = "lb", ok = true, changed = true, values = { "1" }, wanted = { "2" }, why = "" },
		}, list)
	end)

	it("tells each that nothing may be changed, or that it may, and until when", function()
		local seen = {}
		local function look_at(want)
			table.insert(seen, want)
			want.members[1].name = "spoilt"
			return registration()()
		end
		ask({ look_at, look_at }, { dry = true })
		ask { look_at }
		assert.same({ true, true, false }, { seen[1].dry, seen[2].dry, seen[3].dry })
		assert.not_equal(seen[1].members[1], seen[2].members[1])
		assert.is_true(seen[1].deadline > task.now())
	end)

	it("lets a registrar wait, and say itself at the deadline why it has none", function()
		local list = ask({ function()
			task.sleep(0.01)
			return registration()()
		end, function(want)
			task.sleep(want.deadline - task.now())
			return nil, "the name server is silent", "timeout"
		end }, { seconds = 0.1 })
		assert.same({ true, "the name server is silent" }, { list[1].ok, list[2].why })
	end)

	it("asks nobody without quorum", function()
		local f = facts { member("1", "a") }
		f.cluster = nil
		local asked = false
		local list = ask({ function() asked = true end }, { facts = f })
		assert.is_false(asked)
		assert.same({ false, "quorum" }, { list[1].ok, list[1].code })
	end)

	local wrong = {
		{ "returns nothing", function() end, "returned nothing", "usage" },
		{ "misspells a field", function() return { what = "x", values = {}, wanted = {}, chnged = true } end,
			"unknown key chnged; did you mean changed?", "usage" },
		{ "fails", function() return nil, "the zone is gone", "missing" end, "the zone is gone", "missing" },
		{ "raises", function() error "oh" end, "oh", "usage" },
		{ "returns something else", function() return true end, "must return a table { what, values, wanted, changed }, got true", "usage" },
		{ "returns half of it", function() return { what = "x", values = {} } end, "invalid table", "usage" },
		{ "does not say what it is", function() return { values = {}, wanted = {} } end, "what: expected a non-empty, single-line string, got nothing", "usage" },
		{ "hangs", function() task.sleep(600) end, " s in the register function at spec/reconcile/registration_spec.lua:", "timeout" },
	}
	for _, case in ipairs(wrong) do
		it("goes on when one " .. case[1], function()
			local list = ask({ case[2], registration() }, { seconds = case[4] == "timeout" and 0.05 or 5 })
			assert.same({ "register[1]", false, {}, {}, case[4] },
				{ list[1].what, list[1].ok, list[1].values, list[1].wanted, list[1].code })
			assert.truthy(list[1].why:find(case[3], 1, true), list[1].why)
			assert.same({ "dns", true }, { list[2].what, list[2].ok })
		end)
	end
end)

describe("register.finish", function()
	local look = require "reconcile.observe.observe"
	local sleep, now, me, pauses, slept

	before_each(function()
		sleep, now, me, pauses, slept = task.sleep, task.now, coroutine.running(), {}, 0
		task.now = function() return now() + slept end
		task.sleep = function(seconds)
			if coroutine.running() ~= me then return sleep(seconds) end
			pauses[#pauses + 1], slept = seconds, slept + seconds
		end
		look.look, look.left = function() return facts { member("1", "a") } end, function() return 60 end
	end)
	local real = { look = look.look, left = look.left }
	after_each(function()
		task.sleep, task.now, look.look, look.left = sleep, now, real.look, real.left
	end)

	local function finish(registrar)
		return register.finish({ state = NO_STATE, policy = { etcd = ETCD, register = { registrar } } }, facts { member("1", "a") })
	end

	it("tries again what may pass, with pauses that grow and are not the same twice", function()
		local tries = 0
		local ok, why = finish(function()
			tries = tries + 1
			return nil, "dns prod: slower", "throttled"
		end)
		assert.same({ nil, "cannot register etcd endpoints: dns prod: slower", true }, { ok, why, tries >= 4 and tries <= 9 })
		for i, pause in ipairs(pauses) do
			local most = math.min(8, 0.5 * 2 ^ (i - 1))
			assert.is_true(pause >= most / 2 and pause <= most, pause)
		end
	end)

	for _, code in ipairs { "timeout", "refused", "unreachable", "dns", "throttled", "http", "parse", "io" } do
		it("tries again after " .. code, function()
			local tries = 0
			assert.is_true((finish(function()
				tries = tries + 1
				if tries == 1 then return nil, "not now", code end
				return registration()()
			end)))
			assert.equal(2, tries)
		end)
	end

	it("does not repeat what is refused for good", function()
		local tries = 0
		finish(function()
			tries = tries + 1
			return nil, "the name is not in the zone", "usage"
		end)
		assert.same({ 1, {} }, { tries, pauses })
	end)

	it("tells of a registration that changes again right after it was written, and not of one that grows", function()
		local looks = 0
		local function always(grows)
			return function()
				looks = looks + 1
				return { what = "dns", values = {}, wanted = { grows and tostring(looks) or "1" }, changed = true }
			end
		end
		local ok, why = finish(always())
		assert.same({ nil, 3 }, { ok, looks })
		assert.matches("^dns changed again right after this node wrote it; ", why)
		assert.is_true((finish(always(true))))

		local run = { policy = { etcd = ETCD, register = { always() } }, state = NO_STATE, memory = {}, once = once.new() }
		local said = scratch.logged(function()
			for _ = 1, 4 do
				register.keep(run, facts { member("1", "a") })
				slept = slept + 40
			end
		end)
		assert.equal(1, select(2, table.concat(said, "\n"):gsub("dns changed again right after", "")))
	end)

	describe("with a launch hook", function()
		local groups, launch_hooks = require "cloud.aws.groups", require "cloud.aws.launch_hooks"
		local function completing(answer)
			local tries = 0
			local function registrar()
				tries = tries + 1
				return registration(answer(tries))()
			end
			launch_hooks.of[registrar] = "voter"
			return registrar, function() return tries end
		end

		local VOTER, OTHER = { name = "voter", transition = "LAUNCHING" }, { name = "other", transition = "LAUNCHING" }
		local real_hooks, listed = groups.hooks, nil
		local function in_groups(...)
			local f = facts { member("1", "a"), member("2", "b") }
			for i, group in ipairs { ... } do f.inventory.instances[i].tags = { ["aws:autoscaling:groupName"] = group } end
			return f
		end
		local function run_of(...) return { state = NO_STATE, policy = { etcd = ETCD, register = { ... } } } end
		before_each(function()
			listed = { etcd = { VOTER }, second = { OTHER }, plain = { { name = "voter", transition = "TERMINATING" } },
				both = { OTHER, VOTER } }
			function groups.hooks(query) return listed[query.group], "it failed", query.group end
			function look.look() return in_groups "etcd" end
		end)
		after_each(function() groups.hooks = real_hooks end)

		it("waits for an instance that is still Pending, and for no longer than 30 s", function()
			local registrar, tries = completing(function(try) return { values = try > 3 and { "1" } or {} } end)
			assert.same({ true, 4 }, { register.finish(run_of(registrar), in_groups "etcd"), tries() })
			registrar = completing(function() return { values = {} } end)
			local _, ok, why = scratch.logged(register.finish, run_of(registrar), in_groups "etcd")
			assert.same({ nil, "dns: an instance is still in the Auto Scaling state Pending" }, { ok, why })
		end)

		it("does not wait if the group has no such hook, or the role cannot list hooks", function()
			for group, expected in pairs { plain = 1, denied = 1, timeout = 2 } do
				local registrar, tries = completing(function(try) return { values = try > 1 and { "1" } or {} } end)
				assert.same({ true, expected }, { register.finish(run_of(registrar), in_groups(group)), tries() })
			end
		end)

		it("is checked again within seconds by a coordinator, even if its role cannot list hooks", function()
			local registrar, tries = completing(function() return { values = {} } end)
			local run, f = run_of(registrar), in_groups "denied"
			run.once = once.new()
			for _ = 1, 3 do
				register.keep(run, f)
				task.sleep(6)
			end
			assert.equal(2, tries())
		end)

		it("blames no other tool if AWS still lists the hook as open", function()
			assert.is_true(finish((completing(function() return { changed = true } end))))
		end)

		it("fails only if a group lists launch hooks, and the policy names none of them", function()
			local voter, other = completing(function() return {} end), completing(function() return {} end)
			launch_hooks.of[other] = "other"
			for _, case in ipairs {
				{ true, { "denied" } }, { true, { "plain" } }, { true, { "both" } }, { false, { "second" } },
				{ false, { "etcd", "second" } }, { true, { "etcd", "second" }, other },
			} do
				local run, f = run_of(voter, case[3]), in_groups(table.unpack(case[2]))
				assert.equal(case[1], register.cluster(run, f, { deadline = task.now() + 5 })[1].ok)
				assert.is_true(register.once(run, f))
			end
		end)

		it("checks the name while the registrar holds an instance, but not without a cluster of its own", function()
			local function holding() return nil, "the instance is held", "quorum" end
			launch_hooks.of[holding] = "voter"
			local function code(f) return register.cluster(run_of(holding), f, { deadline = task.now() + 5 })[1].code end
			local without = in_groups "second"
			without.cluster = nil
			assert.same({ "quorum", "missing", "quorum" }, { code(in_groups "etcd"), code(in_groups "second"), code(without) })
		end)
	end)

	it("says once what became of each", function()
		local answers = { { changed = true }, { changed = false } }
		assert.same({ "info: dns is registered: 1", "info: dns is up to date: 1" }, (scratch.logged(finish, function()
			return registration(table.remove(answers, 1))()
		end)))
		local lines = scratch.logged(finish, function() return nil, "slower", "throttled" end)
		assert.same({ 2, "warn: cannot register etcd endpoints: slower" }, { #lines, lines[1] })
	end)

	it("waits for a quorum that is not there yet", function()
		local without = facts { member("1", "a") }
		without.cluster = nil
		local run = { state = NO_STATE, policy = { etcd = ETCD, register = { registration() } } }
		assert.is_true((register.finish(run, without)))
		assert.equal(1, #pauses)
	end)

	it("has nothing to do without registrars", function()
		assert.is_true(register.finish({ policy = {} }))
	end)

	it("is one try for who asks for one, with the reason where it fails", function()
		local answer = registration()
		local run = { state = NO_STATE, policy = { etcd = ETCD, register = { function(want)
			assert.is_true(want.deadline > task.now())
			return answer()
		end } } }
		assert.is_true(register.once(run, facts { member("1", "a") }))
		answer = function() return nil, "slower", "throttled" end
		assert.same({ nil, "cannot register etcd endpoints: slower" }, { register.once(run, facts { member("1", "a") }) })
	end)

	it("is remembered where `run` would leave it out", function()
		for lines, policy in pairs { [0] = { register = {}, finish = true }, [1] = { register = {} } } do
			assert.equal(lines, #scratch.logged(register.remind, policy))
		end
		assert.same({ 0, 0 }, { #scratch.logged(register.remind, {}), #scratch.logged(register.remind, { register = {}, on = {} }) })
	end)

	it("registers at once, by a thorough look, where etcd is about to start", function()
		local begin, asked = runs.observing, nil
		look.look = function() -- of a cluster whose third member is this machine's, and does not run yet
			local f = facts({ member("1", "a"), member("2", "b"), member("3", "c") }, { c = "refused" })
			f.data_dir = { state = "member", cluster_id = "77", member_id = "3" }
			return f
		end
		runs.observing = function(policy, _, o)
			asked = o
			return setmetatable({ state = NO_STATE, policy = policy }, { __close = function() end })
		end
		local members
		local done = register.now { state = NO_STATE, policy = { etcd = ETCD, register = { function(want)
			members = names(want)
			return registration()()
		end } } }
		runs.observing = begin
		assert.same({ true, { timeout = 10 }, "a b c" }, { done, asked, members })
		assert.same({ nil, "the policy does not set `register`, so event.register() has nothing to do; add that policy key or remove the call" },
			{ register.now { policy = {} } })
	end)

	describe("of a keeper", function()
		local run, answer, asked

		before_each(function()
			asked, answer = 0, {}
			run = { state = NO_STATE, memory = {}, once = once.new(), policy = { etcd = ETCD, register = { function(want)
				assert.is_true(want.deadline > task.now())
				asked = asked + 1
				if answer.why then return nil, answer.why, "denied" end
				return registration(answer)()
			end } } }
		end)

		-- What is said in a round, and how many times the registrar has been asked.
		local function round(seconds, ...)
			slept = slept + seconds
			local before = asked
			local lines, results = scratch.logged(register.keep, run, facts { ... })
			assert.equal(asked > before, results ~= nil)
			return { asked, table.unpack(lines) }
		end

		it("is asked when those who are healthy are the same in two rounds, and every ten minutes", function()
			local a, b = member("1", "a"), member("2", "b")
			assert.same({ 0 }, round(0, a))
			assert.same({ 1 }, round(1, a))
			assert.same({ 1 }, round(590, a))
			assert.same({ 2 }, round(20, a))
			assert.same({ 2 }, round(1, a, b))
			assert.same({ 2 }, round(1, a)) -- b was there for one round only
			assert.same({ 2 }, round(1, a, b))
			assert.same({ 3 }, round(1, a, b))
			b.client_urls = { "http://127.0.0.9:2379" }
			assert.same({ 3 }, round(1, a, b))
			assert.same({ 4 }, round(1, a, b))
		end)

		it("is told of once: what changed, and what failed", function()
			local a = member("1", "a")
			round(0, a)
			answer = { changed = true }
			assert.same({ 1, "info: dns is registered: 1" }, round(1, a))
			answer = { why = "no" }
			assert.same({ 2, "warn: cannot register etcd endpoints: no" }, round(31, a))
			assert.same({ 3 }, round(31, a))
			answer = { changed = false }
			assert.same({ 4 }, round(31, a))
		end)
	end)

	it("ends with the last reason, not with that the time was over", function()
		local tries = 0
		local ok, why = finish(function(want)
			tries = tries + 1
			if tries == 1 then return nil, "dns prod: slower", "throttled" end
			slept = slept + want.deadline - task.now()
			return nil, "timed out after 20 s", "timeout"
		end)
		assert.same({ nil, 2 }, { ok, tries })
		assert.equal("cannot register etcd endpoints: timed out after 20 s; previous error: dns prod: slower", why)
	end)
end)
