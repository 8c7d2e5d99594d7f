-- The providers static and command: lists, files, programs, and their failures.
-- SPDX-License-Identifier: MIT
local command = require "providers.command"
local net = require "core.net"
local scratch = require "spec.support.scratch"
local static = require "providers.static"

describe("providers.static", function()
	it("lists what is written, complete, and wants them all", function()
		local inv = assert(static { "127.0.0.2", { id = "b", address = "127.0.0.3", state = "dead" }, { name = "c" }, self = "b" } {})
		assert.same({ "b", true, "dead", 0, 2, "static" },
			{ inv.self, inv.complete, inv.gone, inv.lag, inv.desired, inv.source })
		assert.equal("127.0.0.2", inv.instances[1].name)
	end)

	for name, case in pairs {
		["a local interface"] = { dns = { a = "192.0.2.1", b = "192.0.2.2" }, found = "b", address = "192.0.2.2" },
		["Debian's 127.0.1.1, without listening there"] = { dns = { a = "127.0.1.1", b = "192.0.2.9" }, found = "a" },
		["`self` on a single host"] = { dns = { a = "127.0.0.2", b = "127.0.0.3" }, self = "b", found = "b", address = "127.0.0.3" },
		["`self` while DNS is down"] = { dns = {}, self = "a", found = "a" },
		["nothing if two names are local"] = { dns = { a = "127.0.0.2", b = "127.0.0.3" } },
		["nothing if an unresolved name may be its own"] = { dns = { a = "127.0.1.1" } },
	} do
		it("identifies this node among host names by " .. name, function()
			local resolve, interfaces = net.resolve, net.interfaces
			finally(function() net.resolve, net.interfaces = resolve, interfaces end)
			net.resolve = function(host) return case.dns[host] and { case.dns[host] } end
			net.interfaces = function() return { "127.0.0.1", "192.0.2.2" } end
			local inv, _, code = static { "a", "b", self = case.self } {}
			assert.equal(case.found or "conflict", inv and inv.self or code)
			for _, one in ipairs(inv and inv.instances or {}) do
				assert.same({ hostname = one.id, private_v4 = one.id == case.found and case.address or nil }, one.addresses)
			end
		end)
	end

	it("reports every local address of this node's name, and does not choose between two local entries", function()
		local resolve, interfaces = net.resolve, net.interfaces
		finally(function() net.resolve, net.interfaces = resolve, interfaces end)
		net.resolve = function() return { "192.0.2.3", "192.0.2.9", "192.0.2.2" } end
		net.interfaces = function() return { "192.0.2.2", "192.0.2.3", "192.0.2.4" } end
		local own = assert(static { "a" } {}).instances[1]
		assert.same({ "192.0.2.2", { "192.0.2.3" } }, { own.addresses.private_v4, own.other_addresses.private_v4 })
		assert.matches("more than one instance (192.0.2.4, a)", select(2, static { "a", "192.0.2.4" } {}), 1, true)
	end)

	it("takes the desired size as given", function()
		assert.equal(3, assert(static { "127.0.0.2", self = "127.0.0.2", desired = 3 } {}).desired)
	end)

	it("hands out a new list each time", function()
		local ask = static { { id = "a" }, self = "a" }
		ask {}.instances[1].id = "z"
		assert.equal("a", ask {}.instances[1].id)
	end)

	it("is an unknown inventory when no address is this machine's", function()
		local inv, why, code = static { "127.0.0.2" } {}
		assert.is_nil(inv)
		assert.equal("conflict", code)
		assert.truthy(why:find("set the provider option `self`", 1, true), why)
	end)

	local wrong = {
		{ {}, "the list of instances is empty" }, { { "127.0.0.2", slef = "x" }, "unknown option slef; did you mean self" },
		{ { "127.0.0.2", self = "z" }, "self = \"z\" is not in the list" },
		{ { "127.0.0.2", file = "x" }, "either `file = PATH` or a list" }, { { file = 7 }, "static: file: expected a non-empty, single-line string" },
		{ { "127.0.0.2", "127.0.0.2" }, "two instances" }, { { "10.0.0.256" }, "address: expected an IP address" },
		{ { { id = "a", stat = "live" } }, "instance a: unknown key stat" }, { { 7 }, "static: entry 1: expected an address, a host name or a table, got 7" },
	}
	for i, case in ipairs(wrong) do
		it(("raises for what is wrong in the policy (%d)"):format(i), function()
			local fine, why = pcall(function() local f = static(case[1]); return f end)
			assert.is_false(fine)
			assert.truthy(why:find("providers_spec.lua:", 1, true), why)
			assert.truthy(why:find(case[2], 1, true), why)
		end)
	end

	describe("from a file", function()
		local here
		before_each(function() here = scratch.new() end)
		after_each(function() here:remove() end)

		it("is read again each time, and the file wins", function()
			local ask = static { file = here:path "m.json", self = "a" }
			here:write("m.json", '{"instances":[{"id":"a","address":"127.0.0.2"},{"id":"b"}]}')
			local inv = assert(ask {})
			assert.same({ "a", 2, true, "dead" }, { inv.self, inv.desired, inv.complete, inv.gone })
			here:write("m.json", '{"self":"b","desired":5,"complete":false,"gone":"unknown","lag":9,"instances":[{"id":"a"},{"id":"b"}]}')
			inv = assert(ask {})
			assert.same({ "b", 5, false, "unknown", 9 }, { inv.self, inv.desired, inv.complete, inv.gone, inv.lag })
		end)

		for what, text in pairs { ["cut"] = '{"instances":[{"id":"a"', ["without this machine"] = '{"instances":[{"id":"b"}]}',
			["with two of one address"] = '{"instances":[{"id":"a","address":"127.0.0.2"},{"id":"b","address":"127.0.0.2"}]}' } do
			it("is unknown when the file is " .. what, function()
				local inv, why, code = static { file = here:write("m.json", text), self = "a" } {}
				assert.is_nil(inv)
				assert.equal(what == "without this machine" and "conflict" or "parse", code)
				assert.truthy(why:find("m.json: ", 1, true), why)
			end)
		end

		it("reports an empty file as an empty list, which says nothing about any node", function()
			for _, text in ipairs { "", "\n", " \r\n\t", "\xef\xbb\xbf" } do
				local inv, why, code = static { file = here:write("nodes", text), self = "a" } {}
				assert.same({ nil, "parse" }, { inv, code })
				assert.matches("nodes: the instance list is empty", why, 1, true)
			end
		end)

		for form, text in pairs {
			["a JSON list"] = '["127.0.0.2", {"address": "127.0.0.3"}]',
			["JSON with a BOM"] = '\xEF\xBB\xBF{"instances": ["127.0.0.2", "127.0.0.3"]}\r\n',
			["one address per line"] = "# nodes\r\n127.0.0.2 # first\r\n\r\n  127.0.0.3",
		} do
			it("reads " .. form .. " like a list in the policy", function()
				assert.same(static { "127.0.0.2", "127.0.0.3", self = "127.0.0.2" } {},
					assert(static { file = here:write("nodes", text), self = "127.0.0.2" } {}))
			end)
		end

		it("is unknown when the file is missing", function()
			local inv, why, code = static { file = here:path "none.json", self = "a" } {}
			assert.is_nil(inv)
			assert.equal("missing", code)
			assert.truthy(why:find("none.json", 1, true), why)
		end)
	end)
end)

