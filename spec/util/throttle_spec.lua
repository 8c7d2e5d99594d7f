-- How many requests discovery sends to an API that throttles, on a simulated clock.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local http_mock = require "testing.http_mock"
local rest = require "sdk.rest"
local task = require "core.task"
local tasks = require "util.task"

local discovery = fresh("reconcile.observe.discovery", {
	["sdk.inventory"] = { read = function(list) return list end },
	["facts.identity"] = { derive = function() return true end },
})

local REFUSED = { status = 429 }

describe("throttled discovery", function()
	local now, sleep = task.now, task.sleep
	local clock, run, mock

	local function get(path)
		return rest.request { what = "spec", url = "https://api.example/" .. path }
	end

	-- Each list is the responses to one of the provider's concurrent requests. The last one is repeated.
	local function serve(...)
		local responses, paths = {}, {}
		for i, list in ipairs { ... } do responses["GET https://api.example/" .. i], paths[i] = list, i end
		http_mock.stop()
		mock = http_mock.start(responses)
		function run.policy.discover()
			local ok, message, code = tasks.map(paths, get)
			return ok and build.inventory("a", "ab", nil, { lag = 15 }), message, code
		end
	end

	local function pass(head_start)
		local list, message = discovery.ask(run, head_start):join()
		discovery.stop(run)
		return list, message
	end

	-- Returns the result of the last pass.
	local function passes(seconds, interval)
		local stop, list = clock + seconds, nil
		while clock < stop do
			run.deadline = clock + 60
			list = pass()
			clock = clock + interval
		end
		return list
	end

	before_each(function()
		clock = 0
		task.now = function() return clock end
		task.sleep = function(seconds)
			local due = clock + seconds
			for _ = 0, 20 * seconds do sleep(0) end -- so that requests and shorter sleeps end first
			clock = math.max(clock, due)
		end
		run = { memory = {}, state = { recall = function() end }, deadline = 60, policy = { interval = 2, keep = { interval = 10 } } }
	end)
	after_each(function()
		task.now, task.sleep = now, sleep
		http_mock.stop()
	end)

	for _, interval in ipairs { 0.5, 4, 10, 120 } do
		for name, other in pairs { all = REFUSED, some = "{}" } do
			it(("sends fewer requests if %s are refused, with passes every %g s"):format(name, interval), function()
				run.launch, run.policy.keep.interval = {}, interval
				local window = math.max(30, 3 * interval)
				serve({ "{}" }, { "{}" })
				assert(passes(window, interval))
				local healthy = #mock.calls
				for _ = 1, 5 do
					serve({ REFUSED }, { other })
					assert.is_nil(passes(window, interval))
					assert.is_true(#mock.calls < healthy)
				end
				serve { "{}" }
				assert(passes(2 * window, interval))
			end)
		end
	end

	it("sends fewer requests from a node that waits to join", function()
		run.acts = true
		serve { "{}" }
		passes(60, 2)
		local healthy = #mock.calls
		serve { REFUSED }
		passes(60, 2)
		assert.is_true(#mock.calls < healthy)
	end)

	it("fails without waiting or an old list during the backoff", function()
		run.launch = {}
		serve { "{}", REFUSED, "{}" }
		passes(30, 10)
		local began = clock
		assert.same({ nil, "spec GET /1: status 429" }, { pass() })
		assert.same({ began, 2, true }, { clock, #mock.calls, discovery.skipped(run) })
		assert(passes(20, 10))
		assert.is_false(discovery.skipped(run))
	end)

	it("completes if the API takes only one request at a time, and then reuses the list until a change needs a new one", function()
		run.launch = {}
		serve({ REFUSED, "{}" }, { REFUSED, "{}" }, { "{}" })
		assert(pass())
		local reused = assert(passes(15, 5))
		assert.equal(5, #mock.calls)
		serve { REFUSED, "{}" }
		run.confirms = true
		assert.not_equal(reused, assert(pass()))
	end)

	it("does not reuse that list once a member has joined, or if this node is to leave", function()
		run.launch = {}
		for _, change in ipairs {
			function() discovery.look_for(run, build.members "c") end,
			function(list) list.instances[1].state = "leaving" end,
		} do
			serve({ REFUSED, "{}" }, { "{}" })
			local list = assert(passes(5, 5))
			list.lag = 0
			change(list)
			assert.not_equal(list, assert(passes(5, 5)))
		end
	end)

	it("lets a command ride out every short burst", function()
		for _ = 1, 3 do
			serve { REFUSED, REFUSED, REFUSED, REFUSED, REFUSED, "{}" }
			assert(passes(5, 5))
		end
	end)

	it("tries once more at a command's deadline", function()
		run.deadline = 9
		serve { REFUSED }
		pass()
		serve { "{}" }
		clock = 9
		assert(pass())
	end)

	it("gives up after three requests if intact data can start without the list", function()
		run.acts = true
		serve { REFUSED }
		assert.is_nil((pass(0)))
		assert.same({ 3, 4 }, { #mock.calls, clock })
	end)

	for code, expected in pairs { throttled = 1, timeout = 3 } do
		it(("calls a function that returns %s in %d of 3 passes"):format(code, expected), function()
			local calls = 0
			run.launch, run.policy.discover = {}, function()
				calls = calls + 1
				return nil, "no", code
			end
			passes(30, 10)
			assert.equal(expected, calls)
		end)
	end

	it("backs off if a provider ignores the refusal in a task of its own", function()
		serve { REFUSED }
		run.launch, run.policy.discover = {}, function()
			tasks.spawn(get, 1):join()
			return build.inventory("a", "ab")
		end
		passes(30, 10)
		assert.equal(1, #mock.calls)
	end)

	it("looks up no member that is missing only because the list is", function()
		local lookups = {}
		run.launch, run.policy.discover = {}, function(ask)
			table.insert(lookups, #ask.missing)
			if #lookups == 1 then return nil, "no", "throttled" end
			return build.inventory("a", "ab")
		end
		for _ = 1, 5 do discovery.look_for(run, build.members(passes(10, 10) and "c" or "abc")) end
		assert.same({ 0, 0, 1 }, lookups)
	end)

	it("leaves the retries of other tasks alone", function()
		run.launch, run.policy.discover = {}, function() task.event():wait() end
		discovery.ask(run)
		sleep(0)
		local _, attempts = backoff.retry(60, function(count) return count < 9 and 0, nil, count, "throttled" end)
		discovery.stop(run)
		assert.equal(9, attempts)
	end)
end)
