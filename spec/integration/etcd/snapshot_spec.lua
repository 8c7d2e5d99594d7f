-- Snapshots from real etcd: over gRPC, and through the gateway if gRPC is unavailable.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local snapshot = require "etcd.snapshot"
local world = require "spec.integration.world"

local FALLBACK = "uses the slower JSON gateway"

local function run(w, status, command, args)
	local process = w:beside("a", command, args)
	assert.equal(status, process:exit(90), process:log())
	return process:log()
end

local function start(w, version)
	local binary, missing = cluster.binary(version)
	if not binary then busted.pending(missing) end
	w.policy.exec = ('{ %q, "--logger=zap" }'):format(binary)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
	w:list { "a" }
	w:boot "a"
	run(w, 0, "finish")
end

local function back_up_over_grpc(w, args)
	assert.not_matches(FALLBACK, run(w, 0, "backup", args))
	run(w, 0, "backup", { "--verify", "latest" })
end

local function use_tls(w)
	local dir = pki.authority(w.root .. "/pki")
	pki.issue(dir, "node", { w:address "a", "127.0.0.1" })
	local tls = { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
	w.etcd.scheme = '"https"'
	w.etcd.tls = ("{ ca = %q, cert = %q, key = %q, client_auth = true }"):format(tls.ca, tls.cert, tls.key)
	return tls
end

describe("a snapshot", function()
	for _, version in ipairs { "3.4", "3.7" } do
		for _, scheme in ipairs { "http", "https" } do
			world.it(("uses gRPC over %s with authentication on etcd %s"):format(scheme, version), function(w)
				local tls, url = scheme == "https" and use_tls(w) or nil, ("%s://%s:2379"):format(scheme, w:address "a")
				start(w, version)
				for _, key in ipairs { "aaaa", "bbbb", "cccc" } do
					assert(cluster.change(url, "/v3/kv/put", { key = key, value = ("A"):rep(1 << 20) }, tls))
				end
				for _, step in ipairs { { "user/add", { name = "root", password = "pw" } }, { "role/add", { name = "root" } },
					{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
					assert(cluster.change(url, "/v3/auth/" .. step[1], step[2], tls))
				end
				local _, refusal = snapshot.open({ endpoints = { url }, api = "/v3", tls = tls }, url)
				assert.matches("gRPC status %d+ %(%a+%): .*user name is empty", refusal)
				world.write(w.root .. "/password", "pw\n")
				w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(w.root .. "/password")
				back_up_over_grpc(w)
			end)
		end
	end

	world.it("uses the gRPC port with etcd.http_port, and the gateway if that port is unusable", function(w)
		w.etcd.http_port = "2378"
		start(w, "3.7")
		back_up_over_grpc(w)
		local url = "http://" .. w:address "a" .. ":2378"
		for _, client_url in ipairs { url, "http://" .. w:address "a" .. ":2377" } do
			local log, source, message = scratch.logged(snapshot.open, { endpoints = { url }, api = "/v3" }, url, { client_url })
			assert(assert(source, message):drain())
			assert.matches(FALLBACK, log[1])
		end
	end)

	world.it("stays out of recordings", function(w)
		start(w, "3.7")
		local value, dir = "confidential", w.root .. "/recording"
		w:must_put("a", "key", value:rep(10))
		w:stop "a"
		w:boot("a", { "--record", dir, verb = "supervise", policy = { keep = "{ interval = 0.5, listen = false }" } })
			:says "saved backup"
		w:stop "a"
		local function grep(text, path) return assert(proc.run { "grep", "-rqF", text, path }).status end
		assert.same({ 0, 0 }, { grep(value, w.root .. "/backups"), grep("/maintenance/status", dir) })
		assert.same({ 1, 1 }, { grep(value, dir), grep(crypto.base64(value), dir) })
	end)
end)
