-- rollout_spec.lua - pending restarts, keep.rollout and `restart` on real etcd, under a continuous writer.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local task = require "core.task"
local world = require "spec.integration.world"

local NAMES = maintained.NAMES

local function edit(w, names, old, new)
	for _, name in ipairs(names) do
		local path = w.machines[name].dir .. "/policy.lua"
		local text, count = world.read(path):gsub(old, new)
		assert.equal(1, count)
		world.write(path, text)
	end
end

local function reload(w, names)
	for _, name in ipairs(names) do w.machines[name].run:kill "HUP" end
end

local function command(w, name, ...)
	local run = w:process("command", { world.binary, (...), w.machines[name].dir .. "/policy.lua", select(2, ...) })
	return run:exit(120), run:stdout() .. run:log()
end

local function metric(w, name, key)
	return tonumber(assert(kept.get(w, name, "/metrics")).body:match("\netcd_bootstrap_" .. key .. " (%d+)"))
end

local function await_pending(w, names, value)
	for _, name in ipairs(names) do
		world.wait(function() return metric(w, name, "pending_restart") == value end, 40, ("%s: pending_restart is %d"):format(name, value))
	end
end

local function quota(w, name)
	local response = http.request { url = w:client(name) .. "/metrics", tls = w.tls, timeout = 20 }
	return response and tonumber(response.body:match "\netcd_server_quota_backend_bytes (%S+)")
end

local function pids(w)
	return { a = kept.child(w, "a"), b = kept.child(w, "b"), c = kept.child(w, "c") }
end

local function job(w, name)
	for _, report in ipairs(kept.status(w, name).supervise.jobs) do
		if report.name == "rollout" then return report end
	end
end

-- Waits until the rollout has failed on one node and the others wait for it. Returns that node.
local function await_halt(w)
	return world.wait(function()
		local failed, halted = nil, 0
		for _, name in ipairs(NAMES) do
			local report = job(w, name)
			failed = report.condition == "failed" and kept.ready(w, name) and name or failed
			halted = halted + ((report.detail or ""):find "has stopped" and 1 or 0)
		end
		return halted == 2 and failed
	end, 60, "the rollout stops")
end

-- Installs a script that runs the real etcd, which a trial run cannot judge. Returns its path.
local function wrapper(w, body)
	local path = w.root .. "/etcd-wrapper"
	world.write(path .. ".next", ('#!/bin/sh\n[ "$1" != --version ] || exec %s --version\n%s\nexec %s "$@"\n'):format(world.etcd, body, world.etcd))
	world.succeed("chmod", "+x", path .. ".next")
	assert(os.rename(path .. ".next", path))
	return path
end

