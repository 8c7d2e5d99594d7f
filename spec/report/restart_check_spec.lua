-- Which problems of the host keep a running etcd from being restarted.
-- SPDX-License-Identifier: MIT
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

describe("the restart check", function()
	local function cause(policy, host, except, status)
		local services = supervisor.services(policy)
		local check = fresh("report.restart_check", { ["report.host"] = host and { inspect = function() return host end } })
		return (select(2, check.obstacle(services.policy, services.state_dir.store, (fragmented "b"),
			{ except = except, supervisor = status })))
	end

	it("finds missing files and a full volume, except what the caller is about to repair", function()
		local damage = { why = "a segment is missing" }
		assert.is_nil(cause {})
		assert.is_nil(cause({}, { full = "/data" }))
		assert.equal("disk-full", cause({}, { full = "/data", exhausted = true }))
		assert.equal("cannot-restart", cause({}, { damage = damage, full = "/data" }))
		assert.equal("disk-full", cause({}, { damage = damage, full = "/data", no_inodes = true }, "cannot-restart"))
		assert.is_nil(cause({}, { damage = damage }, "cannot-restart"))
	end)

	it("finds an unusable TLS file, but not at a path that only etcd may see", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local function with_ca(path, status) return cause({ etcd = { scheme = "https", tls = { ca = path } } }, nil, nil, status) end
		assert.equal("certificate-invalid", with_ca(here:write("ca.crt", "no PEM")))
		assert.is_nil(with_ca(here:path "only-in-the-container.crt"))
		assert.equal("certificate-invalid", with_ca("/gone.crt", { running = true, deleted = { "/gone.crt" } }))
	end)
end)
