-- The policy file of a command that names none.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local default_policy = { PATH = "/etc/etcd-bootstrap.lua" }

---Returns the path to use when POLICY is omitted. A path from the environment is returned even if it does not exist:
---falling back to another policy could act on another cluster.
---@return string?, string?
function default_policy.find()
	local path = os.getenv "ETCD_BOOTSTRAP_POLICY"
	if path and path ~= "" then return path end
	if select(3, fs.stat(default_policy.PATH)) ~= "missing" then return default_policy.PATH end
	return nil, ("no policy file (the Lua configuration) at %s; pass its path as an argument or in "
		.. "ETCD_BOOTSTRAP_POLICY, or generate one with `etcd-bootstrap init PROVIDER`"):format(default_policy.PATH)
end

return default_policy
