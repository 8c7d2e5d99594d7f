-- An operator's mistake on real etcd: an invalid policy, a wrong data directory, a wrong port, a wrong etcd package.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local json = require "core.json"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local world = require "spec.integration.world"

local TYPO = { inteval = "2" }
local SECRET = "hunter2-passed-through"

local function metric(w, name, key)
	local response = kept.get(w, name, "/metrics")
	return response and tonumber(response.body:match("\netcd_bootstrap_" .. key .. " (%d+)"))
end

local function await_metric(w, name, key, value)
	world.wait(function() return metric(w, name, key) == value end, 20, ("%s: %s is %d"):format(name, key, value))
end

local function await_ready(w, name)
	world.wait(function() return kept.ready(w, name) end, 30, name .. " is ready")
end

local function await_passes(w, name, count)
	local before = metric(w, name, "turns_total")
	world.wait(function() return metric(w, name, "turns_total") >= before + count end, 20, name .. " keeps checking")
end

local function await_refusal(w, name, text)
	world.wait(function()
		local ready, reason = kept.ready(w, name)
		return not ready and (reason or ""):find(text, 1, true), reason
	end, 20, name .. " reports: " .. text)
	assert.is_falsy(w:health(name))
end

local function failed_jobs(w, name)
	local names = {}
	for _, job in ipairs(kept.status(w, name).supervise.jobs) do
		names[#names + 1] = job.condition == "failed" and job.name or nil
	end
	return table.concat(names, " ")
end

-- Waits until policy_valid, pending_restart and the failed jobs are as expected.
local function await_state(w, name, expected)
	world.await_same(expected, function()
		return { metric(w, name, "policy_valid"), metric(w, name, "pending_restart"), failed_jobs(w, name) }
	end)
end

local function edit(w, name, old, new)
	local path = w.machines[name].dir .. "/policy.lua"
	local text, count = world.read(path):gsub(old, new)
	assert.equal(1, count)
	world.write(path, text)
end

local function power_cut(w, names)
	for name in names:gmatch "%S+" do w:kill(name) end
	world.wait(function() return kept.running(w) == 0 end, 20, "no etcd runs")
end

local function data_dir(w, name, suffix)
	return { data_dir = ("%q"):format(w.machines[name].data .. suffix) }
end

-- Puts a script in etcd's place that waits while the returned file exists.
local function holding_etcd(w)
	local path, hold = w.root .. "/holding-etcd", w.root .. "/hold"
	world.write(path, ('#!/bin/sh\nwhile [ "$1" != --version ] && [ -e %s ]; do sleep 0.1; done\nexec %s "$@"\n'):format(hold, world.etcd))
	world.succeed("chmod", "+x", path)
	w.policy.exec = ("{ %q, '--logger=zap' }"):format(path)
	return hold
end

local function with_store(w)
	w.policy.backup = ("{ to = directory { path = %q }, restore = 'auto' }"):format(w.root .. "/store")
end

local function back_up(w, name)
	local run = w:process("backup", { world.binary, "backup", w.machines[name].dir .. "/policy.lua" })
	assert.equal(0, run:exit(60), run:log())
end

local function remove_member(w, dir)
	local id = assert(datadir.read(datadir.at(dir)).member_id)
	world.wait(function() return cluster.remove(w:client "a", id) end, 30, "the member is removed")
end

local function files_with(dir, text)
	return assert(proc.run { "grep", "-rlF", "--exclude=etcd.env", text, dir, timeout = 20 }).stdout
end

-- Checks that `status` and `diagnose` report the typo once, and whether the cluster has quorum.
local function assert_surveyed(w, quorum)
	for _, verb in ipairs { "status", "diagnose" } do
		local run = w:process(verb, { world.binary, verb, w.machines.a.dir .. "/policy.lua", "--json" })
		assert.equal(2, run:exit(30))
		assert.matches("inteval", run:log())
		local report = assert(json.decode(run:stdout()))
		assert.same({ quorum, "policy-invalid" }, { (report.clusters[1] or {}).quorum, report.problems[1].cause })
		assert.equal(1, select(2, json.encode(report.problems):gsub("inteval", "")))
		assert.not_matches("nothing blocks", run:stdout())
	end
end

describe("an invalid policy", function()
	world.it("is reported after a reload, and intact data starts as it last ran until it is corrected", function(w)
		with_store(w)
		kept.founded(w, "a")
		w:must_put("a", "key", "value")
		assert.equal(1, metric(w, "a", "policy_valid"))
		edit(w, "a", "\tinterval =", "\tinteval =")
		w.machines.a.run:kill "HUP"
		await_metric(w, "a", "policy_valid", 0)
		assert.matches("<h2[^>]*>[^<]*inteval", kept.get(w, "a", "/").body:match "<h2.-</h2>")
		assert.equal("", failed_jobs(w, "a"))

		local taken = assert(metric(w, "a", "last_backup_timestamp_seconds"))
		await_passes(w, "a", 2) -- a pass saves that time
		power_cut(w, "a")
		assert_surveyed(w, nil)
		kept.keep(w, "a", TYPO)
		await_ready(w, "a")
		w:must_get("a", "key", "value")
		await_passes(w, "a", 2)
		await_state(w, "a", { 0, 0, "membership backup" })
		assert.matches("inteval", kept.get(w, "a", "/").body:match "<h2.-</h2>")
		assert.matches("inteval", kept.status(w, "a").supervise.policy_error)
		assert.matches("Last backup: %d", kept.get(w, "a", "/").body)
		assert.same({ taken, taken },
			{ kept.status(w, "a").supervise.last_backup, metric(w, "a", "last_backup_timestamp_seconds") })
		assert_surveyed(w, true)

		local child = kept.child(w, "a")
		edit(w, "a", "\tinteval = 2,\n", "")
		await_metric(w, "a", "policy_valid", 1)
		kept.keeper(w, "a")
		await_state(w, "a", { 1, 0, "" })
		assert.equal(child, kept.child(w, "a"))

		w:stop "a"
		local m = w.machines.a
		assert(os.remove(m.dir .. "/policy.lua"))
		w:process("a", { world.binary, "supervise", m.dir .. "/policy.lua" })
		await_ready(w, "a")
		w:stop "a"
		assert(os.rename(m.data .. "/member", m.data .. "/moved"))
		assert.equal(2, kept.keep(w, "a", TYPO):exit(20))
	end)

	world.it("exits with status 2 if etcd needs a secret, and no state file has one", function(w)
		w:machine("a", { env = { PASSED = SECRET } })
		w.policy.backup = ("{ to = directory { path = %q }, encrypt = { 'env', 'PASSWORD=' .. os.getenv 'PASSED', 'cat' } }")
			:format(w.root .. "/store")
		w.etcd.extra = "{ ETCD_UNUSED_PASSWORD = os.getenv 'PASSED' }"
		kept.founded(w, "a", { keep = ("{ interval = 0.5, rollout = true, listen = '%s:2382' }"):format(w:address "a") })
		await_passes(w, "a", 2)
		await_metric(w, "a", "pending_restart", 0)
		w:stop "a"
		local run = kept.keep(w, "a", TYPO)
		assert.equal(2, run:exit(20))
		assert.matches("ETCD_UNUSED_PASSWORD", run:log())
		assert.equal("", files_with(w.machines.a.data .. ".state", SECRET))
	end)

	world.it("starts the right one of several nodes that share a policy file, for an unprivileged user", function(w)
		local home, path, binary = w.root .. "/home", w.root .. "/shared.lua", w.root .. "/etcd-bootstrap"
		local as_user = proc.uid() == 0 and { "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups" } or {}
		world.succeed("cp", world.binary, binary)
		world.succeed("sh", "-c", 'cp "$(command -v "$0")" "$1"', world.etcd, w.root .. "/etcd")
		world.succeed("install", "-d", "-m", "0777", home)
		world.succeed("chmod", "755", w.root)
		local text = ([[local me = os.getenv "NODE"
			return { discover = static { me, self = me }, exec = { %q }, etcd = { data_dir = %q .. me },
				keep = { interval = 0.5, listen = me .. ":2382" } }]]):format(w.root .. "/etcd", home .. "/")
		local function start(name)
			local argv = table.move({ binary, "supervise", path }, 1, 3, #as_user + 1, { table.unpack(as_user) })
			argv.env = { NODE = w:address(name), HOME = home, XDG_STATE_HOME = false }
			w:process(name, argv)
			await_ready(w, name)
		end
		world.write(path, text)
		for _, name in ipairs { "a", "b" } do
			start(name)
			w:must_put(name, "key", name)
			w:stop(name)
		end
		world.write(path, text:sub(1, -10))
		for _, name in ipairs { "a", "b" } do
			start(name)
			w:must_get(name, "key", name)
		end
		kept.stop_all(w, "a b")
	end)

	world.it("starts neither a removed member nor a replaced cluster", function(w)
		w.etcd.probe_timeout = "2"
		kept.founded(w, "a b c")
		w:stop "c"
		remove_member(w, w.machines.c.data)
		local run = kept.keep(w, "c", TYPO)
		assert.equal(2, run:exit(30))
		assert.matches("was removed", run:log())
		assert.same({ "a b", {} }, { w:members "a".names, w:asides "c" })

		w:list { "a", "b" }
		kept.stop_together(w, "a b")
		run = w:beside("a", "recover", { "--yes" })
		assert.equal(0, run:exit(60), run:log())
		assert.equal(2, kept.keep(w, "a", TYPO):exit(20))
		kept.keep(w, "a")
		await_ready(w, "a")
		kept.keep(w, "b", TYPO)
		await_refusal(w, "b", "was replaced by cluster")
		kept.stop_all(w, "a b")
		assert.not_matches("info: starting ", w.machines.b.run:log())
	end)
end)

describe("a wrong data directory", function()
	world.it("on all nodes loses no write to an automatic restore, and the data can still be moved", function(w)
		with_store(w)
		local hold = holding_etcd(w)
		local id = kept.founded(w, "a b c")
		back_up(w, "a")
		w:must_put("a", "key", "after the backup")
		power_cut(w, "a b c")
		world.write(hold, "") -- a node that sees the quorum of the other two would join without its data
		for name in ("a b c"):gmatch "%S+" do
			kept.keep(w, name, nil, data_dir(w, name, "-typo")):says "starting etcd as it last ran, because"
		end
		assert(os.remove(hold))
		world.invariant(assert.equal, id, w:converge "a b c")
		w:must_get("b", "key", "after the backup")
		await_metric(w, "a", "policy_valid", 0)
		assert.matches("etcd.data_dir", kept.status(w, "a").supervise.policy_error, 1, true)
		edit(w, "a", "%-typo", "")
		await_metric(w, "a", "policy_valid", 1)

		w:stop "c"
		local old = w.machines.c.data
		world.succeed("cp", "-a", old, old .. "-new")
		kept.keep(w, "c", nil, data_dir(w, "c", "-new"))
		await_ready(w, "c")
		assert.equal(1, metric(w, "c", "policy_valid"))
		w:must_put("c", "key", "after the move")
		w:stop "c"
		kept.keep(w, "c") -- the outdated copy
		await_ready(w, "c")
		assert.matches(old .. "-new", kept.status(w, "c").supervise.policy_error, 1, true)

		w:stop "c"
		kept.keep(w, "c", nil, data_dir(w, "c", "-empty")) -- the others have quorum, so it joins as a new member
		await_ready(w, "c")
		assert.equal(1, metric(w, "c", "policy_valid"))
		assert.matches("joins without that data", w.machines.c.run:log(), 1, true)
		w:must_get("c", "key", "after the move")
		kept.stop_all(w, "a b c")
	end)

	world.it("holds back `run`, but not an operator's restore, and the node then starts in the new directory", function(w)
		with_store(w)
		w:founded "a"
		w:must_put("a", "key", "value")
		back_up(w, "a")
		w:stop "a"
		local m, new = w.machines.a, data_dir(w, "a", "-new")
		w:boot("a", { etcd = new }):says("last ran in " .. m.data .. ",", 60)
		w:stop "a"
		local run = w:process("restore", { world.binary, "restore", m.dir .. "/policy.lua", "latest" })
		assert.equal(0, run:exit(120), run:log())
		assert.matches("may be newer than the backup", run:log(), 1, true)
		w:boot("a", { etcd = new })
		w:converge "a"
		w:must_get("a", "key", "value")
		w:stop "a"
	end)

	world.it("blocks an automatic restore by what the backup records, if the node remembers nothing", function(w)
		with_store(w)
		w:founded "a"
		back_up(w, "a")
		w:stop "a"
		local m = w.machines.a
		world.succeed("rm", "-rf", m.data .. ".state", m.dir .. "/.etcd-bootstrap")
		local run = w:boot("a", { etcd = data_dir(w, "a", "-typo") })
		world.await_match("cannot restore automatically[^\n]*" .. m.data:gsub("%p", "%%%0") .. ",", function() return run:log() end)
		assert(os.rename(m.data, m.data .. "-gone"))
		w:converge "a"
		w:stop "a"
	end)
end)

describe("a reload with wrong ports or a wrong scheme", function()
	world.it("leaves a healthy etcd running and ready, despite keep.restart_hung and keep.rollout", function(w)
		w:list { "a", "b", "c" }
		for name in ("a b c"):gmatch "%S+" do
			kept.keep(w, name, { keep = ("{ interval = 0.3, restart_hung = 1, rollout = true, listen = '%s:2382' }"):format(w:address(name)) })
		end
		for name in ("a b c"):gmatch "%S+" do await_ready(w, name) end
		local child, policy = kept.child(w, "a"), world.read(w.machines.a.dir .. "/policy.lua")
		for i, wrong in ipairs { "client_port = 2479, peer_port = 2480", "scheme = 'https', tls = { auto = true }" } do
			world.write(w.machines.a.dir .. "/policy.lua", (policy:gsub("connect_timeout", wrong .. ", %0")))
			w.machines.a.run:kill "HUP"
			world.wait(function() return select(2, w.machines.a.run:log():gsub("policy reloaded", "")) == i end, 20, "a has reloaded")
			await_passes(w, "a", 8)
			await_state(w, "a", { 1, 1, "rollout" })
			await_ready(w, "a")
			assert.equal(child, kept.child(w, "a"))
		end
		kept.stop_all(w, "a b c")
	end)
end)

local V5, V7 = cluster.binary "3.5", cluster.binary "3.7"

describe("an etcd package that skips a minor version", function()
	if not V5 or not V7 then return pending "needs etcd 3.5 and 3.7" end

	local function install(w, binary)
		world.succeed("sh", "-c", 'ln -sf "$(command -v "$0")" "$1"', binary, w.root .. "/etcd")
	end

	local function version(w, name)
		return assert(cluster.status(w:client(name))).version:match "^%d+%.%d+"
	end

	world.it("is not started: the previous binary is, and without that the node waits for the right one", function(w)
		install(w, V5)
		w.policy.exec = ("{ %q }"):format(w.root .. "/etcd")
		kept.founded(w, "a b")
		w:must_put("a", "key", "value")
		install(w, V7)
		kept.stop_together(w, "a b")
		kept.keep(w, "a")
		kept.keep(w, "b")
		w:converge "a b"
		w:stop "b"
		kept.keep(w, "b")
		await_ready(w, "b")
		assert.same({ "3.5", "3.5" }, { version(w, "a"), version(w, "b") })
		world.wait(function() return failed_jobs(w, "b") == "rollout" end, 20, "b reports the package")

		w:stop "b"
		assert(fs.remove(w.machines.b.data .. ".state/etcd.previous"))
		kept.keep(w, "b")
		await_refusal(w, "b", "etcd 3.7")
		install(w, V5)
		await_ready(w, "b")
		w:must_get("b", "key", "value")
		kept.stop_all(w, "a b")
	end)
end)
