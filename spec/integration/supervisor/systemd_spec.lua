-- systemd_spec.lua - the packaged unit and examples/etcd-supervised.service under a real systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local systemd = require "spec.integration.systemd"
local world = require "spec.integration.world"

local PACKAGED = "tools/packaging/etcd-bootstrap.service"
local SANDBOXED = { "\nUid:\t[1-9]", "\nCapBnd:\t0+\n", "\nNoNewPrivs:\t1", "\nSeccomp:\t2" } -- in /proc/PID/status

-- What differs from the unit: where its lines go, and how long a test waits for it.
local DROP_IN = [[
[Service]
StandardError=append:%s
RestartSec=0.2
]]

local FILL_QUEUE = [[
import socket, sys
try:
	while True:
		with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as s: s.sendto(b"X=1", socket.MSG_DONTWAIT, sys.argv[1])
except BlockingIOError: pass
]]

-- A machine `a` whose systemd has the unit -> functions that run systemctl, write the policy and run any command
local function machine(w, unit)
	local dir, address = w:machine "a".dir, w:address "a"
	world.succeed("mkdir", "-p", dir .. "/units/etcd.service.d")
	world.write(dir .. "/units/etcd.service", world.read(unit or PACKAGED))
	local etcd = world.succeed("sh", "-c", "command -v " .. world.etcd):gsub("%s+$", "")
	local enter, run = systemd.boot(w, "a", etcd)
	world.write(dir .. "/units/etcd.service.d/test.conf", DROP_IN:format(run.err))

	local function systemctl(...) return enter("systemctl", ...) end
	assert.equal(0, systemctl("daemon-reload").status)
	local function policy(more)
		world.write(dir .. "/etc/etcd-bootstrap.lua", ([[return {
			discover = static { { id = "a", address = %q }, self = "a" }, output = { ["/run/etcd/etcd.env"] = "env" },
			exec = { %q, "--logger=zap" }, interval = 0.2,
			keep = { interval = 0.5, lease = 2, listen = "%s:2382", stop_timeout = 2 }, %s
		}]]):format(address, "/usr/local/bin/" .. etcd:match "[^/]+$", address, more or ""))
	end
	return systemctl, policy, enter
end

-- A property of the unit.
local function show(systemctl, name)
	return (systemctl("show", "etcd", "--value", "-p", name).stdout:gsub("\n$", ""))
end