describe("a rollout", function()
	world.it("applies a changed quota to the followers, then to the leader, and never a bad flag", function(w)
		maintained.start(w, "rollout = true")
		await_pending(w, NAMES, 0)
		local leader = w:leader "a b c"
		local pause = maintained.while_writing(w, function()
			edit(w, NAMES, "8000000", "90000000")
			reload(w, NAMES)
			world.wait(function() return quota(w, leader) == 90000000 end, 60, "the leader has the new quota")
			for _, name in ipairs(NAMES) do assert.equal(90000000, quota(w, name)) end
			maintained.await(w, leader, "rollout")
		end)
		print(("longest write pause: %.2f s"):format(pause))
		w.machines[leader].run:says "transferring leadership"
		await_pending(w, NAMES, 0)

		local before = pids(w)
		edit(w, NAMES, "90000000", "9")
		reload(w, NAMES)
		for _, name in ipairs(NAMES) do w.machines[name].run:says "quota of 9 bytes is too small" end
		edit(w, NAMES, "'9'", "'90000000'")
		edit(w, NAMES, '"%-%-logger=zap"', '"--logger=zap", "--no-such-flag"')
		reload(w, NAMES)
		for _, name in ipairs(NAMES) do w.machines[name].run:says "flag provided but not defined" end
		assert.equal(2, (command(w, "a", "check")))
		world.await_match("no%-such%-flag", function() return job(w, "a").error end)
		assert.matches("rollout: failed: .*no%-such%-flag", (select(2, command(w, "a", "diagnose"))))
		assert.same(before, pids(w))
		kept.kill(before.a, "KILL") -- a crash must not apply it either
		world.wait(function() return kept.child(w, "a") ~= before.a and w:health "a" and kept.ready(w, "a") end, 30,
			"a runs again")
		kept.stop_all(w, "a b c")
	end)

	world.it("restarts the leader although the policy is reloaded every two seconds", function(w)
		maintained.start(w, "rollout = true")
		await_pending(w, NAMES, 0)
		maintained.while_writing(w, function()
			edit(w, NAMES, "8000000", "90000000")
			local reloading = task.spawn(function()
				repeat reload(w, NAMES) until not task.sleep(2)
			end)
			local _ <close> = setmetatable({}, { __close = function() reloading:cancel() end })
			for _, name in ipairs(NAMES) do maintained.await(w, name, "rollout") end
		end)
		for _, name in ipairs(NAMES) do
			assert.same({ 90000000, 1 }, { quota(w, name), maintained.done(w, name, "rollout") })
		end
		kept.stop_all(w, "a b c")
	end)

	world.it("goes back to the previous binary, stops on every node, and continues once that is fixed", function(w)
		w.policy.exec = ("{ %q, '--logger=zap' }"):format(wrapper(w, ""))
		maintained.start(w, "rollout = true", 90000000)
		await_pending(w, NAMES, 0)
		local before = pids(w)
		maintained.while_writing(w, function()
			wrapper(w, "echo 'flag provided but not defined: -x' >&2; exit 2")
			local failed = await_halt(w)
			for _, name in ipairs(kept.others("a b c", failed)) do assert.equal(before[name], kept.child(w, name)) end
			assert.matches("previous", job(w, failed).error)

			w:stop(failed) -- the way back outlasts the supervisor
			w.machines[failed].run = w:process(failed, { world.binary, "supervise", w.machines[failed].dir .. "/policy.lua" })
			world.wait(function() return kept.ready(w, failed) end, 30, failed .. " runs again")
			assert.equal(failed, await_halt(w))

			wrapper(w, "# fixed")
			await_pending(w, NAMES, 0)
		end)
		for _, name in ipairs(NAMES) do assert.not_equal(before[name], kept.child(w, name)) end
		kept.stop_all(w, "a b c")
	end)

	world.it("undoes a change that raises NOSPACE on an idle cluster, clears the alarm and stops", function(w)
		w.policy.exec = ("{ %q, '--logger=zap' }"):format(wrapper(w, ""))
		maintained.start(w, "rollout = true", 90000000)
		await_pending(w, NAMES, 0)
		local before = pids(w)
		wrapper(w, "export ETCD_QUOTA_BACKEND_BYTES=8")
		local failed = await_halt(w)
		assert.matches("NOSPACE", job(w, failed).error)
		assert.same({ 0, 90000000 }, { maintained.done(w, failed, "rollout"), quota(w, failed) })
		for _, name in ipairs(kept.others("a b c", failed)) do assert.equal(before[name], kept.child(w, name)) end
		for _, name in ipairs(NAMES) do w:must_put(name, "key", "value") end
		kept.stop_all(w, "a b c")
	end)

	world.it("restarts a member that is locked out because it has not loaded the new CA", function(w)
		local old, new = pki.self_issuing(w), pki.authority(w.root .. "/new-ca")
		w.etcd.connect_timeout = "5"
		maintained.start(w, "rollout = false", 90000000)
		local before = pids(w)
		world.write(old .. "/ca.crt", world.read(old .. "/ca.crt") .. world.read(new .. "/ca.crt"))
		world.write(old .. "/ca.key", world.read(new .. "/ca.key"))
		for _, name in ipairs { "a", "b" } do
			assert(os.remove(w.machines[name].data .. ".state/node.crt"))
			kept.kill(before[name], "KILL")
		end
		world.wait(function() return w:health "a" and not kept.ready(w, "c") end, 60, "c is locked out")
		edit(w, { "c" }, "rollout = false", "rollout = true")
		reload(w, { "c" })
		maintained.await(w, "c", "rollout")
		w:converge "a b c"
		kept.stop_all(w, "a b c")
	end)

	world.it("goes back if etcd runs but does not become healthy, also with a configuration file", function(w)
		local file = w:machine "a".dir .. "/etcd.yaml"
		w.policy.output, w.policy.exec = ("{ [%q] = 'yaml' }"):format(file), ("{ %q, '--config-file', %q }"):format(
			wrapper(w, ("! grep -q 70000000 %s || exec sleep 600"):format(file)), file)
		w.etcd.extra = "{ ETCD_QUOTA_BACKEND_BYTES = '90000000' }"
		kept.founded(w, "a", { keep = ("{ interval = 0.5, listen = '%s:2382', rollout = { timeout = 3 } }"):format(w:address "a") })
		await_pending(w, { "a" }, 0)
		edit(w, { "a" }, "90000000", "70000000")
		edit(w, { "a" }, "timeout = 3", "timeout = 4")
		reload(w, { "a" })
		world.wait(function() return job(w, "a").condition == "failed" and kept.ready(w, "a") end, 60, "a goes back")
		assert.equal(90000000, quota(w, "a"))
		kept.stop_all(w, "a")
	end)

	world.it("replaces the CA, and keeps the old certificates if the files are replaced at once", function(w)
		local old, new = pki.self_issuing(w), pki.authority(w.root .. "/new-ca")
		w.etcd.connect_timeout = "5" -- includes the TLS handshake, on a busy host
		maintained.start(w, "rollout = true", 90000000)
		await_pending(w, NAMES, 0)
		local old_ca, new_ca, first = world.read(old .. "/ca.crt"), world.read(new .. "/ca.crt"), pids(w)
		local function certificate(name) return world.read(w.machines[name].data .. ".state/node.crt") end
		local issued = { a = certificate "a", b = certificate "b", c = certificate "c" }
		world.write(w.root .. "/both.crt", old_ca .. new_ca)
		w.tls.ca = w.root .. "/both.crt"

		world.write(old .. "/ca.key", world.read(new .. "/ca.key"))
		world.write(old .. "/ca.crt", new_ca)
		for _, name in ipairs(NAMES) do w.machines[name].run:says "does not trust" end
		local _, diagnosis = command(w, "a", "diagnose")
		assert.no_matches("etcd is not running", diagnosis)
		assert.no_matches("etcd%-bootstrap recover", diagnosis)
		assert.same({ first, issued.a }, { pids(w), certificate "a" })

		local pause = maintained.while_writing(w, function()
			world.write(old .. "/ca.crt", old_ca .. new_ca)
			for _, name in ipairs(NAMES) do
				world.wait(function() return certificate(name) ~= issued[name] end, 90, name .. " has a certificate of the new CA")
			end
			for _, name in ipairs(NAMES) do maintained.await(w, name, "rollout") end
			pki.issue(new, "client", { "127.0.0.1" })
			w.tls.cert, w.tls.key = new .. "/client.crt", new .. "/client.key"
			world.write(old .. "/ca.crt", new_ca)
			for _, name in ipairs(NAMES) do
				world.wait(function() return maintained.done(w, name, "rollout") == 2 end, 60, name .. " has dropped the old CA")
			end
		end)
		print(("longest write pause: %.2f s"):format(pause))
		assert.equal(0, (command(w, "a", "status")))
		kept.stop_all(w, "a b c")
	end)
end)

