-- The etcdctl commands in the advice, run unchanged in a shell.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

local PASSWORD = [[pa:ss "$word']]

-- Requires client certificates. The paths need quoting.
local function require_certificates(w)
	local dir = pki.authority(w.root .. "/our pki")
	pki.issue(dir, "server", { w:address "a", w:address "b", w:address "spare", "127.0.0.1" })
	pki.issue(dir, "it's a client", { "client" }, "clientAuth")
	w.scheme = "https"
	w.tls = { ca = dir .. "/ca.crt", cert = dir .. "/it's a client.crt", key = dir .. "/it's a client.key" }
	w.policy.output = function(node) return ("{ [%q] = 'shell' }"):format(node.output) end
	w.etcd.scheme = '"https"'
	w.etcd.tls = ("{ ca = %q, cert = %q, key = %q, probe_cert = %q, probe_key = %q, client_auth = true }")
		:format(w.tls.ca, dir .. "/server.crt", dir .. "/server.key", w.tls.cert, w.tls.key)
end

local function name_user(w)
	world.write(w.root .. "/root password", PASSWORD .. "\r\n")
	w.etcd.user, w.etcd.password_file = '"root"', ("%q"):format(w.root .. "/root password")
end

local function enable_authentication(w)
	local function auth(path, body) assert(cluster.change(w:client "a", "/v3/auth/" .. path, body, w.tls)) end
	auth("user/add", { name = "root", password = PASSWORD })
	auth("role/add", { name = "root" })
	auth("user/grant", { user = "root", role = "root" })
	auth("enable", {})
end

local function raise(w, alarm)
	assert(cluster.call(w:client "a", "/v3/maintenance/alarm",
		{ action = "ACTIVATE", alarm = alarm, memberID = w:members("a").by.a.id }, w.tls))
end

local function problems(w)
	local run = w:beside("a", "status", { "--json" })
	run:exit()
	return json.decode(run:stdout()).problems
end

local function diagnose(w)
	local run = w:beside("a", "diagnose")
	run:exit()
	return run:stdout()
end

-- Waits until `get` returns a text with that etcdctl command, and returns the command.
local function printed(words, get)
	return world.wait(function()
		local text = get()
		assert.not_matches(PASSWORD, text, 1, true)
		for command in text:gmatch "`([^`]*)`" do
			if command:find("etcdctl " .. words, 1, true) then return command end
		end
		return nil, text
	end, 20, "a command for " .. words)
end

local function advised(w, words)
	return printed(words, function() return diagnose(w) end)
end

-- The shell has variables for another cluster. A busy host needs longer for a login than etcdctl waits by default.
local function run(command)
	local result = assert(proc.run { "sh", "-c", command, timeout = 120,
		env = { ETCDCTL_ENDPOINTS = "http://127.0.0.1:9", ETCDCTL_DIAL_TIMEOUT = "20s" } })
	assert.equal(0, result.status, command .. "\n" .. result.stderr)
	return result.stdout
end

local function fill(w)
	w.etcd.extra = ("{ ETCD_QUOTA_BACKEND_BYTES = '%d' }"):format(maintained.QUOTA)
	kept.founded(w, "a")
	maintained.fill(w)
end

local function assert_defrag_clears_alarm(w)
	assert.matches("cleared alarm NOSPACE", history.command(w, "a", 0, "defrag"))
	world.wait(function() return not tables.find(problems(w), "cause", "alarm") end, 20, "no alarm is listed")
end

describe("a printed etcdctl command", function()
	world.it("frees the space under NOSPACE, with client certificates and authentication", function(w)
		require_certificates(w)
		name_user(w)
		fill(w)
		enable_authentication(w)
		local command = advised(w, "compact")
		assert.equal(command, printed("compact", function()
			return (tables.find(kept.status(w, "a").problems, "cause", "alarm") or {}).advice or ""
		end))
		assert.matches("compacted revision", run(command))
		assert_defrag_clears_alarm(w)
	end)

	world.it("frees the space under NOSPACE, with issued certificates", function(w)
		pki.self_issuing(w)
		fill(w)
		run(advised(w, "compact"))
		assert_defrag_clears_alarm(w)
	end)

	world.it("frees the space under NOSPACE, with etcd's automatic certificates", function(w)
		w.scheme, w.tls, w.etcd.scheme, w.etcd.tls = "https", { verify = false }, '"https"', "{ auto = true }"
		fill(w)
		run(advised(w, "compact"))
		assert_defrag_clears_alarm(w)
	end)

	world.it("compares the members and clears CORRUPT", function(w)
		require_certificates(w)
		name_user(w)
		w:founded "a b"
		raise(w, "CORRUPT")
		enable_authentication(w)
		local hashes = run(advised(w, "endpoint hashkv"))
		for name in ("a b"):gmatch "%S" do assert.matches(w:client(name), hashes, 1, true) end
		run(advised(w, "alarm disarm"))
		assert.same({}, problems(w))
	end)

	world.it("writes a deleted database again", function(w)
		require_certificates(w)
		name_user(w)
		w.etcd.extra = "{ ETCD_SNAPSHOT_COUNT = '5' }" -- without a snapshot, the WAL is enough for a restart
		w:founded "a"
		for i = 1, 10 do w:must_put("a", "k", tostring(i)) end
		enable_authentication(w)
		assert(os.remove(w.machines.a.data .. "/member/snap/db"))
		run(advised(w, "defrag"))
		assert.same({}, problems(w))
	end)

	world.it("updates the peer URL of one of two voters", function(w)
		require_certificates(w)
		name_user(w)
		w:founded "a b"
		enable_authentication(w)
		w:kill "b"
		w.machines.b.address = w:address "spare"
		w:list { "a", "b" }
		w:boot "b"
		local command = advised(w, "member update")
		world.wait(function() return pcall(run, command) end, 10, command) -- etcd refuses it for 5 s after a connection
		world.await_same({}, function() return problems(w) end)
	end)
end)
