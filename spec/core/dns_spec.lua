-- core.dns: what a name server answers, and each way of getting no answer.  A real named for the questions; a
-- listener that misbehaves for messages over TCP.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local dns = require "core.dns"
local message = require "cloud.dns.message"
local scratch = require "spec.support.scratch"
local task = require "core.task"
local listener = dofile "spec/core/listener.lua"

describe("dns.query", function()
	local s, server
	local why = bind.missing()

	local function case(title, test)
		if why then return pending(title .. ": " .. why) end
		it(title, test)
	end

	lazy_setup(function()
		if why then return end
		local many = {}
		for i = 1, 100 do many[i] = ("many A 10.0.0.%d\n"):format(i) end
		s = scratch.new()
		server = bind.start(s.dir, { ["example.com"] = "one A 10.0.0.1\n" .. table.concat(many) })
	end)
	lazy_teardown(function()
		if not server then return end
		server:stop()
		server = nil
		s:remove()
	end)

	-- The answer read, or the failure as it came.
	local function ask(name, kind, o)
		o = o or {}
		local bytes, problem, code = dns.query { name = name, type = message.types[kind], server = o.server or server.address,
			timeout = o.timeout }
		if not bytes then return nil, problem, code end
		return assert(message.read(bytes))
	end

	case("answers, also that there is nothing", function()
		assert.equal("10.0.0.1", assert(ask("one.example.com", "A")).answers[1].value)
		assert.same({ 0, 0 }, { ask("one.example.com", "TXT").code, #ask("one.example.com", "TXT").answers })
		assert.equal(3, ask("none.example.com", "A").code)
	end)

	case("asks again over TCP for an answer that was cut", function()
		assert.equal(100, #ask("many.example.com", "A").answers)
	end)

	case("fails where the server refuses, is not there or is silent, and cancels cleanly", function()
		local function failure(...)
			local m, problem, code = ask(...)
			assert.is_nil(m)
			assert.equal("string", type(problem))
			return code
		end
		assert.equal("dns", failure("example.org", "A"))
		assert.equal("dns", failure("one.example.com", "A", { server = "127.0.0.1:1" }))
		server.child:kill "STOP"
		local _ <close> = setmetatable({}, { __close = function() server.child:kill "CONT" end })
		local m, problem, code
		for _ = 1, 50 do -- it stops a moment after the signal
			m, problem, code = ask("one.example.com", "A", { timeout = 0.2 })
			if not m then break end
		end
		assert.same({ nil, "timeout", "string" }, { m, code, type(problem) })
		assert.matches("timed out with no response from %d+%.%d+%.%d+%.%d+:%d+;", problem)
		local waiting = task.spawn(ask, "one.example.com", "A")
		task.sleep(0)
		waiting:cancel()
		collectgarbage()
		assert.same({ 0, 0, 0 }, { task.pending().tasks, task.pending().timers, task.pending().watches })
	end)

	case("has many questions in flight", function()
		local tasks = {}
		for i = 1, 100 do tasks[i] = task.spawn(ask, "one.example.com", i % 2 == 0 and "A" or "AAAA") end
		for i, one in ipairs(tasks) do assert.equal(i % 2 == 0 and 1 or 0, #one:join().answers) end
	end)
end)

describe("dns.exchange", function()
	local directory, close, no_leak
	local KINDS = { "echo", "silent", "close", "reset", "noise", "hole" }

	setup(function()
		directory = listener.directory()
		local ports = {}
		for i, kind in ipairs(KINDS) do ports[i] = { address = "127.44.9.1", port = 8000 + i, kind = kind } end
		close = listener.open(directory, ports)
	end)
	teardown(function()
		close()
		listener.forget(directory)
	end)
	before_each(function() no_leak = listener.watch_leaks() end)
	after_each(function() no_leak() end)

	for i, code in ipairs { false, "timeout", "io", "io", "io", "timeout" } do
		if code then
			it(("is %s where the server is a %s"):format(code, KINDS[i]), function()
				local answer, why, what = dns.exchange { address = "127.44.9.1", port = 8000 + i, message = "x y\r\n\r\n", timeout = 0.3 }
				assert.same({ nil, code }, { answer, what })
				assert.equal("string", type(why))
			end)
		end
	end

	it("is refused where nobody listens", function()
		assert.equal("refused", select(3, dns.exchange { address = "127.44.9.1", port = 1, message = "x" }))
	end)

	it("raises what is the caller's fault", function()
		assert.has_error(function() dns.exchange { address = "127.0.0.1" } end)
		assert.has_error(function() dns.exchange { address = "127.0.0.1", message = ("x"):rep(65536) } end)
		assert.has_error(function() dns.query { name = "x", type = 0 } end)
		assert.has_error(function() dns.query { name = "x", type = 1, server = "nonsense" } end)
		assert.has_error(function() dns.query { name = "x", type = 1, sever = "127.0.0.1" } end)
	end)
end)