describe("a pending restart", function()
	world.it("is not caused by a second `run` that rewrites the member list", function(w)
		local file = w:machine "a".dir .. "/etcd.yaml"
		w.policy.output, w.policy.exec = ("{ [%q] = 'yaml' }"):format(file), ("{ %q, '--config-file', %q }"):format(world.etcd, file)
		w:founded "a"
		assert.matches("wrote output", (select(2, command(w, "a", "run", "--no-exec"))))
		assert.is_false(json.decode((select(2, command(w, "a", "status", "--json")))).pending_restart)
		w:stop "a"
	end)
end)

describe("the restart command", function()
	world.it("waits its turn, applies a pending change to the local member alone, and reports a failure", function(w)
		maintained.start(w, "", 90000000)
		local leader = w:leader "a b c"
		local other, before = kept.others("a b c", leader)[1], pids(w)
		assert.is_false(json.decode((select(2, command(w, leader, "status", "--json")))).pending_restart)
		edit(w, { leader }, "90000000", "70000000")
		assert.matches("pending restart: ETCD_QUOTA_BACKEND_BYTES", (select(2, command(w, leader, "status"))))
		reload(w, { leader })
		await_pending(w, { leader }, 1)
		assert.matches("[Pp]ending restart", kept.get(w, leader, "/").body)

		command(w, leader, "pause")
		assert.equal(4, (command(w, leader, "restart")))
		command(w, leader, "resume")
		kept.kill(before[other], "STOP")
		local status, output = command(w, leader, "restart", "--timeout", "10")
		kept.kill(before[other], "CONT")
		assert.same({ 3, before }, { status, pids(w) }, output)

		maintained.while_writing(w, function()
			assert.equal(0, (command(w, leader, "restart")))
			assert(cluster.call(w:client(leader), "/v3/kv/range", { key = "aw==" }, nil, 20)) -- no retry: it must serve now
		end)
		assert.same({ 70000000, before[other] }, { quota(w, leader), kept.child(w, other) })

		local restarted = kept.child(w, leader)
		edit(w, { leader }, '"%-%-logger=zap"', '"--no-such-flag"')
		status, output = command(w, leader, "restart")
		assert.same({ 1, restarted }, { status, kept.child(w, leader) }, output)
		assert.matches("no%-such%-flag", output)
		world.wait(function() return kept.ready(w, leader) end, 20, leader .. " is ready")
		kept.stop_all(w, "a b c")
		assert.matches("needs a running supervisor", (select(2, command(w, leader, "restart"))))
	end)
end)
