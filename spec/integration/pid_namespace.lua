-- pid_namespace.lua - runs a world's commands as in a container: as PID 1 of their own namespace, or beside that process.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local world = require "spec.integration.world"

local pid_namespace = {}

local UNSHARE = { "unshare", "--pid", "--fork", "--kill-child", "--mount-proc" }

--- Returns the `wrap` that starts a command as PID 1, behind these words. Skips the test if that is not permitted.
function pid_namespace.wrap(...)
	if not os.execute(table.concat(UNSHARE, " ") .. " true 2>/dev/null") then busted.pending "no rights to unshare" end
	return table.move({ ... }, 1, select("#", ...), #UNSHARE + 1, { table.unpack(UNSHARE) })
end

--- Returns the host's ID of the PID 1 of a run, or nil if there is none yet.
function pid_namespace.pid(run)
	return (world.read(("/proc/%d/task/%d/children"):format(run.pid, run.pid)) or ""):match "%d+"
end

--- Returns the `wrap` that starts a command inside a run's namespaces, as `docker exec` does.
function pid_namespace.enter(run, ...)
	return { "nsenter", "--target", pid_namespace.pid(run), "--pid", "--mount", "--wd", ... }
end

return pid_namespace
