-- signals_spec.lua - signals sent to `run` and `supervise`.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local proc = require "core.proc"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

-- Holds `run` before its last log line, until the test removes a file.
local HOLD <const> = [[function(event)
	if event.kind ~= "output" then return end
	local path = %q
	assert(fs.write(path, ""))
	while fs.stat(path) do task.sleep(0.01) end
end]]

describe("signals", function()
	for signal, status in pairs { HUP = 129, INT = 130, TERM = 143 } do
		world.it(signal .. " just before exec ends run, and etcd does not start", function(w)
			w:list { "a" }
			local pipe, held = w.root .. "/stderr", w.root .. "/held"
			world.succeed("mkfifo", pipe)
			local run = w:boot("a", { policy = { on = HOLD:format(held) },
				wrap = { "env", "--default-signal", "sh", "-c", 'exec "$@" 2<>"$0"', pipe } })
			world.wait(function() return world.read(held) end, 20, "run has written its outputs")
			-- A full pipe blocks the last log line, and the event loop does not run between that and exec.
			proc.run { "dd", "if=/dev/zero", "of=" .. pipe, "bs=1", "oflag=nonblock" }
			assert(os.remove(held))
			world.wait(function()
				return world.read(w.machines.a.data .. ".state/memory.json"):find '"exec"'
			end, 20, "run is about to exec")
			run:kill(signal)
			w:process("reader", { "cat", pipe })
			world.wait(function() return run.done or w:has_log "a" end, 20, "run exits or etcd starts")
			assert.is_false(w:has_log "a")
			assert.equal(status, run.done.status)
		end)
	end

	world.it("supervise ignores stray signals, and its child does not inherit that", function(w)
		local script = ('grep SigIgn /proc/$$/status >%s/ignored; exec %s "$@"'):format(w.root, world.etcd)
		world.write(w.root .. "/etcd", "#!/bin/sh\n" .. script .. "\n")
		world.succeed("chmod", "+x", w.root .. "/etcd")
		kept.founded(w, "a", { exec = ("{ %q }"):format(w.root .. "/etcd") })
		for signal in ("USR1 USR2 ALRM VTALRM PROF POLL PWR PIPE 40"):gmatch "%S+" do
			kept.kill(w.machines.a.run.pid, signal)
			assert.is_true(kept.ready(w, "a"), signal)
		end
		local function ignored(path) return tonumber(world.read(path):match "SigIgn:%s+(%x+)", 16) end
		assert.equal(0, ignored(w.root .. "/ignored") & ~ignored "/proc/self/status")
		assert.equal(0, kept.status(w, "a").supervise.restarts)
		kept.stop_all(w, "a")
	end)
end)
