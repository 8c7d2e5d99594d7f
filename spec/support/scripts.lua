-- Exports built-in scripts with the binary, as a user would.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local shipped = require "config.shipped"

local scripts = { binary = os.getenv "ETCD_BOOTSTRAP" or os.getenv "PWD" .. "/build/etcd-bootstrap" }

---Runs etcd-bootstrap in a directory.
---@param dir string
---@param ... string  its arguments
function scripts.run_in(dir, ...)
	return assert(proc.run { "env", "-C", dir, scripts.binary, timeout = 120, ... })
end

---Exports every script into a directory.
---@param dir string
function scripts.export_all(dir)
	for name in pairs(shipped.names) do
		local result = scripts.run_in(".", "export", name, dir)
		assert(result.status == 0, result.stderr)
	end
end

return scripts
