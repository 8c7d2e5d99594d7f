-- When a look asks the provider, and when it does without.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local task = require "core.task"

local machines = fresh("reconcile.observe.discovery", {
	["sdk.inventory"] = { read = function(list) return list end },
	["facts.identity"] = { derive = function() return true end },
})

describe("machines", function()
	local asked, run, lag

	before_each(function()
		asked, lag = {}, 15
		run = { memory = {}, state = { recall = function() end }, deadline = task.now() + 60, policy = { discover = function(ask)
			local names = {}
			for i, member in ipairs(ask.missing) do names[i] = member.name end
			asked[#asked + 1] = table.concat(names, " ")
			return build.inventory("a", "ab", nil, { lag = lag })
		end } }
	end)
	after_each(function() machines.stop(run) end)

	local function look(patience)
		return assert(machines.await(run, machines.ask(run, patience), 10))
	end

	it("uses a list that may trail the truth again, until members are missing that were not asked for", function()
		look()
		look()
		assert.same({ "" }, asked)
		assert.is_false(machines.unasked(run))
		machines.look_for(run, build.members "c")
		assert.is_true(machines.unasked(run))
		look()
		assert.is_false(machines.unasked(run))
		look()
		assert.same({ "", "c" }, asked)
		machines.look_for(run, { build.member("d", { peer_urls = build.member("b").peer_urls }) })
		assert.is_true(machines.unasked(run), "another machine is at its address")
	end)

	it("asks about the member of a listed instance only if that is surplus", function()
		look()
		machines.look_for(run, build.members "b")
		assert.is_false(machines.unasked(run))
		for _, instance in ipairs(machines.last(run).instances) do instance.surplus = true end
		assert.is_true(machines.unasked(run))
	end)

	it("asks a provider whose list is the truth each time, and at no other", function()
		lag = 0
		look()
		machines.look_for(run, build.members "c")
		assert.is_false(machines.unasked(run))
		look()
		assert.same({ "", "c" }, asked)
	end)

	it("asks nobody before its answer is waited for, where the members may do", function()
		local asking = machines.ask(run, 60)
		task.sleep(0)
		assert.same({}, asked)
		assert(machines.await(run, asking, 10))
		assert.same({ "" }, asked)
	end)
end)

local real = require "reconcile.observe.discovery"
local POLICY <const> = { etcd = {
	address = "private_v4", scheme = "http", peer_scheme = "http", client_port = 2379, peer_port = 2380, token = "t",
} }

describe("a provider's machines", function()
	local asked, run, answer, now, clock

	before_each(function()
		asked, answer, now, clock = {}, nil, task.now, 100
		task.now = function() return clock end
		local policy = build.with({ discover = function(ask)
			table.insert(asked, ask)
			return answer()
		end }, POLICY)
		run = { memory = {}, policy = policy, deadline = 130, state = { recall = function() end } }
	end)
	after_each(function()
		real.stop(run)
		task.now = now
	end)

	local function list(more)
		return build.with({ self = "i-a", instances = { { id = "i-a", addresses = { private_v4 = "127.0.7.1" }, state = "live" } },
			desired = 1, complete = true, gone = "dead", lag = 0 }, more)
	end
	local function ask()
		return real.await(run, real.ask(run), 5)
	end

	it("are told this node's last address only while an interface has it", function()
		for address, told in pairs { ["127.0.0.1"] = true, ["192.0.2.77"] = false } do
			local got
			run.policy.discover = function(request) got = request end
			run.state.recall = function() return { address = address } end
			machines.await(run, machines.ask(run), 5)
			assert.equal(told and address or nil, got.address)
		end
	end)

	it("are told where the run may change things", function()
		answer, run.acts = function() return list() end, true
		assert(ask())
		assert.is_true(asked[1].acts)
	end)

	it("are asked with whom to look for by id, and until when", function()
		answer = function() return list() end
		real.look_for(run, { build.member "c" })
		local got = assert(ask())
		assert.same({ { deadline = 130, missing = { build.member "c" } } }, asked)
		assert.equal(build.url "a", got.instances[1].peer_url)
		assert.same({ 100, 100 }, { got.read, got.same_since })
		assert.equal(got, real.last(run))
		clock = 129.5
		ask()
		assert.equal(131.5, asked[2].deadline) -- the look at the deadline waits a little as well
		assert.equal(2, real.patience(run))
	end)

	it("that trail the truth are not asked again within some seconds, and settle while they read the same", function()
		answer = function() return list { lag = 15 } end
		local first = ask()
		clock = 104
		assert.equal(first, ask())
		assert.equal(1, #asked)
		clock = 106
		local second = ask()
		assert.equal(2, #asked)
		assert.same({ 106, 100 }, { second.read, second.same_since })
	end)

	it("that do not answer in time are waited for in the next turn, and not asked anew", function()
		local held = task.event()
		answer = function()
			held:wait()
			return list()
		end
		local sleep = task.sleep
		task.sleep = function() return sleep(0) end
		local got, why = ask()
		task.sleep = sleep
		assert.is_nil(got)
		assert.matches("^the provider did not respond within 5 s;", why)
		held:set()
		assert.equal("i-a", ask().self)
		assert.equal(1, #asked)
		ask()
		assert.equal(2, #asked)
	end)

	it("are unknown where the answer is a failure, or makes no sense", function()
		answer = function() return nil, "no route to the cloud", "unreachable" end
		assert.same({ n = 2, nil, "no route to the cloud" }, table.pack(ask()))
		answer = function()
			return list { instances = { { id = "i-a", name = "x", addresses = { private_v4 = "127.0.7.1" }, state = "live" },
				{ id = "i-b", name = "x", addresses = { private_v4 = "127.0.7.2" }, state = "live" } } }
		end
		local got, why = ask()
		assert.is_nil(got)
		assert.truthy(why:find("have the same name", 1, true))
		assert.is_nil(real.last(run))
	end)

	it("are known to lack this machine since the first of the lists that say so in a row", function()
		local function absent(code)
			answer = function() return nil, "why", code end
			ask()
			for seconds = 7, 0, -7 do
				if real.absent_for(run, seconds) then return clock - seconds end
			end
		end
		assert.is_nil(absent "timeout")
		assert.equal(100, absent "conflict")
		clock = 107
		assert.equal(100, absent "conflict")
		assert.is_nil(absent "timeout")
		assert.equal(107, absent "conflict")
	end)

	it("are not waited for any more when a look is over", function()
		answer = function() task.event():wait() end
		local asking = real.ask(run)
		real.stop(run)
		assert.equal("cancelled", (select(3, asking:join())))
		assert.not_equal(asking, real.ask(run))
	end)
end)
