-- Whatever a policy's functions return, intact data starts and every verb ends with a status.
-- SPDX-License-Identifier: MIT
local boundary = require "spec.support.boundary"
local fs = require "core.fs"
local load_policy = require "config.load"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("the boundary to a policy's functions", function()
	it("starts intact data 1500 times, whatever they return", function()
		assert.is_true(boundary.run(1500, 11) > 400)
	end)

	local dir

	before_each(function() dir = boundary.machine() end)
	after_each(function() assert(proc.run { "rm", "-rf", dir }) end)

	-- Runs the policy of this text on the machine -> the words that were executed, what was logged, the status
	local function run(text, verb)
		local words
		local p = assert(load_policy.load(text))
		local exec = proc.exec
		proc.exec = function(argv)
			words = argv
			return nil, "noted"
		end
		local lines, status = scratch.logged(require("cli.commands." .. (verb or "run")), p, { timeout = 0 })
		proc.exec = exec
		return words, table.concat(lines, "\n"), status
	end

	local function policy(keys, more)
		assert(fs.write(dir .. "/p.lua", ([[
			local LIST = { self = "a", instances = { { id = "a", address = "127.9.1.2" }, { id = "b", address = "127.9.1.1" } } }
			return { %s, timeout = 0, interval = 0.01, etcd = { data_dir = "%s/data", version = "3.5.0", client_port = 1,
			peer_port = 2, connect_timeout = 1, %s } }]]):format(keys, dir, more or "")))
		return dir .. "/p.lua"
	end

	local GOOD = "discover = static { { id = 'a', address = '127.9.1.2' }, self = 'a' }, exec = { 'true', '-x' }, "
	local function output(template) return ("output = { ['%s/etcd.env'] = %s }"):format(dir, template) end

	local providers = {
		{ "return { instances = {} }", "discover %(.*p.lua:%d+%): .*no listed instance has one of this node's" },
		{ "return nil, 5", "discover %(.*p.lua:%d+%) returned nil and 5; the second value must be an error message" },
		{ "return", "discover %(.*p.lua:%d+%) returned nothing" },
		{ "local l = inventory(LIST) table.remove(l.instances, 1) return l", "p.lua:%d+%): this node, \"a\", is not in the instance list" },
		{ "LIST.desired = '3' return LIST", "p.lua:%d+%): .* field `desired`: expected a whole number of instances, got the string \"3\"" },
		{ "LIST.complete = 1 return LIST", "p.lua:%d+%): .* field `complete`: expected true or false, got 1" },
		{ "LIST.lag = 0/0 return LIST", "p.lua:%d+%): .* field `lag`: expected a duration, .*" },
		{ "LIST.instances[1].tags = { x = {} } return LIST", "p.lua:%d+%): instance a: tags: .* got \"x\" = a table" },
		{ "LIST.instances[1].zone = '\\xff' return LIST", "p.lua:%d+%): instance a: zone: expected a single%-line string .* got \"\\255\"" },
		{ "LIST.me = LIST return LIST", "p.lua:%d+%) returned a table that contains itself or is nested too deeply" },
		{ "return setmetatable({}, { __index = error, __pairs = error, __len = error })", "expected a result such as inventory {.*, got a table without `instances`" },
		{ "error(setmetatable({}, { __tostring = error }))", "Lua error in .*p.lua:%d+%): a table was raised" },
		{ "local t = task.spawn(error, setmetatable({}, { __tostring = error })) return t:join()", "a table was raised" },
	}
	for _, case in ipairs(providers) do
		it("starts intact data, and every other verb ends, where discover does " .. case[1], function()
			local path = policy(([[discover = function() %s end, exec = { "true" }, output = { ["-"] = function() return "" end }]])
				:format(case[1]))
			local words, said = run(path)
			assert.same({ "true" }, words)
			assert.truthy(said:find(case[2]), said)
			local stdout = io.stdout
			io.stdout = { write = function() end, flush = function() end } -- luacheck: ignore
			local all = {}
			for _, verb in ipairs { "plan", "status", "diagnose", "finish", "leave" } do
				local _, _, status = run(path, verb)
				all[#all + 1] = math.type(status)
			end
			io.stdout = stdout -- luacheck: ignore
			assert.same({ "integer", "integer", "integer", "integer", "integer" }, all)
		end)
	end

	it("starts intact data with the words of the last start where exec fails, and says so", function()
		assert.same({ "true", "-x" }, (run(policy(GOOD .. output "'env'"))))
		for _, body in ipairs { "error 'oh'", "return { 'true', 1 }", "return {}", "return { '/no/such/program' }", "return 'true'" } do
			local words, said = run(policy(GOOD:gsub("{ 'true', '%-x' }", "function() " .. body .. " end") .. output "'env'"))
			assert.same({ "true", "-x" }, words)
			assert.truthy(said:find("error: .*Starting etcd anyway with its previous command line"), said)
		end
	end)

	it("starts intact data with the last good output where a template fails, and says so", function()
		run(policy(GOOD .. output "'env'"))
		local text = assert(fs.read(dir .. "/etcd.env"))
		for _, gone in ipairs { false, true } do
			if gone then os.remove(dir .. "/etcd.env") end
			local words, said = run(policy(GOOD .. output "function(c) return c.no.such end"))
			assert.same({ "true", "-x" }, words)
			assert.equal(text, fs.read(dir .. "/etcd.env"))
			assert.truthy(said:find("error: output .*p.lua:%d+.*starting etcd anyway, .*: "), said)
		end
	end)

	it("starts intact data by its remembered name, address and token where those functions fail", function()
		run(policy(GOOD .. output "'env'"))
		local text = assert(fs.read(dir .. "/etcd.env"))
		for _, key in ipairs { "name", "address", "token" } do
			for _, body in ipairs { "error {}", "return 7", "return nil, {}", "return '\\xff\\n'" } do
				local words, said = run(policy(GOOD .. output "'env'", ("%s = function() %s end"):format(key, body)))
				assert.same({ "true", "-x" }, words)
				assert.truthy(said:find("etcd%." .. key .. " %(.*p.lua:%d+%)"), key .. body .. said)
				assert.equal(text, fs.read(dir .. "/etcd.env"))
			end
		end
	end)

	it("goes on when a hook returns what is no message", function()
		assert.same({ "true", "-x" }, (run(policy(GOOD .. "on = function() return nil, {} end, " .. output "'env'"))))
	end)
end)
