-- standby_spec.lua - a machine that is never a member, beside a real cluster.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

-- A cluster of one, and another machine that the provider lists.
local function founded(w)
	w:founded "a"
	w:list { "a", "p", desired = 1 }
end

describe("a standby", function()
	world.it("waits for a cluster, and starts nothing by itself", function(w)
		w:list { "a", "p", desired = 1 }
		local policy = { decide = "standby {}", exec = ("{ \"touch\", %q }"):format(w.root .. "/executed") }
		assert.equal(3, (w:ends("p", { "--timeout", "1", policy = policy })))
		founded(w)
		local code = w:ends("p", { policy = policy })
		assert.equal(0, code)
		assert.is_nil(w:output "p")
		assert.is_nil(world.read(w.root .. "/executed"))
	end)

	world.it("that has a member's data asks for all that it wants to know", function(w)
		w:founded "a b c"
		w:stop "c"
		local path = w.root .. "/endpoints"
		local output = ("{ [%q] = function(c) return table.concat(c.endpoints, \" \") end }"):format(path)
		assert.equal(0, (w:ends("c", { "--timeout", "10", policy = { output = output, decide = "standby {}" } })))
		assert.truthy(world.read(path):find(w:client "a", 1, true))
		local _, run = w:ends("c", { verb = "plan", policy = { decide = "standby {}" } })
		assert.truthy(run:stdout():find("^standby: "), run:stdout())
	end)

	world.it("need not be in the instance list, unlike a member", function(w)
		w:founded "a"
		local list, path = ("%q"):format(w:address "a"), w.root .. "/endpoints"
		local output = ("{ [%q] = function(c) return c.endpoints[1] end }"):format(path)
		for discover, as_member in pairs {
			[("static { %s }"):format(list)] = 3, [("static { %s, self = %q }"):format(list, w:address "p")] = 2,
			[("static { file = %q, self = 'p' }"):format(w.root .. "/list.json")] = 3, [("all_of { static { %s } }"):format(list)] = 3,
			[("command { 'cat', %q }"):format(w.root .. "/list.json")] = 3,
		} do
			local policy = { discover = discover, output = output, decide = "standby {}" }
			for _, verb in ipairs { "check", "run", "status" } do
				local status, run = w:ends("p", { verb = verb, policy = policy, table.unpack(verb == "run" and { "--timeout", "5" } or {}) })
				assert.equal(0, status, discover .. "\n" .. run:log())
				assert.not_matches("warn", run:log())
			end
			assert.equal(w:client "a", world.read(path))
			assert(os.remove(path))
			assert.equal(as_member, (w:ends("p", { verb = "plan", policy = { discover = discover } })), discover)
		end
	end)

	world.it("under supervise restarts its gateway after a crash and for a new member, but not for a reload", function(w)
		w:founded "a"
		local path = w.root .. "/endpoints"
		local supervisor = kept.keep(w, "p", {
			decide = ("standby { gateway = %q }"):format(w:address "p" .. ":2379"),
			output = ("{ [%q] = function(c) return #c.endpoints .. ' endpoints' end }"):format(path),
		})
		local function gateway_other_than(pid)
			local new = world.wait(function()
				local child = kept.child(w, "p")
				local arguments = child and world.read(("/proc/%d/cmdline"):format(child)) or ""
				return child ~= pid and arguments:find "gateway" and child
			end, 10, "a new gateway runs")
			w:must_put("p", "k", tostring(new))
			world.wait(function() return kept.ready(w, "p") end, 10, "the standby is ready")
			return new
		end
		local gateway = gateway_other_than(nil)
		w:must_get("a", "k", tostring(gateway))
		kept.kill(gateway, "KILL")
		gateway = gateway_other_than(gateway)

		w:list { "a", "b" }
		kept.keep(w, "b")
		w:converge "a b"
		gateway = gateway_other_than(gateway)
		assert.matches(w:client "b", world.read(("/proc/%d/cmdline"):format(gateway)), 1, true)
		assert.equal("2 endpoints", world.read(path))

		assert(os.remove(path))
		supervisor:kill "HUP"
		world.wait(function() return world.read(path) end, 10, "the output is written again")
		kept.stop_all(w, "b")
		world.wait(function() return not kept.ready(w, "p") end, 20, "the standby reports the loss of quorum")
		assert.equal(gateway, kept.child(w, "p"))
		kept.stop_all(w, "p")
		assert.is_nil(world.read(("/proc/%d/cmdline"):format(gateway)))
	end)

	world.it("under supervise is ready without a gateway", function(w)
		w:founded "a"
		kept.keep(w, "p", { decide = "standby {}" })
		world.wait(function() return kept.ready(w, "p") end, 10, "the standby is ready")
		kept.stop_all(w, "p")
	end)

	world.it("forwards to the gRPC port with etcd.http_port", function(w)
		local binary, missing = cluster.binary "3.7"
		if not binary then busted.pending(missing) end
		w.policy.exec, w.etcd.http_port = ("{ %q }"):format(binary), "2378"
		function w.client(_, name) return "http://" .. w:address(name) .. ":2378" end
		founded(w)
		local listen = w:address "p" .. ":2379"
		w:boot("p", { policy = { decide = ("standby { gateway = %q }"):format(listen) } }):says "starting etcd gateway"
		assert.matches("--endpoints=http://" .. w:address "a" .. ":2379", w.machines.p.run:log(), 1, true)
		world.succeed("etcdctl", "--endpoints", listen, "--dial-timeout=30s", "--command-timeout=30s", "put", "k", "v")
		w:must_get("a", "k", "v")
	end)

	world.it("becomes the gateway once the outputs are written", function(w)
		founded(w)
		local output = ("{ [%q] = function(c) return c.endpoints[1] end }"):format(w.root .. "/endpoints")
		local policy = { output = output, decide = ("standby { gateway = %q }"):format(w:address "p" .. ":2379") }
		assert.equal(0, (w:ends("p", { "--no-exec", policy = policy })))
		w:boot("p", { policy = policy })
		w:must_put("p", "k", "by the gateway")
		w:must_get("a", "k", "by the gateway")
		assert.equal(w:client "a", world.read(w.root .. "/endpoints"))
	end)
end)
