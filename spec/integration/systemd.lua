-- Boots a real systemd for one node of an integration test; see systemd.sh.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local fs = require "core.fs"
local proc = require "core.proc"
local world = require "spec.integration.world"

local systemd = {}

---Starts systemd with the units in the node's `units` directory.  Skips the test if that is not permitted.
---@param w table
---@param name string
---@param ... string  programs to install in /usr/local/bin, besides etcd-bootstrap
---@return fun(...: string): table enter  runs a command on the node
---@return table run
function systemd.boot(w, name, ...)
	local dir = w:machine(name).dir
	local run = w:process(name, { "spec/integration/systemd.sh", dir, world.binary, ... })
	local function enter(...)
		local pid = assert(world.read(dir .. "/pid")):match "%d+"
		local result = assert(proc.run { "nsenter", "-t", pid, "-m", "-p", "-r", timeout = 150, ... })
		w:scan(name, result.stdout .. result.stderr)
		return result
	end
	world.wait(function()
		if run.done and run.done.status == 125 then busted.pending(run:log():match "[^\n]+") end
		-- Until its socket exists, the node may still see the host's /etc, /run and /var/lib.
		return fs.stat(dir .. "/run/systemd/private") and world.read(dir .. "/pid")
			and enter("systemctl", "is-active", "basic.target").status == 0
	end, 30, "systemd has booted")
	return enter, run
end

return systemd
