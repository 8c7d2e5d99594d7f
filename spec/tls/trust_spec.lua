-- Which members must confirm a new certificate before it is installed.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local x509 = require "core.x509"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local scratch = require "spec.support.scratch"

local HOUR = 3600

local function authority(name)
	local key = assert(x509.key())
	local request = assert(x509.request(key, {}, name, "ca"))
	return { key = key, cert = assert(x509.sign(request, key, nil, os.time() - 100 * HOUR, os.time() + 100 * HOUR)) }
end

describe("a new certificate", function()
	local here, old, new, key = nil, authority "old", authority "new", assert(x509.key())

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- Its lifetime is 20 hours.
	local function issue(ca, hours_left)
		local expires = os.time() + hours_left * HOUR
		return assert(x509.sign(assert(x509.request(key, { "localhost" })), ca.key, ca.cert, expires - 20 * HOUR, expires))
	end

	-- `third` is how member c responds to the candidate: with an error code, or nil if it accepts it.
	local function obstacle(installed, candidate, third)
		local f = fragmented "a"
		local tls = { cert = here:write("node.crt", installed), issue = { ca_cert = here:write("ca.crt", old.cert .. new.cert) } }
		local host = f.cluster.members[3].peer_urls[1]:match "//([^:]+)"
		local trust = fresh("tls.trust", { ["core.http"] = { request = function(options)
			local fails = third and options.url:find(host, 1, true) and (third ~= "tls" or fs.read(options.tls.cert) == candidate)
			if fails then return nil, "failed", third end
			return { status = 200 }
		end } })
		local run = { policy = { etcd = { tls = tls }, keep = {} }, state = { recall = function() end } }
		local reason, waiting = trust.obstacle(run, f, candidate)
		assert.equal(reason and true, waiting)
		return reason
	end

	it("of another CA is installed once every member accepts it", function()
		assert.is_nil(obstacle(issue(old, 10), issue(new, 19)))
		assert.matches("does not trust", obstacle(issue(old, 10), issue(new, 19), "tls"))
	end)

	for _, code in ipairs { "timeout", "refused", "unreachable", "io" } do
		it("of another CA waits for a member that fails with " .. code, function()
			assert.matches("has not confirmed", obstacle(issue(old, 10), issue(new, 19), code))
		end)
	end

	it("of the same CA does not wait for an absent member", function()
		assert.is_nil(obstacle(issue(old, 6), issue(old, 19), "timeout"))
	end)

	it("does not wait for an absent member until the old one expires", function()
		assert.is_nil(obstacle(issue(old, 1), issue(new, 19), "timeout"))
	end)
end)
