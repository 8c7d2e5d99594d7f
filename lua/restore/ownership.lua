-- Makes the directories of a restore usable by the service's user when root runs the command.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local proc = require "core.proc"
local states = require "etcd.storage.state"

local ownership = {}

-- Only these change their owner, because `state_dir` may also hold files that must stay root's, such as a CA key.
local STATE_FILES = { "lock", "journal.json", "memory.json", "last-backup.json", "node.crt", "node.key",
	"timelines.json", "superseded.json", "forks.json", "quorum.json", "order.json", "volumes.json", "outputs.json",
	"supervisor.lock", "takeover.lock", "restore-cluster.lock" }

local function chown(policy, owner)
	-- "USER:" selects the user's login group. -h: links inside the state directory are not followed.
	local spec = (owner:find ":" or owner:find "^%d+$") and owner or owner .. ":"
	local command = { "chown", "-h", "--", spec, policy.etcd.data_dir .. "/.", policy.state_dir .. "/." }
	for _, name in ipairs(STATE_FILES) do
		local path = policy.state_dir .. "/" .. name
		if fs.stat(path) then command[#command + 1] = path end
	end
	local result, message = proc.run(command)
	if result and result.status == 0 then return true end
	return nil, ("--owner %s: cannot change the owner of %s and %s: %s"):format(owner, policy.etcd.data_dir,
		policy.state_dir, result and result.stderr:match "[^\n]*" or message)
end

---Creates a missing directory for `owner`, or else for the owner of the data directory or of its parent.
---@param policy Policy
---@param path string
---@param owner string?  USER[:GROUP]
---@return true?, string?, Code?
function ownership.mkdir(policy, path, owner)
	local data_dir = policy.etcd.data_dir --[[@as string]]
	local inherited = states.owner_of(data_dir) or states.owner_of(data_dir:match "^(.*/)" or ".")
	return fs.mkdir(path, { mode = "0700", inherit = true, owner = owner or inherited and inherited.uid ~= 0 and inherited
		or nil })
end

---(waits) Gives the data and state directories to `owner`, if set, and creates the parent of a separate WAL directory.
---The restored files then get the owner of the data directory.
---@param policy Policy
---@param owner string?
---@return true?, string?, Code?
function ownership.prepare(policy, owner)
	if owner then
		local ok, message = chown(policy, owner)
		if not ok then return nil, message end
	end
	local wal_parent = (datadir.of(policy).wal_dir or ""):match "^(.+)/[^/]+$"
	if not wal_parent then return true end
	return ownership.mkdir(policy, wal_parent)
end

return ownership
