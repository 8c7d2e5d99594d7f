-- The static pod's default metrics port is used only if etcd can have it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local modules = require "config.modules"
local output = require "launch.output"
local scratch = require "spec.support.scratch"
local serve = require "core.serve"

describe("the default metrics port of a static pod", function()
	local here, taken
	local listen = serve.listen
	before_each(function()
		here, taken = scratch.new(), {}
		-- Other specs run on this host at the same time, so the fixed port is simulated.
		rawset(serve, "listen", function(o)
			if taken[o.port] then return nil, "Address already in use", "conflict" end
			return setmetatable({}, { __close = function() end })
		end)
	end)
	after_each(function()
		rawset(serve, "listen", listen)
		here:remove()
	end)

	-- Returns the metrics URL of the manifest that is written, whether it has probes, and the log.
	local function write(metrics)
		local config = { role = "member", image = "etcd:3.6.5", endpoints = {}, initial_cluster = {}, pairs = {}, env = {} }
		for name, value in pairs { ETCD_LISTEN_PEER_URLS = "http://127.0.0.2:2380", ETCD_LISTEN_METRICS_URLS = metrics } do
			config.pairs[#config.pairs + 1], config.env[name] = { name, value }, value
		end
		local path = here:path "etcd.yaml"
		local lines = scratch.logged(function() assert(output.write(config, { { path = path, template = "static-pod" } })) end)
		local text = assert(fs.read(path))
		return text:match 'METRICS_URLS, value: "(.-)"', text:find "livenessProbe" ~= nil, table.concat(lines, "\n")
	end

	local DEFAULT = "http://127.0.0.1:2381"

	it("is left out with the probes if another program has it, also when that program is down later", function()
		taken[2381] = true
		local url, probes, logged = write()
		assert.same({ nil, false }, { url, probes })
		assert.matches("warn.*127.0.0.1:2381 is in use.*ETCD_LISTEN_METRICS_URLS", logged)
		for _, ports in ipairs { { [2380] = true, [2381] = true }, {} } do
			taken = ports
			assert.matches("is unchanged", (select(3, write())))
		end
	end)

	it("is used if it is free, and stays while this pod's etcd has it", function()
		assert.same({ DEFAULT, true }, { table.unpack({ write() }, 1, 2) })
		taken = { [2380] = true, [2381] = true }
		assert.matches("is unchanged", (select(3, write())))
	end)

	it("is removed from a manifest whose etcd cannot start because of it", function()
		assert.equal(DEFAULT, (write()))
		taken[2381] = true
		assert.is_nil((write()))
	end)

	it("is left out by the template that an earlier release exported", function()
		modules.setup { path = { "spec/fixtures/releases/536813d2" } }
		finally(function() modules.setup {} end)
		assert.equal(DEFAULT, (write()))
		taken[2381] = true
		assert.is_nil((write()))
	end)

	it("is not questioned if the policy sets it", function()
		taken[2381] = true
		assert.equal(DEFAULT, (write(DEFAULT)))
	end)
end)