-- The processes of the unit's group, by their names.  Their ids are aligned.
local function processes(systemctl)
	local names = {}
	for name in systemctl("status", "etcd", "--no-pager").stdout:gmatch "[├└]─ *%d+ \"?([^%s\"]+)" do
		names[#names + 1] = name:match "[^/]+$"
	end
	table.sort(names)
	return table.concat(names, " ")
end

-- The supervisor also has short-lived children.
local function await_one_etcd(systemctl)
	world.await_match("^etcd%S* etcd%-bootstrap$", function() return processes(systemctl) end)
end

local function drop_in(w, systemctl, settings)
	world.write(w:machine "a".dir .. "/units/etcd.service.d/user.conf", "[Service]\n" .. settings .. "\n")
	assert.equal(0, systemctl("daemon-reload").status)
end

local function await_state(systemctl, state)
	world.wait(function() return show(systemctl, "ActiveState") == state end, 20, "the unit is " .. state, 0.2)
end

-- Returns whether `systemctl reload` succeeds. It must return, and leave the unit active.
local function reloads(enter)
	local status = enter("timeout", "60", "systemctl", "reload", "etcd").status
	assert.not_equal(124, status, "systemctl reload hangs")
	assert.equal("active\n", enter("systemctl", "is-active", "etcd").stdout)
	return status == 0
end

-- The only member loses quorum by the addition of a voter that never starts.
local function lose_quorum(w)
	world.wait(function() return cluster.add(w:client "a", w:peer "b", false) end, 20, "a adds b")
	world.wait(function() return not kept.ready(w, "a") end, 20, "a has no quorum")
end

local function start_with_mistyped_peer(w, systemctl, policy)
	policy(("discover = static { %q, %q, self = %q }"):format(w:address "a", w:address "mistyped", w:address "a"))
	assert.equal(0, systemctl("start", "--no-block", "etcd").status)
	world.wait(function() return show(systemctl, "StatusText"):find "^boot: .*1 of 2" end, 10, "a waits", 0.2)
end

local function etcd_pid(systemctl, enter)
	return enter("pgrep", "--oldest", "--parent", show(systemctl, "MainPID")).stdout:match "%d+"
end

local function policy_valid(w)
	return tonumber(assert(kept.get(w, "a", "/metrics")).body:match "\netcd_bootstrap_policy_valid (%d)")
end

local function count(text, plain) return select(2, text:gsub(plain:gsub("%p", "%%%0"), "")) end

describe("every complete unit that is shipped or rendered", function()
	it("keeps etcd running when the OOM killer ends another of its processes", function()
		local units = 0
		local paths = world.succeed("grep", "-rlI", "--exclude=*.timer", "WantedBy=", "examples", "lua", "tools/packaging")
		for path in paths:gmatch "[^\n]+" do
			assert.matches("\n *OOMPolicy=continue\n", world.read(path), nil, nil, path)
			units = units + 1
		end
		assert.is_true(units >= 6)
	end)
end)

describe("under systemd", function()
	world.it("the example unit starts, reloads and stops", function(w)
		local systemctl, policy, enter = machine(w, "examples/etcd-supervised.service")
		policy()
		assert.equal(0, systemctl("start", "etcd").status)
		assert.is_true((kept.ready(w, "a")))
		assert.is_true(reloads(enter))
		policy "no_such_key = 1"
		assert.is_false(reloads(enter))
		assert.equal("continue", show(systemctl, "OOMPolicy"))
		assert.equal(0, systemctl("stop", "etcd").status)
		assert.equal("success", show(systemctl, "Result"))
		w:stop "a"
	end)

	world.it("the packaged unit runs a minimal policy in a sandbox that does not bind-mount the data directory", function(w)
		local systemctl = machine(w)
		local dir, address = w:machine "a".dir, w:address "a"
		world.succeed("sh", "-c", 'cp "$(command -v "$0")" "$1"', world.etcd, dir .. "/usr/local/bin/etcd")
		world.write(dir .. "/etc/etcd-bootstrap.lua", ([[return {
			discover = static { %q, self = %q }, keep = { listen = "%s:2382" },
		}]]):format(address, address, address))
		assert.equal(0, systemctl("enable", "--now", "etcd").status)
		assert.is_true((kept.ready(w, "a")))
		local process = ("/proc/%s/root/proc/%s/"):format(world.read(dir .. "/pid"):match "%d+", show(systemctl, "MainPID"))
		local status, mounts = world.read(process .. "status"), world.read(process .. "mountinfo")
		for _, line in ipairs(SANDBOXED) do assert.matches(line, status) end
		assert.matches(" /etc ro,", mounts)
		assert.equal("continue", show(systemctl, "OOMPolicy"))
		assert.is_nil(mounts:find(" /var/lib/etcd ", 1, true))
		assert.equal(0, systemctl("stop", "etcd").status)
		w:stop "a"
	end)

	world.it("the packaged unit's sandbox allows a replay into a scratch etcd, with the packaged etcdutl", function(w)
		local systemctl = machine(w)
		local dir = w:machine "a".dir
		w:founded "b"
		w:must_put("b", "k", "v")
		w:stop "b"
		world.succeed("install", "-m", "0644", w:machine "b".data .. "/member/snap/db", dir .. "/etc/source.db")
		world.succeed("sh", "-c", 'cp "$(command -v "$0")" "$1" && install -D "$(command -v etcdutl)" "$2"', world.etcd,
			dir .. "/usr/local/bin/etcd", dir .. "/usr/local/libexec/etcd-bootstrap/etcdutl")
		world.write(dir .. "/etc/replay.lua", [[
			local dir = "/var/lib/etcd/" .. ("long"):rep(50)
			local scratch <close> = assert(require "restore.scratch_etcd".start("/etc/source.db", dir, "/usr/local/bin/etcd"))
			assert(scratch:revision() == 2 and scratch:finish())]])
		world.write(dir .. "/units/etcd.service.d/replay.conf", "[Service]\nType=oneshot\nRestart=no\nWatchdogSec=0\n"
			.. "ExecStart=\nExecStart=/usr/local/bin/etcd-bootstrap lua /etc/replay.lua\n")
		assert.equal(0, systemctl("daemon-reload").status)
		assert.equal(0, systemctl("start", "etcd").status)
		assert.is_true(w:exists("a", "var/lib/etcd/" .. ("long"):rep(50) .. "/member/snap/db"))
		w:stop "a"
	end)

	world.it("the packaged unit runs an example policy with its output and hosts file", function(w)
		local systemctl = machine(w)
		local dir, address = w:machine "a".dir, w:address "a"
		world.succeed("sh", "-c", 'cp "$(command -v "$0")" "$1"', world.etcd, dir .. "/usr/local/bin/etcd")
		world.write(dir .. "/etc/etcd-bootstrap.lua", (world.read "examples/known-members.lua":gsub("static %b{},",
			('static { %q, self = %q }, keep = { interval = 0.5, listen = "%s:2382" },'):format(address, address, address))))
		assert.equal(0, systemctl("start", "etcd").status)
		assert.matches("ETCD_NAME=" .. address, world.read(dir .. "/run/etcd/etcd.env"), 1, true)
		world.wait(function() return world.read(dir .. "/run/etcd/hosts") end,
			20, "the hosts file is written")
		assert.equal(0, systemctl("stop", "etcd").status)
		w:stop "a"
	end)

	world.it("the unit starts when etcd is a voter, is reloaded, and stops in order", function(w)
		local systemctl, policy, enter = machine(w)
		policy()
		local started = systemctl("start", "etcd")
		assert.same({ 0, "" }, { started.status, started.stderr })
		assert.is_true((kept.ready(w, "a")))
		assert.equal("active", show(systemctl, "ActiveState"))
		assert.matches("^run", show(systemctl, "StatusText"))
		await_one_etcd(systemctl)
		local id, main = w:converge "a", show(systemctl, "MainPID")

		for _, invalid in ipairs { "no_such_key = 1", "}", 'etcd = { data_dir = "/var/lib/other" }' } do
			policy(invalid)
			assert.is_false(reloads(enter), invalid)
			assert.equal(0, policy_valid(w))
			assert.matches("policy rejected: ", show(systemctl, "StatusText"))
		end
		policy "etcd = { extra = { ETCD_SNAPSHOT_COUNT = \"1000\" } }"
		assert.is_true(reloads(enter))
		assert.same({ 1, 1 }, { policy_valid(w), count(w.machines.a.run:log(), "policy reloaded") })
		assert.equal(main, show(systemctl, "MainPID"))
		world.invariant(assert.equal, id, w:converge "a")

		assert.equal(0, systemctl("stop", "etcd").status)
		assert.same({ "inactive", "success", "0", "" }, { show(systemctl, "ActiveState"), show(systemctl, "Result"),
			show(systemctl, "ExecMainStatus"), processes(systemctl) })
		w:stop "a"
	end)

	world.it("after a power cut with an invalid policy, etcd starts from its last good launch in the sandbox", function(w)
		local systemctl, policy, enter = machine(w)
		local dir = w:machine "a".dir
		policy()
		assert.equal(0, systemctl("start", "etcd").status)
		w:must_put("a", "k", "v")
		world.wait(function() return (world.read(dir .. "/var/lib/etcd.state/memory.json") or ""):find '"last_good"' end, 20,
			"the launch is recorded")
		policy "no_such_key = 1"
		assert.is_false(reloads(enter))
		w:stop "a"
		world.succeed("rm", "-r", dir .. "/run", dir .. "/pid")

		systemctl, policy, enter = machine(w)
		assert.equal(0, enter("timeout", "100", "systemctl", "start", "etcd").status)
		w:must_get("a", "k", "v")
		assert.equal(0, policy_valid(w))
		assert.matches("no_such_key", kept.get(w, "a", "/").body)
		local status = enter("cat", ("/proc/%s/status"):format(etcd_pid(systemctl, enter))).stdout
		for _, line in ipairs(SANDBOXED) do assert.matches(line, status) end
		assert.is_false(reloads(enter))
		policy()
		assert.is_true(reloads(enter))
		assert.equal(1, policy_valid(w))
		w:stop "a"
	end)

	world.it("a reload returns without quorum, also with the unit or the supervisor of an earlier release", function(w)
		local systemctl, policy, enter = machine(w)
		local run = w.machines.a.run
		policy()
		assert.equal(0, systemctl("start", "etcd").status)
		lose_quorum(w)
		assert.is_true(reloads(enter))
		policy "no_such_key = 1"
		assert.is_false(reloads(enter))

		-- A package upgrade installs the new unit and leaves the old supervisor running, which writes no result.
		policy()
		assert(fs.remove(w:machine "a".dir .. "/run/etcd/etcd-bootstrap.reload"))
		assert.equal(0, systemctl("reload", "etcd").status)
		run:says "cannot confirm it"
		world.wait(function() return count(run:log(), "policy reloaded") == 2 end, 10, "the policy is reloaded")

		drop_in(w, systemctl, "ExecReload=\nExecReload=/bin/kill -HUP $MAINPID")
		for total = 3, 4 do
			await_state(systemctl, "active")
			assert.equal(0, systemctl("reload", "etcd").status)
			world.wait(function() return count(run:log(), "policy reloaded") == total end, 10, "the policy is reloaded")
		end
		await_state(systemctl, "active")
		w:stop "a"
	end)

	world.it("a node that waits for a mistyped address reads the correction, and the journal has priorities", function(w)
		local systemctl, policy, enter = machine(w)
		local function journal(priority) return enter("journalctl", "-u", "etcd", "-o", "cat", "-p", priority).stdout end
		assert.equal(0, systemctl("start", "systemd-journald").status)
		drop_in(w, systemctl, "StandardOutput=journal\nStandardError=journal")
		start_with_mistyped_peer(w, systemctl, policy)

		policy "no_such_key = 1"
		world.wait(function() return journal "err":find "etcd%-bootstrap: error: [^\n]*no_such_key" end, 20, "an error", 0.2)
		assert.equal("activating", show(systemctl, "ActiveState"))
		policy()
		assert.is_true(reloads(enter))
		assert.is_true((kept.ready(w, "a")))

		assert.equal(0, enter("kill", "-KILL", etcd_pid(systemctl, enter)).status)
		world.wait(function() return journal "warning":find "etcd%-bootstrap: warn: [^\n]*Retrying" end, 20, "a warning", 0.2)
		assert.not_matches("etcd%-bootstrap: info: ", journal "warning")
		assert.not_matches("etcd%-bootstrap: warn: ", journal "err")
		assert.matches("\netcd%-bootstrap: info: policy reloaded\n", journal "info")
		w:stop "a"
	end)

	world.it("the unit becomes active although systemd's queue was full when etcd became ready", function(w)
		local systemctl, policy = machine(w)
		local dir = w:machine "a".dir
		local init = world.read(dir .. "/pid"):match "%d+"
		start_with_mistyped_peer(w, systemctl, policy)
		kept.kill(init, "STOP")
		world.succeed("python3", "-c", FILL_QUEUE, dir .. "/run/systemd/notify")
		policy()
		world.wait(function() return kept.ready(w, "a") end, 20, "a is ready")
		w.machines.a.run:says "cannot notify systemd"
		kept.kill(init, "CONT")
		await_state(systemctl, "active")
		w:stop "a"
	end)

	world.it("a trial run finds malformed settings beside the running etcd, and leaves its sockets alone", function(w)
		local systemctl, policy, enter = machine(w)
		local socket, etcd = w:machine "a".dir .. "/run/etcd/metrics:0", "/usr/local/bin/" .. world.etcd:match "[^/]+$"
		local function settings(variable, flag)
			policy(('exec = { %q, "--logger=zap", %s }, etcd = { extra = { ETCD_LISTEN_METRICS_URLS = %q, %s } }')
				:format(etcd, flag or "", ("http://%s:2381,unix://metrics:0"):format(w:address "a"), variable or ""))
		end
		drop_in(w, systemctl, "WorkingDirectory=/run/etcd")
		settings()
		assert.equal(0, systemctl("start", "etcd").status)
		local child = etcd_pid(systemctl, enter)
		local inode = world.wait(function() return fs.stat(socket) end, 10, "etcd serves its metrics").inode
		for reason, mistake in pairs {
			['invalid value "10k" for flag -snapshot-count'] = { nil, '"--snapshot-count=10k"' },
			["error parsing CompactionRetention"] = { 'ETCD_AUTO_COMPACTION_RETENTION = "1d"' },
		} do
			settings(mistake[1], mistake[2])
			local restart = enter("/usr/local/bin/etcd-bootstrap", "restart", "--timeout", "60")
			assert.matches("would not start: " .. reason, restart.stderr, 1, true)
			assert.equal(child, etcd_pid(systemctl, enter))
			assert.equal(inode, assert(fs.stat(socket)).inode)
		end
		w:stop "a"
	end)

	world.it("a supervisor that is killed, or hangs, is started again, with one etcd and the same data", function(w)
		local systemctl, policy = machine(w)
		drop_in(w, systemctl, "WatchdogSec=8\nTimeoutAbortSec=1")
		policy()
		assert.equal(0, systemctl("start", "etcd").status)
		local before = w:members("a").ids
		for n, signal in ipairs { "KILL", "STOP" } do
			assert.equal(0, systemctl("kill", "--kill-who=main", "--signal=" .. signal, "etcd").status)
			world.wait(function()
				return show(systemctl, "NRestarts") == tostring(n) and show(systemctl, "ActiveState") == "active"
			end, 60, "the unit is active again after " .. signal)
			await_one_etcd(systemctl)
			assert.equal(before, w:members("a").ids)
		end
		assert.equal(0, systemctl("stop", "etcd").status)
		w:stop "a"
	end)

	world.it("an invalid policy on an empty node is not tried again, and an etcd that hangs is killed in time", function(w)
		local systemctl, policy = machine(w)
		policy "no_such_key = 1"
		assert.not_equal(0, systemctl("start", "etcd").status)
		assert.same({ "failed", "2", "0" }, { show(systemctl, "ActiveState"), show(systemctl, "ExecMainStatus"), show(systemctl, "NRestarts") })

		policy()
		assert.equal(0, systemctl("start", "etcd").status)
		assert.equal(0, systemctl("kill", "--kill-who=all", "--signal=STOP", "etcd").status)
		assert.equal(0, systemctl("kill", "--kill-who=main", "--signal=CONT", "etcd").status)
		assert.equal(0, systemctl("stop", "etcd").status)
		w.machines.a.run:says "sending SIGKILL"
		assert.same({ "137", "" }, { show(systemctl, "ExecMainStatus"), processes(systemctl) })
		w:stop "a"
	end)
end)
