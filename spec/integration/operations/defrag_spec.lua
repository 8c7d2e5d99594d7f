-- keep.defrag, the `defrag` command and the NOSPACE runbook on real etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local proc = require "core.proc"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local lease = require "etcd.lease"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local function db_size(w, name)
	return tonumber(assert(cluster.status(w:client(name))).dbSize)
end

local function is_fragmented(w, name)
	local status = cluster.status(w:client(name))
	return status and 4 * tonumber(status.dbSizeInUse) < tonumber(status.dbSize)
end

-- Returns the members in the order of their defragmentations, by etcd's own logs, and checks that none overlapped.
local function defragmented(w)
	local events, order = {}, {}
	for _, name in ipairs(maintained.NAMES) do
		for time, message in w.machines[name].run:log():gmatch '"ts":"([^"]+)","caller":"[^"]+","msg":"(%a+) defragment"' do
			events[#events + 1] = { time = time .. #events % 2, name = name, message = message }
		end
	end
	table.sort(events, function(a, b) return a.time < b.time end)
	for i = 1, #events - 1, 2 do
		assert.same({ events[i].name, "finished" }, { events[i + 1].name, events[i + 1].message })
		order[#order + 1] = events[i].name
	end
	return order
end

local function await_passes(w, name, count)
	local function passes() return tonumber(assert(kept.get(w, name, "/metrics")).body:match "turns_total (%d+)") end
	local target = passes() + count
	world.wait(function() return passes() >= target end, 30, name .. " has made more passes")
end

describe("keep.defrag", function()
	world.it("waits for an earlier release's upgrade, then takes one member at a time, the leader last", function(w)
		maintained.start(w, "defrag = { min_size = 2000000 }", 100000000)
		local via = { endpoints = { w:client "a" }, api = "/v3" }
		local seat, leader = lease.new({ lease = 600, prefix = "/etcd-bootstrap/" }, "upgrade"), nil
		-- The holder is paused, because a supervisor takes back a lock in its own name.
		seat.name = kept.others("a b c", w:leader "a b c")[1]
		assert.equal(0, w:beside(seat.name, "pause"):exit())
		assert.is_true(lease.take(seat, via))
		maintained.while_writing(w, function()
			maintained.fill(w, 20)
			maintained.compact(w)
			for _, name in ipairs(maintained.NAMES) do -- each compacts in its own time, and the leader may be the first
				world.wait(function() return is_fragmented(w, name) end, 30, name .. " is fragmented")
			end
			kept.says(w, kept.others("a b c", seat.name), seat.name .. " is upgrading etcd")
			assert.same({}, defragmented(w))
			leader = w:leader "a b c"
			lease.leave(seat, via)
			assert.equal(0, w:beside(seat.name, "resume"):exit())
			for _, name in ipairs(maintained.NAMES) do
				maintained.await(w, name, "defrag")
				assert.is_true(db_size(w, name) < 2000000)
			end
		end)
		assert.equal(leader, world.wait(function() return defragmented(w)[3] end, 20, "etcd has logged all three"))
		assert.matches("transferring leadership to .*defragmenting: ", w.machines[leader].run:log())
		assert.matches("defrag done: defragmented " .. leader, assert(kept.get(w, leader, "/")).body)
		kept.stop_all(w, "a b c")
	end)

	world.it("asks for a compaction under NOSPACE, and restores writes after it", function(w)
		maintained.start(w, "defrag = true")
		maintained.while_writing(w, function()
			local stuck = world.wait(function()
				maintained.fill(w) -- again, if defragmentation alone made room
				for _, name in ipairs(maintained.NAMES) do
					if assert(kept.get(w, name, "/")).body:find "cannot clear NOSPACE.-etcdctl compact as in" then return name end
				end
			end, 60, "a status page asks for a compaction", 0.5)
			await_passes(w, stuck, 4)
			assert.matches('operation_waiting{operation="defrag"} 1', assert(kept.get(w, stuck, "/metrics")).body)
			assert.is_false(w:put("a", "x", "y"))
			assert(cluster.call(w:client "a", "/v3/kv/range", { key = "eA==", revision = 1 }), "history was compacted")
			maintained.compact(w)
		end)
		kept.says(w, maintained.NAMES, "cleared alarm NOSPACE")
		for _, name in ipairs(maintained.NAMES) do assert.is_true(db_size(w, name) < maintained.QUOTA / 2) end
		world.wait(function() return defragmented(w)[4] end, 20, "etcd has logged the defragmentations")
		kept.stop_all(w, "a b c")
	end)
end)

-- Starts a cluster with mutual TLS, exceeds its quota and enables authentication. Returns the environment for etcdctl.
local function full_secure_cluster(w)
	local dir = pki.authority(w.root .. "/pki")
	pki.issue(dir, "node", { w:address "a", w:address "b", w:address "c", "127.0.0.1" })
	world.write(dir .. "/password", "secret\n")
	local tls = { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
	w.scheme, w.tls = "https", tls
	w.etcd = {
		scheme = "'https'", user = "'root'", password_file = ("%q"):format(dir .. "/password"),
		tls = ("{ ca = %q, cert = %q, key = %q, client_auth = true }"):format(tls.ca, tls.cert, tls.key),
	}
	maintained.start(w, "")
	maintained.fill(w)
	local function auth(path, body) assert(cluster.change(w:client "a", "/v3/auth/" .. path, body, tls)) end
	auth("user/add", { name = "root", password = "secret" })
	auth("role/add", { name = "root" })
	auth("user/grant", { user = "root", role = "root" })
	auth("enable", {})
	return {
		ETCDCTL_ENDPOINTS = w:client "a", ETCDCTL_CACERT = tls.ca, ETCDCTL_CERT = tls.cert, ETCDCTL_KEY = tls.key,
		ETCDCTL_USER = "root:secret", ETCDCTL_DIAL_TIMEOUT = "30s", ETCDCTL_COMMAND_TIMEOUT = "30s",
	}
end

-- Masks member names and IDs, sizes and times. Any number of members may raise the alarm.
local function shape(output)
	output = output:gsub("%S+ %(%x+%)", "MEMBER"):gsub("MEMBER, ", "")
	return (output:gsub("[%d.]+ %a?B", "SIZE"):gsub("%d[%d.]*", "N"))
end

describe("the defrag command", function()
	world.it("follows the NOSPACE runbook, with TLS and authentication", function(w)
		local env, steps = full_secure_cluster(w), 0
		local function shell(command)
			command = command:gsub("etcd%-bootstrap (%a+)", ("%s %%1 %s/policy.lua"):format(world.binary, w.machines.a.dir))
			local result = assert(proc.run { "sh", "-ec", command, env = env, timeout = 240 })
			assert.equal(0, result.status, result.stderr)
			return result.stdout
		end
		for command, expected in assert(world.read "docs/runbooks/nospace.md"):gmatch "```console\n%$ ([^\n]+)\n(.-)```" do
			assert.equal(shape(expected), shape(shell(command)))
			steps = steps + 1
		end
		assert.equal(3, steps)
		assert.equal("OK\n", shell "etcdctl put k v")
		assert.equal(3, select(2, shell "etcd-bootstrap defrag":gsub("defragmented", "")), "with a leased lock")
		assert.equal("", shell "etcdctl get /etcd-bootstrap/upgrade")
		kept.stop_all(w, "a b c")
	end)

	world.it("refuses while paused, when it cannot help, and under CORRUPT", function(w)
		local function refuses(status, text)
			local run = w:beside("a", "defrag", { "--timeout", status == 3 and "1" or "60" })
			assert.equal(status, run:exit())
			assert.matches(text, run:log(), 1, true)
		end
		w.etcd.extra = "{ ETCD_QUOTA_BACKEND_BYTES = '4000000' }"
		w:list { "a" }
		refuses(3, "no cluster with quorum")
		w:founded "a"
		assert.equal(0, w:beside("a", "pause"):exit())
		refuses(4, "this node is paused")
		assert.equal(0, w:beside("a", "resume"):exit())
		world.wait(function() return not w:put("a", "k", ("x"):rep(20000)) and not w:health "a" end, 30, "NOSPACE", 0.005)
		refuses(4, "etcdctl compact as in docs/runbooks/nospace.md")
		maintained.compact(w)
		local function alarm(request) return assert(cluster.call(w:client "a", "/v3/maintenance/alarm", request)).alarms end
		alarm { action = "ACTIVATE", alarm = "CORRUPT", memberID = w:members("a").by.a.id }
		refuses(4, "alarm CORRUPT is active")
		assert.equal(2, #alarm { action = "GET" })
	end)
end)
