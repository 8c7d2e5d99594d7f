-- Whether the members would drop the peer connections of a node that is about to join.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local x509 = require "core.x509"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"

local KEY = assert(x509.key())
local CA = assert(x509.sign(assert(x509.request(KEY, {}, "ca", "ca")), KEY, nil, os.time() - 60, os.time() + 3600))
local SOURCE, DROPPED = "127.0.7.9", { code = "http" }

local function certificate(names)
	return assert(x509.sign(assert(x509.request(KEY, names)), KEY, CA, os.time() - 60, os.time() + 3600))
end

local FILES = { uncovered = certificate { "127.0.7.1" }, covered = certificate { "127.0.7.1", SOURCE }, damaged = "?" }

local function voter(name, more)
	local probe = build.etcd(name, "quorum", build.members "bc")
	return build.with(build.with(probe, { peer_url = probe.peer_url:gsub("^http", "https") .. "" }), more)
end

-- Returns the rejection, and the peer URLs that were queried. By default, the members b and c drop the connection.
local function check(o)
	local queried = {}
	local function lists(options)
		assert.is_false(options.learn)
		local responses = {}
		for i, target in ipairs(options.targets) do
			queried[i], responses[i] = target.peer_url, (o.responses or {})[i] or DROPPED
		end
		return responses
	end
	local peer_check = fresh("reconcile.apply.peer_check", {
		["core.etcd"] = { lists = lists },
		["core.fs"] = { read = function(path) return FILES[path] end },
		["core.net"] = { url = net.url, address = net.address,
			resolve = function(host) return host == "b.example" and { "127.0.7.2" } or nil end,
			source = function(address) return address ~= "127.0.7.99" and SOURCE or nil end },
		["standing.probing"] = { connection = function(_, targets) return { targets = targets, learn = true } end },
	})
	local policy = { exec = o.exec, etcd = { extra = o.extra or {}, tls = build.with({ peer_cert = "uncovered" }, o.tls) } }
	local f = { cluster = { id = build.CLUSTER }, probes = o.probes or { voter "c", voter "b" } }
	return peer_check.rejection({ policy = policy }, f), queried
end

describe("the peer check", function()
	it("names the member that drops the connection, the source address and the SANs", function()
		assert.matches("the member at https://127.0.7.2:2380 rejects its peer connections: they leave from 127.0.7.9, which the "
			.. "certificate uncovered does not cover (SANs: 127.0.7.1). Add that address to the certificate,", check {}, 1, true)
	end)

	it("rejects the node if only one member drops the connection", function()
		assert.matches("member at https://127.0.7.3:2380", check { responses = { { members = {} } } }, 1, true)
	end)

	it("names the policy key if etcd-bootstrap issues the certificate", function()
		assert.matches("address to the policy key etcd.tls.issue.names,", check { tls = { issue = {} } }, 1, true)
	end)

	it("resolves a member's host name", function()
		assert.matches("member at https://b.example:2380",
			check { probes = { voter("b", { peer_url = "https://b.example:2380" }) } }, 1, true)
	end)

	it("still checks if the binding of the source address is switched off", function()
		assert.is_string((check { extra = { ETCD_FEATURE_GATES = "SetMemberLocalAddr=false" } }))
	end)

	for what, response in pairs {
		["accept the connection"] = { members = {} }, ["time out"] = { code = "timeout" },
		["refuse connections"] = { code = "refused" }, ["fail the TLS handshake"] = { code = "tls" },
	} do
		it("finds no rejection if the members " .. what, function()
			local rejection, queried = check { responses = { response, response } }
			assert.is_nil(rejection)
			assert.same({ "https://127.0.7.2:2380", "https://127.0.7.3:2380" }, queried)
		end)
	end

	for what, case in pairs {
		["the certificate covers the source address"] = { tls = { peer_cert = "covered" } },
		["there is no peer certificate"] = { tls = { peer_cert = false } },
		["the certificate cannot be read"] = { tls = { peer_cert = "missing" } },
		["the certificate is damaged"] = { tls = { peer_cert = "damaged" } },
		["a flag binds etcd's source address"] = { exec = { "etcd", "--experimental-set-member-localaddr" } },
		["a feature gate binds etcd's source address"] = { extra = { ETCD_FEATURE_GATES = "A=false,SetMemberLocalAddr=true" } },
		["the member has no peer TLS"] = { probes = { voter("b", { peer_url = build.url "b" }) } },
		["the member has no quorum"] = { probes = { voter("b", { verdict = "no-quorum" }) } },
		["the member belongs to another cluster"] = { probes = { voter("b", { cluster_id = "7" }) } },
		["the member's name does not resolve"] = { probes = { voter("b", { peer_url = "https://gone.example:2380" }) } },
		["there is no route to the member"] = { probes = { voter("b", { peer_url = "https://127.0.7.99:2380" }) } },
	} do
		it("sends no request if " .. what, function()
			assert.same({ nil, {} }, { check(case) })
		end)
	end
end)
