-- pid_one_spec.lua - stopping a container. The kernel drops a signal that PID 1 neither handles nor blocks.
--
-- Invariant: once the entrypoint's shell runs, a single SIGTERM ends the container without SIGKILL. The supervisor exits
-- with status 0, an interrupted command never does, and the member starts again with its acknowledged writes.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local pid_namespace = require "spec.integration.pid_namespace"
local task = require "core.task"
local world = require "spec.integration.world"

local ENTRYPOINT = world.here .. "/tools/packaging/entrypoint"
local ROUNDS = 12

-- The image's files: our binary on PATH, and the node's policy in the place of sky-uk's.
local IMAGE = [[
examples=/usr/local/share/doc/etcd-bootstrap/examples
mount -t tmpfs none /usr/local/share; mount -t tmpfs none /run
mkdir -p $examples; cp "$1" $examples/sky-uk.lua; ln -s "$0" /run/etcd-bootstrap
PATH=/run:$PATH; shift; exec "$@"
]]

local function start(w, arguments, env)
	local argv = pid_namespace.wrap("sh", "-ec", IMAGE, world.binary, w.machines.a.dir .. "/policy.lua", ENTRYPOINT,
		table.unpack(arguments))
	argv.env = env
	return w:process("a", argv)
end

-- Returns the PID 1 of a run as soon as `holds` is true of it.
local function await(run, holds)
	return world.wait(function()
		local pid = pid_namespace.pid(run)
		return pid and holds(run, pid) and pid
	end, 20, "the container has reached the chosen step", 0)
end

local function shell_runs(_, pid)
	local words = world.read(("/proc/%s/cmdline"):format(pid)) or ""
	return words ~= "" and not words:find "mount %-t" and not words:find "^/usr/bin/env"
end

local function starts_etcd(run)
	return run:log():find("starting " .. world.etcd, 1, true)
end

-- A shell that is already running sends the signal, because starting `kill` takes longer than most steps of a start.
local function with_signaller(w, body)
	local path = w.root .. "/signals"
	world.succeed("mkfifo", path)
	local pids <close> = assert(io.open(path, "r+"))
	w:process("signaller", { "sh", "-c", 'while read -r pid; do kill -TERM "$pid"; done <"$0"', path })
	body(function(pid) assert(pids:write(pid, "\n"):flush()) end)
end

local CASES = {
	{ name = "supervise", command = "supervise", steps = { shell_runs, starts_etcd }, status = 0 },
	{ name = "run", command = "run", steps = { shell_runs, starts_etcd } },
	{ name = "finish", command = "finish", steps = { shell_runs }, status = 143 },
	{ name = "ETCD_BOOTSTRAP_FLAGS", env = { ETCD_BOOTSTRAP_FLAGS = "aws" }, steps = { shell_runs, starts_etcd } },
}

describe("as PID 1", function()
	for _, case in ipairs(CASES) do
		world.it(("%s obeys a SIGTERM at a random instant #invariant"):format(case.name), function(w)
			w.policy.keep = "{ listen = false }"
			w:founded "a"
			w:must_put("a", "k", "v")
			w:stop "a"
			local arguments = case.command and { case.command, w.machines.a.dir .. "/policy.lua" } or { "--max-wals=5" }
			with_signaller(w, function(terminate)
				for round = 1, ROUNDS do
					local run, delay = start(w, arguments, case.env), 0.3 * math.random() ^ 6
					local pid = await(run, case.steps[round % #case.steps + 1])
					local due = task.now() + delay
					repeat until task.now() >= due -- a timer has a resolution of 1 ms
					terminate(pid)
					local status = run:exit(5)
					local expected = case.status or status == 0 and starts_etcd(run) and 0 or 143
					assert.equal(expected, status, ("round %d, after %.4f s"):format(round, delay))
				end
			end)
			w:boot "a"
			w:must_get("a", "k", "v")
		end)
	end

	for command, status in pairs { supervise = 0, run = 143, finish = 143 } do
		for how, wait in pairs { computes = "while true do end", waits = "task.sleep(600)" } do
			world.it(("%s obeys a SIGTERM while the policy %s"):format(command, how), function(w)
				local run = w:boot("a", { verb = command, wrap = pid_namespace.wrap(), prelude = 'log.info "loading" ' .. wait .. "\n" })
				run:says "loading"
				kept.kill(pid_namespace.pid(run), "TERM")
				assert.equal(status, run:exit(5))
			end)
		end
	end

	local function run_program(w, script)
		w:list { "a" }
		return w:boot("a", { wrap = pid_namespace.wrap(), policy = { exec = ('{ "sh", "-c", %q }'):format(script) } })
	end

	for signal, status in pairs { TERM = 0, INT = 0, HUP = 129, USR1 = 138 } do
		world.it(("run passes SIG%s on to a program that has no handler yet"):format(signal), function(w)
			local run = run_program(w, "echo $((6 * 7))nd line >&2; exec sleep 600")
			run:says "42nd line"
			kept.kill(pid_namespace.pid(run), signal)
			assert.equal(status, run:exit(5))
		end)
	end

	world.it("run reaps orphans, and exits with the program's status", function(w)
		local run = run_program(w, "orphan=$(true & echo $!); while [ -e /proc/$orphan ]; do sleep 0.01; done; exit 7")
		assert.equal(7, run:exit(10))
	end)
end)
