-- A cluster whose machines are SRV records of a real name server, and whose members are made known in another
-- zone of it by signed updates.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local bind = require "spec.support.bind"
local task = require "core.task"
local update = require "cloud.dns.update"
local world = require "spec.integration.world"

describe("DNS", function()
	local why = bind.missing()
	if why then return pending("a cluster by SRV records: " .. why) end

	-- The provider as the machine of that name in DNS has it.
	local function srv(server, name)
		return ("srv { domain = 'machines.test', txt = true, desired = 3, server = %q, self = %q }"):format(server.address, name)
	end

	-- The machines in DNS, a cluster -> the server, which ends with the test
	local function founded(w, names)
		local zone = {}
		for name in names:gmatch "%S+" do
			table.insert(zone, ("_etcd-server._tcp SRV 0 0 2380 %s\n%s A %s\n%s TXT \"name=%s\"\n"):format(name, name, w:address(name),
				name, name))
		end
		local server = bind.start(w.root, { ["machines.test"] = table.concat(zone), ["members.test"] = "" })
		for name in names:gmatch "%S+" do w:boot(name, { policy = { discover = srv(server, name) } }) end
		return server, setmetatable({}, { __close = function() server:stop() end })
	end

	world.it("founds a cluster, and gives a lost machine's seat to the one that has its name", function(w)
		local server, ending = founded(w, "a b c")
		local _ <close> = ending
		w:converge "a b c"
		w:must_put("a", "k", "v")

		w:kill "c"
		assert(update.write({ address = "127.0.0.1", port = server.port, deadline = task.now() + 60,
			key = assert(update.key(w.root .. "/hmac-sha256.key")) }, "machines.test", {},
			{ { name = "c.machines.test", type = "A", ttl = 1, values = { w:address "d" } } }))
		w:boot("d", { policy = { discover = srv(server, "c") } })
		world.wait(function()
			local seen = w:health "d" and w:members "d"
			return seen and seen.names == "a b c" and seen.waiting == 0 and seen.by.c.peer == w:peer "d"
		end, 40, "d is member c")
		w:must_get("d", "k", "v")
	end)

	world.it("tells of the members in a zone, all machines at once", function(w)
		local server, ending = founded(w, "a b c")
		local _ <close> = ending
		w:converge "a b c"
		local register = ("{ rfc2136 { server = %q, zone = 'members.test', name = 'etcd', key_file = '%s/hmac-sha512.key', srv = true, "
			.. "members = true } }"):format(server.address, w.root)
		local runs = {}
		for i, name in ipairs { "a", "b", "c" } do
			runs[i] = w:beside(name, "finish", { policy = { discover = srv(server, name), register = register } })
		end
		for _, run in ipairs(runs) do
			assert.equal(0, run:exit())
			assert.is_nil(run:log():find("cannot register", 1, true), run:log())
		end
		assert.equal(("%s %s %s"):format(w:address "a", w:address "b", w:address "c"), server:dig("A", "etcd.members.test"))
		assert.equal("0 0 2379 a.etcd.members.test. 0 0 2379 b.etcd.members.test. 0 0 2379 c.etcd.members.test.",
			server:dig("SRV", "_etcd-client._tcp.etcd.members.test"))
	end)
end)