describe("providers.command", function()
	local function sh(script, o)
		local t = { "/bin/sh", "-c", script }
		for key, value in pairs(o or {}) do t[key] = value end
		return command(t) {}
	end

	it("reads what the program prints", function()
		local inv = assert(sh [[echo '{"self":"a","instances":[{"id":"a"}]}'; echo noise >&2]])
		assert.same({ "a", false, "unknown", 0, "command" }, { inv.self, inv.complete, inv.gone, inv.lag, inv.source })
		assert.is_nil(inv.desired)
	end)

	it("ignores a BOM in the output", function()
		assert.equal("a", assert(sh [[printf '\357\273\277{"self":"a","instances":[{"id":"a"}]}']]).self)
	end)

	local failing = {
		{ "echo no such group >&2; exit 3", "spawn", "exited with status 3: no such group" },
		{ "kill -KILL $$", "spawn", "was killed by signal 9" },
		{ [[echo '{"self":"a","instances":[']], "parse", "command /bin/sh: " },
		{ "true", "parse", "command /bin/sh: " },
		{ [[echo '{"self":"z","instances":[{"id":"a"}]}']], "parse", "this node, \"z\", is not in the instance list" },
	}
	for _, case in ipairs(failing) do
		it("is unknown after " .. case[1], function()
			local inv, why, code = sh(case[1])
			assert.is_nil(inv)
			assert.equal(case[2], code)
			assert.truthy(why:find(case[3], 1, true), why)
		end)
	end

	it("is unknown after the time allowed", function()
		local inv, why, code = sh([[sleep 2; echo '{"self":"a","instances":[{"id":"a"}]}']], { timeout = 0.05 })
		assert.is_nil(inv)
		assert.equal("timeout", code)
		assert.truthy(why:find("command /bin/sh", 1, true), why)
	end)

	it("is unknown when there is no such program", function()
		local inv, why = command { "/nonexistent/program" } {}
		assert.is_nil(inv)
		assert.truthy(why:find("/nonexistent/program", 1, true), why)
	end)

	local wrong = {
		{ {}, "expected a program" }, { { "x", timeuot = 1 }, "unknown option timeuot; did you mean timeout?" },
		{ { "x", timeout = 0 }, "timeout: expected a positive duration" }, { { "x", 7 }, "command: entry 2: expected a string, got 7" },
	}
	for i, case in ipairs(wrong) do
		it(("raises for what is wrong in the policy (%d)"):format(i), function()
			local fine, why = pcall(function() local f = command(case[1]); return f end)
			assert.is_false(fine)
			assert.truthy(why:find("providers_spec.lua:", 1, true), why)
			assert.truthy(why:find(case[2], 1, true), why)
		end)
	end
end)
