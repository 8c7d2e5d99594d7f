-- Checks that the etcdutl on PATH can restore a snapshot.
-- SPDX-License-Identifier: MIT
local commands = require "restore.restore_commands"
local log = require "core.log"
local proc = require "core.proc"

local etcdutl = {}

local TIMEOUT = 20 -- seconds

---(waits)
---@param version string?  of the etcd that wrote the snapshot
---@return true?, string?, Code?
function etcdutl.check(version)
	local result = proc.run { "etcdutl", "version", timeout = TIMEOUT }
	local installed = result and result.stdout:match "etcdutl version: (%d+%.%d+%.%d+)"
	if installed and commands.fits(installed, version) then return true end
	local found = installed and "PATH has etcdutl " .. installed
		or result and "`etcdutl version` fails to print a version" or "there is no working etcdutl on PATH"
	return nil, ("restoring a backup requires %s, but %s; install the required etcdutl from an etcd "
		.. "release archive"):format(
		commands.tool(version), found), "missing"
end

---(waits) Logs a warning if the policy takes backups that this node could not restore.
---@param policy Policy
---@param version string?  of etcd; the default is the policy's `etcd.version`
function etcdutl.warn(policy, version)
	if not policy.backup then return end
	local _, message = etcdutl.check(version or policy.etcd.version)
	if message then log.warn(message) end
end

return etcdutl
