-- exec_sessions_spec.lua - commands that are executed in a supervisor's container, and make the supervisor exit.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local kept = require "spec.integration.kept"
local pid_namespace = require "spec.integration.pid_namespace"
local resizing = require "spec.integration.resizing"
local takeover = require "operations.takeover"
local world = require "spec.integration.world"

local WAITING = "waiting up to"

-- Starts a cluster of two, with b's supervisor in a container.
local function found(w, ...)
	w:list { "a", "b" }
	w.policy.keep = "{ interval = 0.5, lease = 2, listen = false }"
	w:boot("a", { verb = "supervise" })
	local container = w:boot("b", { verb = "supervise", wrap = pid_namespace.wrap(...) })
	w:settle "a b"
	return container
end

-- Starts a shell in the container that exits with status 0 once it is released, and returns it with that function.
local function session(w, container, script)
	local fifo = w.root .. "/release"
	world.succeed("mkfifo", fifo)
	local run = w:beside("b", "leave", { wrap = pid_namespace.enter(container, "sh", "-ec",
		script .. '; echo held >&2; read -r _ <"$0"; echo released', fifo) })
	run:says("held", 10)
	return run, function() world.succeed("sh", "-c", 'echo >"$0"', fifo) end
end

describe("a supervisor in a container", function()
	for name, init in pairs { ["is PID 1"] = {}, ["runs under an init"] = { "sh", "-c", '"$@"; exit $?', "-" } } do
		world.it(("lets `leave` and its shell finish, if it %s"):format(name), function(w)
			local container = found(w, table.unpack(init))
			local run, release = session(w, container, '"$@"')
			assert.matches("this node has left the cluster", run:log())
			container:says(WAITING, 10)
			release()
			assert.same({ 0, "released\n", 0 }, { run:exit(), run:stdout(), container:exit() })
		end)
	end

	world.it("lets a hook finish if it retires by itself", function(w)
		local container = found(w)
		local run, release = session(w, container, "true")
		resizing.list(w, 1, "a", "b", true)
		assert.equal(0, w:beside("b", "leave", { "--if-surplus" }):exit())
		container:says(WAITING, 10)
		assert.is_false(takeover.offered(w.machines.b.data .. ".state"))
		release()
		assert.same({ 0, 0 }, { run:exit(), container:exit() })
	end)

	world.it("exits although a session stays open", function(w)
		local container = found(w)
		local run = session(w, container, '"$@"')
		assert.same({ 0, 137 }, { container:exit(10), run:exit() })
	end)

	world.it("waits for no session after SIGTERM", function(w)
		local container = found(w)
		local run = session(w, container, "true")
		kept.kill(pid_namespace.pid(container), "TERM")
		assert.same({ 0, 137 }, { container:exit(), run:exit() })
		assert.not_matches(WAITING, container:log())
	end)
end)
