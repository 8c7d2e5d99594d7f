-- srv and names, before a real name server.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local dns = require "core.dns"
local fresh = require "spec.support.fresh"
local names = require "providers.names"
local scratch = require "spec.support.scratch"
local srv = require "providers.srv"

local ZONE = [[
_etcd-server._tcp          SRV 0 0 2380 a
_etcd-server._tcp          SRV 0 0 2380 b
_etcd-server-ssl._tcp      SRV 0 0 2380 b
_etcd-server-ssl._tcp      SRV 0 0 2380 c
_etcd-bootstrap._tcp     7 SRV 0 0 2380 a
_etcd-bootstrap._tcp     7 SRV 0 0 2380 b
_lost._tcp                 SRV 0 0 2380 a
_lost._tcp                 SRV 0 0 2380 none
_unnamed._tcp              SRV 0 0 2380 c
_off._tcp                  SRV 0 0 0 .
_twins._tcp                SRV 0 0 2380 a
_twins._tcp                SRV 0 0 2380 alias
_away._tcp                 SRV 0 0 2380 x.child
a      A 203.0.113.1
a      A 10.0.0.1
a      AAAA fd00::1
a      TXT "bogus"
a      TXT "boz=woz"
a      TXT "name=i-a"
b      A 10.0.0.2
b      TXT "name=i-b"
c 900  AAAA fd00::3
alias  CNAME further
further CNAME a
away   CNAME x.example.org.
loop   CNAME pool
pool   CNAME loop
etcd   A 10.0.0.3
etcd   A 10.0.0.1
etcd   A 10.0.0.2
etcd   AAAA fd00::1
six    AAAA fd00::6
child  NS ns.elsewhere.example.
]]

