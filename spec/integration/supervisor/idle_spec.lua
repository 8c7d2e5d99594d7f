-- What supervisors with every feature cost an idle etcd: its log, and how often it hashes.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local http = require "core.http"
local task = require "core.task"
local cluster = require "spec.integration.cluster"
local gateway = require "etcd.gateway"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local PERIOD = 2 -- seconds
local KEEP = "defrag = true, rollout = true, restart_hung = '2m', resize = true, repair = true, verify = " .. PERIOD

-- What etcd logs when the machine is busy.
local SLOW = { "took too long", '"msg":"trace', "slow fdatasync", "waiting for ReadIndex", "heartbeat on time", '"request stats"' }

local function is_slow(line)
	for _, text in ipairs(SLOW) do
		if line:find(text, 1, true) then return true end
	end
end

local function await_comparisons(w, count)
	local before = {}
	for _, name in ipairs(maintained.NAMES) do before[name] = maintained.done(w, name, "verify") end
	for name, done in pairs(before) do
		world.wait(function() return maintained.done(w, name, "verify") >= done + count end, 30, name .. " compares", 0.2)
	end
end

-- Returns what the members log during some comparisons. The spec itself sends them nothing meanwhile.
local function logged(w, comparisons)
	local offsets, lines = {}, {}
	for _, name in ipairs(maintained.NAMES) do offsets[name] = #w.machines[name].run:log() end
	await_comparisons(w, comparisons)
	for name, offset in pairs(offsets) do
		for line in w.machines[name].run:log():sub(offset + 1):gmatch "[^\n]+" do
			if not line:find "^etcd%-bootstrap: " and not is_slow(line) then table.insert(lines, line) end
		end
	end
	return lines
end

local function hashes(w)
	local body = assert(http.request { url = w:client "a" .. "/metrics", tls = w.tls, timeout = 20 }).body
	return tonumber(body:match "\netcd_mvcc_hash_rev_duration_seconds_count (%d+)")
end

-- On a busy host, an election or a timeout may spoil an interval. Whatever the supervisors cause recurs in each.
local function await_quiet(w, comparisons)
	world.wait(function()
		local began, before = task.time(), hashes(w)
		local lines = logged(w, comparisons)
		local count, periods = hashes(w) - before, task.time() // PERIOD - began // PERIOD + 1
		return not lines[1] and count >= 1 and count <= periods,
			("%d hashes in %d periods\n%s"):format(count, periods, table.concat(lines, "\n"))
	end, 30, "etcd logs nothing, and hashes once per period")
end

-- The members' certificates are named "root", so a request that etcd attributed to them would be allowed everything.
local function start(w, binary, token)
	local dir = pki.self_issuing(w, "common_name = 'root'")
	w.etcd.tls = w.etcd.tls:gsub("^{", ("{ probe_cert = '%s/client.crt', probe_key = '%s/client.key',"):format(dir, dir))
	w.policy.exec = ("{ %q, '--logger=zap', '--bcrypt-cost=4', '--auth-token=%s' }"):format(binary, token)
	history.configure(w, "continuous = 0.5, encrypt = { 'cat' }, decrypt = { 'cat' }")
	w.etcd.connect_timeout, w.etcd.probe_timeout = "5", "10"
	for _, name in ipairs(maintained.NAMES) do w:machine(name).env = nil end -- etcd's own election timeout
	maintained.start(w, KEEP)
	kept.says(w, maintained.NAMES, "saved backup")
	await_comparisons(w, 2)
end

local function enable_authentication(w)
	for _, call in ipairs { { "user/add", { name = "root", password = "pw" } }, { "role/add", { name = "root" } },
		{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
		assert(cluster.call(w:client "a", "/v3/auth/" .. call[1], call[2], w.tls, 60))
	end
end

-- Returns a function that reads a key as a supervisor without a login does, and returns whether etcd allowed it.
local function reader(w)
	local via = { endpoints = { w:client "a" }, api = "/v3", tls = w.tls, login = {},
		probes = { { version = assert(cluster.status(w:client "a", w.tls)).version } } }
	return function()
		local response, message, code = gateway.call(via, "/kv/range", { key = "aw==" })
		assert(response or code == "auth", message)
		return response ~= nil
	end
end

local function configure_login(w)
	world.write(w.root .. "/password", "pw\n")
	for _, name in ipairs(maintained.NAMES) do
		local path = w.machines[name].dir .. "/policy.lua"
		world.write(path, (world.read(path):gsub("\ttls = ", ("user = 'root', password_file = '%s/password', tls = "):format(w.root))))
		w.machines[name].run:kill "HUP"
		w.machines[name].run:says "policy reloaded"
	end
end

describe("an idle cluster with client certificates", function()
	for version, jwt in pairs { ["3.4"] = false, ["3.5"] = true, ["3.6"] = false, ["3.7"] = true } do
		world.it(("logs nothing, hashes once per period and lends us no user on etcd %s"):format(version), function(w)
			world.write(w.root .. "/secret", "secret")
			start(w, assert(cluster.binary(version)), jwt and ("jwt,sign-method=HS256,priv-key=%s/secret,ttl=5s"):format(w.root) or "simple")
			await_quiet(w, 3)

			local read = reader(w)
			assert.same({ true, true }, { read(), read() })
			enable_authentication(w)
			if version == "3.4" then world.wait(function() return not read() end, 5, "the last check has lapsed") end
			assert.same({ false, false }, { read(), read() })
			configure_login(w)
			await_comparisons(w, 2)
			await_quiet(w, jwt and 4 or 3) -- a token expires within four
			kept.stop_all(w, "a b c")
		end)
	end
end)
