-- The inspection of the host, which the service and the commands share.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local problems = require "report.problems"

describe("the inspection of the host", function()
	local policy, available, inodes, f

	before_each(function()
		policy = { state_dir = "/v/state",
			etcd = { data_dir = "/v/data", extra = {}, tls = {}, scheme = "http", peer_scheme = "http", client_port = 2379, peer_port = 2380 } }
		available, f = function() return 1e9 end, build.facts("a", "abc")
		inodes = math.maxinteger
		f.me.address, f.me.peer_urls = "240.0.0.1", { "http://240.0.0.1:2380" }
	end)

	local function inspect(more)
		local host = fresh("report.host", { ["core.fs"] = { available = available, inodes = function() return inodes end } })
		return host.inspect(build.with({ policy = policy, facts = f, errors = {} }, more))
	end

	it("finds an address that no interface has, unless etcd.listen names another", function()
		assert.equal("240.0.0.1", inspect().foreign)
		assert.is_nil(inspect { ready = true }.foreign)
		policy.etcd.listen = "any"
		assert.is_nil(inspect().foreign)
		policy.etcd.listen, f.me.address, f.me.peer_urls = nil, build.address "a", { build.url "a" }
		assert.is_nil(inspect().foreign)
		assert.equal("240.0.0.2", inspect { facts = false, failure = "listen tcp 240.0.0.2:0: bind: cannot assign requested address" }.foreign)
	end)

	it("lists the interfaces if discovery has failed, unless etcd may be behind NAT", function()
		assert.is_nil(inspect().interfaces)
		f.inventory = nil
		assert.is_table(inspect().interfaces)
		policy.etcd.listen = "any"
		assert.is_nil(inspect().interfaces)
	end)

	it("finds a full disk for the service and for a command", function()
		assert.is_nil(inspect().full)
		available = function() return 1e6 end
		assert.equal("/v/data", inspect().full)
		assert.equal("/v/data", inspect { errors = false, supervisor = { running = true } }.full)
	end)

	it("explains an exit for lack of space by the lack of inodes", function()
		inodes = 1
		local found = problems.of { host = inspect { ready = true }, supervisor = { running = true, state = "pause",
			last_exit = { class = "disk-full", reason = "no space left on device", at = 1 } } }
		assert.same({ 1, "disk-full" }, { #found, found[1].cause })
		assert.matches("df -i /v/data", found[1].advice, 1, true)
	end)

	it("reports an inspection that raises, beside the results of the others", function()
		available = function() error "statvfs is broken" end
		local found = problems.of { host = inspect() }
		assert.same({ "address-not-local", "internal-error" }, { found[1].cause, found[2].cause })
		assert.matches("statvfs is broken", found[2].detail)
	end)
end)