describe("machines in DNS", function()
	local s, server
	local why = bind.missing()

	local function case(title, test)
		if why then return pending(title .. ": " .. why) end
		it(title, test)
	end

	lazy_setup(function()
		if why then return end
		local many = {}
		for i = 1, 90 do many[i] = ("_many._tcp SRV 0 0 2380 m%d\nm%d A 10.1.0.%d\n"):format(i, i, i) end
		s = scratch.new()
		server = bind.start(s.dir, { ["example.com"] = ZONE .. table.concat(many) })
	end)
	lazy_teardown(function()
		if not server then return end
		server:stop()
		server = nil
		s:remove()
	end)

	local function ask(provider, o)
		o.server, o.timeout = server.address, 3
		return provider(o)()
	end

	-- "i-a=10.0.0.1,fd00::1 ..." of an inventory
	local function told(inventory)
		local list = {}
		for i, one in ipairs(inventory.instances) do
			local at = one.addresses
			local both = { at.private_v4, at.public_v4 }
			if at.private_v6 then both[#both + 1] = at.private_v6 end
			list[i] = one.id .. "=" .. table.concat(both, ",")
		end
		return table.concat(list, " ")
	end

	case("are the targets of etcd's own SRV records, of both names", function()
		local found = assert(ask(srv, { domain = "Example.com.", self = "fd00::3", desired = 3 }))
		assert.equal("a.example.com=10.0.0.1,203.0.113.1,fd00::1 b.example.com=10.0.0.2 c.example.com=fd00::3", told(found))
		assert.same({ "c.example.com", 3, true, "unknown", 15 },
			{ found.self, found.desired, found.complete, found.gone, found.lag })
		assert.equal("a.example.com", found.instances[1].addresses.hostname)
		assert.same({ private_v4 = { "203.0.113.1" } }, found.instances[1].other_addresses)
	end)

	case("are known after two questions, one after the other", function()
		local steps, asking = 0, 0
		local function query(o)
			if asking == 0 then steps = steps + 1 end
			asking = asking + 1
			local answer, problem, code = dns.query(o)
			asking = asking - 1
			return answer, problem, code
		end
		local counting = fresh("cloud.dns.lookup", { ["core.dns"] = { query = query } })
		local counted = fresh("providers.srv", { ["sdk.dns"] = fresh("sdk.dns", { ["cloud.dns.lookup"] = counting }) })
		assert(ask(counted, { domain = "example.com", service = "etcd-bootstrap", txt = true, self = "i-a" }))
		assert.equal(2, steps)
	end)

	case("are the targets of one name alone where that is no etcd's own, or the one for TLS", function()
		local found = assert(ask(srv, { domain = "example.com", service = "etcd-server-ssl", self = "10.0.0.2" }))
		assert.equal("b.example.com=10.0.0.2 c.example.com=fd00::3", told(found))
		assert.same({ nil, "srv provider: no SRV record found for _nothing._tcp.example.com; "
			.. "create one for each etcd node, or correct the provider option `domain`", "missing" },
			{ ask(srv, { domain = "example.com", service = "nothing" }) })
	end)

	case("S1: are called as their TXT records say", function()
		local o = { domain = "example.com", service = "etcd-bootstrap", txt = true, self = "203.0.113.1" }
		local found = assert(ask(srv, o))
		assert.equal("i-a=10.0.0.1,203.0.113.1,fd00::1 i-b=10.0.0.2", told(found))
		assert.same({ "i-a", 7 }, { found.self, found.lag })
		assert.is_nil(found.desired)
	end)

	case("S1: are no complete list while a target has no address", function()
		local found = assert(ask(srv, { domain = "example.com", service = "lost", self = "10.0.0.1" }))
		assert.same({ false, "none.example.com has no address in DNS; add an A or AAAA record, or remove its SRV record" }, { found.complete, found.why })
		assert.equal(2, #found.instances)
	end)

	case("S1: are all there in an answer that is too long for UDP", function()
		assert.equal(90, #assert(ask(srv, { domain = "example.com", service = "many", self = "10.1.0.7" })).instances)
	end)

	for service, words in pairs {
		unnamed = "c.example.com has no TXT record", nothing = "no SRV record found for _nothing._tcp.example.com",
		off = "no SRV record found for", twins = "have the same address", away = "returned a referral",
	} do
		case("are unknown, with the reason: " .. words, function()
			local found, problem, code = ask(srv, { domain = "example.com", service = service, txt = service == "unnamed", self = "10.0.0.1" })
			assert.is_nil(found)
			assert.matches("^srv provider: .*" .. words:gsub("%p", "%%%0"), problem)
			assert.equal("string", type(code))
		end)
	end

	case("have a fault told in the same words each time, whichever record comes or fails first", function()
		for domain, service in pairs { ["example.com"] = "twins", ["example.org"] = "etcd-server" } do
			local words = {}
			for _ = 1, 20 do
				local _, problem = ask(srv, { domain = domain, service = service, self = "10.0.0.1" })
				words[problem] = true
			end
			assert.is_nil(next(words, (next(words))), next(words))
		end
	end)

	case("are the addresses of a name, each its own id", function()
		local found = assert(ask(names, { "etcd.example.com", desired = 3, self = "10.0.0.2" }))
		assert.equal("10.0.0.1=10.0.0.1 10.0.0.2=10.0.0.2 10.0.0.3=10.0.0.3", told(found))
		assert.same({ "10.0.0.2", 3, true, "unknown" }, { found.self, found.desired, found.complete, found.gone })
	end)

	case("are the addresses of several names, by way of aliases, in IPv6 alone too", function()
		local found = assert(ask(names, { "alias.example.com.", "six.example.com", "etcd.example.com", self = "fd00::6" }))
		assert.equal("10.0.0.1=10.0.0.1 10.0.0.2=10.0.0.2 10.0.0.3=10.0.0.3 203.0.113.1=203.0.113.1 fd00::6=fd00::6", told(found))
		found = assert(ask(names, { "etcd.example.com", "none.example.com", self = "10.0.0.1" }))
		assert.same({ false, "none.example.com has no address in DNS; add an A or AAAA record" }, { found.complete, found.why })
	end)

	case("are unknown where names lead in circles, or the server says nothing", function()
		for _, name in ipairs { "none.example.com", "loop.example.com", "example.org" } do
			local found, problem = ask(names, { name, self = "10.0.0.1" })
			assert.is_nil(found)
			assert.matches("^names provider: .*" .. name, problem)
		end
	end)

	case("are unknown where a name stands for one that the server does not know", function()
		local found, problem, code = ask(names, { "away.example.com", self = "10.0.0.1" })
		assert.same({ nil, "dns" }, { found, code })
		assert.is_nil(problem:find("has no address", 1, true))
	end)

	it("need options that are right", function()
		for words, make in pairs {
			["srv: domain: expected a non-empty, single-line string, got nothing"] = function() srv {} end,
			["srv: unknown option serwer"] = function() srv { domain = "x", serwer = "127.0.0.1" } end,
			["srv: server: expected a name server's IP address"] = function() srv { domain = "x", server = "ns.example.com" } end,
			["names: at least one host name is required"] = function() names { desired = 3 } end,
			["names: desired: expected a whole number of instances"] = function() names { "x", desired = 1.5 } end,
		} do
			local fine, problem = pcall(make)
			assert.is_false(fine)
			assert.matches(words, problem, 1, true)
		end
	end)
end)
