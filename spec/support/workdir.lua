-- Runs the binary in a scratch directory, as a user would from a shell.
-- SPDX-License-Identifier: MIT
local paths = require "util.paths"
local proc = require "core.proc"

local workdir = {}

local BINARY = assert(paths.absolute(os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"))

---Runs etcd-bootstrap in `dir`, raises unless it exits with `status`, and returns its stdout followed by its stderr.
---Programs in `dir`/bin come first.
---@param dir string
---@param status integer
---@param ... string  arguments
---@return string
function workdir.run(dir, status, ...)
	local result = assert(proc.run { timeout = 60, "env", "-C", dir, ("PATH=%s/bin:%s"):format(dir, os.getenv "PATH"),
		BINARY, ... })
	local output = result.stdout .. result.stderr
	if result.status ~= status then error(("exit status %s instead of %d:\n%s"):format(result.status, status, output), 2) end
	return output
end

return workdir
