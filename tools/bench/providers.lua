-- The sequential steps of a cold look of each provider over a cloud's API, as the fault proxy's log has it, 50 ms added
-- to each exchange, and of one over DNS.  etcd-bootstrap lua tools/bench/providers.lua prints the name, the steps and the
-- number of exchanges; VERBOSE=1 lists them.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local clouds = require "spec.providers.clouds"
local dns = require "core.dns"
local fake = require "spec.cloud.aws.fake"
local http = require "core.http"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "core.task"
local world = require "spec.integration.world"

local DELAY = 0.05
local LISTEN, CONTROL = "127.77.9.1:5000", "http://127.77.9.1:4999"

local function control(path, said)
	local response = assert(http.request { url = CONTROL .. path, method = said and "POST" or "GET",
		body = said and json.encode(said) })
	return json.decode(response.body)
end

local function pair(text)
	local address, port = text:match "^(.*):(%d+)$"
	return json.list { address, math.tointeger(port) }
end

-- One more than the highest step of those that had been answered when an exchange began.
local function steps(log)
	local highest = 0
	for i, exchange in ipairs(log) do
		exchange.step = 1
		for n = 1, i - 1 do
			if log[n].ended <= exchange.began then exchange.step = math.max(exchange.step, log[n].step + 1) end
		end
		highest = math.max(highest, exchange.step)
	end
	return highest
end

local function tell(name, log)
	print(("%s %d %d"):format(name, steps(log), #log))
	for _, e in ipairs(os.getenv "VERBOSE" and log or {}) do
		io.stderr:write(("%2d %s %s\n"):format(e.step, e.method, e.path))
	end
end

local function measure_dns(here)
	if bind.missing() then return end
	local server = bind.start(here.dir, {
		["example.com"] = '_etcd-server._tcp SRV 0 0 2380 a\na A 10.99.0.1\na TXT "name=a"\n',
	})
	local log, query = {}, dns.query
	function dns.query(o)
		local one = { began = task.now(), method = "type " .. o.type, path = o.name }
		log[#log + 1] = one
		local answer, why, code = query(o)
		one.ended = task.now()
		return answer, why, code
	end
	local list, why = require "providers.srv" { domain = "example.com", txt = true, self = "a", server = server.address }()
	dns.query = query
	server:stop()
	assert(list, why)
	tell("srv", log)
end

local function measure(name, cloud, server, here)
	local machines = { { id = "1", name = "etcd-1", address = "10.99.0.1" } }
	local rules = cloud.others and cloud.others(machines) or {}
	rules[#rules + 1] = { path = cloud.list, answers = { { body = cloud.page(machines) } } }
	server:say(table.unpack(rules))
	local variables = cloud.environment and cloud.environment(LISTEN) or {}
	if cloud.token then variables[cloud.token] = "t" end
	local restore = fake.environment(variables)
	local ask = cloud.make { endpoint = "http://" .. LISTEN, self = cloud.by_name and "etcd-1" or "1",
		token_file = cloud.file and here:write("token", "t") or nil }
	control("/clear", { log = true })
	assert(ask { deadline = task.now() + 20 })
	restore()
	tell(name, control "/log")
end

local here = scratch.new()
local server = fake.start(here.dir)
local proxy = assert(proc.spawn { "python3", "spec/integration/proxy.py", pair(LISTEN)[1], "4999", stdout = here:path "out",
	stderr = here:path "err" })
local ok, problem = pcall(function()
	world.wait(function() return (http.request { url = CONTROL .. "/log" }) end, 20, "the proxy's answer")
	control("/route", { name = "api", listen = pair(LISTEN), upstream = pair(server.url:match "//(.*)") })
	control("/fault", { delay = DELAY })
	local names = {}
	for name in pairs(clouds) do names[#names + 1] = name end
	table.sort(names)
	for _, name in ipairs(names) do measure(name, clouds[name], server, here) end
	measure_dns(here)
end)
proxy:kill "KILL"
proxy:wait()
server:stop()
here:remove()
if not ok then error(problem, 0) end
