-- What the host names in peer URLs stand for, as a look asks for it.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local identity = require "facts.identity"
local names = require "reconcile.observe.hostnames"
local net = require "core.net"
local task = require "core.task"

describe("names", function()
	local resolve, interfaces, sleep = net.resolve, net.interfaces, task.sleep
	local asked, waited, answers, run

	before_each(function()
		asked, waited, answers, run = 0, 0, {}, {}
		net.interfaces = function() return { "127.0.0.1", "192.0.2.5" } end
		net.resolve = function(host)
			asked = asked + 1
			local answer = answers[host]
			if type(answer) == "userdata" then
				answer:wait()
				answer = { "10.0.0.9" }
			end
			return answer or nil, "unknown", "dns"
		end
		task.sleep = function(seconds)
			if seconds > 0 then waited = waited + 1 end
			sleep(0)
			sleep(0)
		end
	end)

	after_each(function()
		net.resolve, net.interfaces, task.sleep = resolve, interfaces, sleep
		names.stop(run)
	end)

	it("are those of members, founders and machines, addresses left out", function()
		local set = names.of {
			probes = { a = { members = { { peer_urls = { "http://one.test:2380", "http://10.0.0.1:2380" } } } }, b = {} },
			data_dir = { founders = { { peer_urls = { "http://two.test:2380" } } },
				claim = { list = { { peer_urls = { "http://three.test:2380" } } } } },
			marker = { list = { { peer_urls = { "http://[fd00::1]:2380" } } } },
			me = { peer_urls = { "https://me.test:2380" } },
			inventory = { instances = { { addresses = { hostname = "four.test", private_v4 = "10.0.0.2" }, peer_url = "http://five.test:2380" },
				{ addresses = {} } } },
		}
		local list = {}
		for name in pairs(set) do list[#list + 1] = name end
		table.sort(list)
		assert.same({ "five.test", "four.test", "me.test", "one.test", "three.test", "two.test" }, list)
	end)

	it("that a provider gives to its machines are left out until a member or a founder is known", function()
		local inventory = { instances = { { addresses = { hostname = "one.test" }, peer_url = "http://10.0.0.1:2380" } } }
		local function of(probes, data, marker)
			return names.of { probes = probes, data_dir = data, marker = marker, me = { peer_urls = {} }, inventory = inventory }
		end
		local list = { { peer_urls = { "http://10.0.0.2:2380" } } }
		assert.same({}, of({ a = { verdict = "waiting" }, b = { verdict = "refused" } }, {}))
		assert.same({ ["one.test"] = true }, of({ a = {}, b = { members = list } }, {}))
		assert.same({ ["one.test"] = true }, of({}, { founders = list }))
		assert.same({ ["one.test"] = true }, of({}, { claim = { kind = "join" } }))
		assert.same({ ["one.test"] = true }, of({}, {}, { list = list }))
	end)

	it("that AWS makes of the address it gives are not asked for", function()
		local function asked_for(host, address)
			return next(names.of { probes = { a = { members = {} } }, data_dir = {}, me = { peer_urls = {} },
				inventory = { instances = { { addresses = { hostname = host, private_v4 = address } } } } })
		end
		assert.is_nil(asked_for("ip-10-0-0-7.ec2.internal", "10.0.0.7"))
		for host, address in pairs { ["ip-10-0-0-7.ec2.internal"] = "10.0.0.8", ["i-0a1b.ec2.internal"] = "10.0.0.7", ["ip-10-0-0-7"] = "10.0.0.7" } do
			assert.equal(host, asked_for(host, address))
		end
		assert.equal("ip-10-0-0-7.ec2.internal", asked_for("ip-10-0-0-7.ec2.internal"))
	end)

	it("that cannot be resolved are left out, and others asked for once in a while", function()
		answers.one = { "10.0.0.1", "fd00::1" }
		for _ = 1, 2 do
			assert.same({ one = { "10.0.0.1", "fd00::1" } }, names.resolve(run, { one = true, two = true }))
		end
		assert.equal(2, asked)
		assert.same({}, names.resolve(run, {}))
	end)

	it("whose answer does not come are waited for once, and known when it comes", function()
		answers.slow = task.event()
		assert.same({}, names.resolve(run, { slow = true }))
		assert.equal(1, waited)
		assert.same({}, names.resolve(run, { slow = true }))
		assert.same({ 1, 1 }, { waited, asked })
		answers.slow:set()
		sleep(0)
		assert.same({ slow = { "10.0.0.9" } }, names.resolve(run, { slow = true }))
		assert.equal(1, asked)
	end)

	it("whose late answer has become old are asked for again", function()
		answers.slow = task.event()
		names.resolve(run, { slow = true })
		answers.slow:set()
		sleep(0)
		local now = task.now
		local _ <close> = setmetatable({}, { __close = function() task.now = now end })
		task.now, answers.slow = function() return now() + 60 end, { "10.0.0.8" }
		assert.same({ slow = { "10.0.0.8" } }, names.resolve(run, { slow = true }))
	end)

	it("lead nowhere by an address of the loopback interface, or of one link", function()
		for _, address in ipairs { "127.0.1.1", "169.254.1.1", "::1", "fe80::1" } do assert.is_false(identity.is_reachable(address), address) end
		for _, address in ipairs { "10.0.0.1", "fd00::1", "2001:db8::1" } do assert.is_true(identity.is_reachable(address), address) end
	end)

	it("of this machine lead to where its etcd listens, unless they lead to it already", function()
		local lead, led = http.lead, {}
		local _ <close> = setmetatable({}, { __close = function() http.lead = lead end })
		http.lead = function(host, port, address) led[("%s:%d"):format(host, port)] = address end
		local function home(host, listen)
			led = {}
			names.lead_home({ policy = { etcd = { scheme = "http", peer_scheme = "https", client_port = 79, peer_port = 80,
				listen = listen } } }, { me = { address = host, own = "10.0.0.1", peer_urls = { "https://" .. host .. ":80" },
				client_urls = { "http://" .. host .. ":79" } } })
			return led
		end
		answers.debian, answers.known = { "127.0.1.1" }, { "127.0.1.1", "192.0.2.5" }
		assert.same({ ["debian:79"] = "10.0.0.1", ["debian:80"] = "10.0.0.1" }, home "debian")
		assert.same({ ["debian:79"] = "127.0.0.1", ["debian:80"] = "127.0.0.1" }, home("debian", "any"))
		assert.same({ ["nowhere:79"] = "10.0.0.1", ["nowhere:80"] = "10.0.0.1" }, home "nowhere")
		assert.same({ {}, {} }, { home "known", home "10.0.0.1" })
	end)

	it("of this machine are the provider's, its interfaces', and those that /etc/hosts gives to the loopback", function()
		local function mine(me, resolved)
			local set = {}
			for _, address in ipairs(names.mine(me, { addresses = { public_v4 = "192.0.2.9", hostname = "me.test" } }, resolved)) do
				set[address] = true
			end
			return set
		end
		local set = mine({ address = "192.0.2.1" }, { ["me.test"] = { "192.0.2.3" }, ["host.test"] = { "127.0.1.1" },
			localhost = { "127.0.0.1" }, ["other.test"] = { "192.0.2.7" } })
		for _, address in ipairs { "192.0.2.1", "192.0.2.5", "192.0.2.9", "me.test", "192.0.2.3", "host.test" } do assert.is_true(set[address], address) end
		for _, address in ipairs { "localhost", "127.0.0.1", "other.test", "192.0.2.7" } do assert.is_nil(set[address], address) end
		set = mine({ address = "127.0.7.1" }, { ["host.test"] = { "127.0.1.1" } })
		assert.is_nil(set["host.test"])
	end)
end)
