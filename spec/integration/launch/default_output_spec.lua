-- `supervise` without an `output`, with values that the env template refuses.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local NAMES = { "a", "b", "c" }

local function await_cors(w, value)
	for _, name in ipairs(NAMES) do
		world.wait(function()
			local environment = world.read(("/proc/%s/environ"):format(kept.child(w, name))) or ""
			return environment:find("ETCD_CORS=" .. value .. "\0", 1, true) and kept.ready(w, name)
		end, 30, name .. " runs with ETCD_CORS=" .. value)
	end
end

describe("supervise without an output", function()
	world.it("starts etcd and rolls out a change, although values need quoting", function(w)
		local dir = pki.authority(w.root .. "/my certificates")
		pki.issue(dir, "node", { w:address "a", w:address "b", w:address "c", "127.0.0.1" })
		w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
		w.etcd.scheme, w.etcd.peer_scheme, w.etcd.extra = '"https"', '"http"', '{ ETCD_CORS = "*" }'
		w.etcd.tls = ("{ ca = %q, cert = %q, key = %q }"):format(w.tls.ca, w.tls.cert, w.tls.key)
		local id = kept.founded(w, "a b c", { output = false, keep = function(node)
			return ('{ interval = 0.5, lease = 2, rollout = true, listen = "%s:2382" }'):format(node.address)
		end })
		await_cors(w, "*")
		assert.equal(0, w:process("check", { world.binary, "check", w.machines.a.dir .. "/policy.lua" }):exit())

		for _, name in ipairs(NAMES) do
			local path = w.machines[name].dir .. "/policy.lua"
			world.write(path, (world.read(path):gsub('"%*"', '"https://example.com:443"')))
			w.machines[name].run:kill "HUP"
		end
		await_cors(w, "https://example.com:443")
		assert.equal(id, w:converge "a b c")
		for _, name in ipairs(NAMES) do assert.not_matches("cannot quote", w.machines[name].run:log()) end
	end)

	world.it("prints the variables if none needs quoting", function(w)
		kept.founded(w, "a", { output = false })
		assert.matches("^ETCD_NAME=a\n", w.machines.a.run:stdout())
	end)
end)
