-- What this node has recorded of its cluster's forks and of its right to the name, in STATE_DIR/forks.json. The sets
-- only grow, so no later silence, reboot or election undoes a decision.
-- SPDX-License-Identifier: MIT
local cluster_file = require "standing.cluster_file"
local json = require "core.json"
local private = require "util.private"
local tables = require "util.tables"
local task = require "core.task"

local fork_state = {}

---@class ForkState : ForkRecords
---@field decided boolean?  the store was asked which of the replaced clusters are alive
---@field registered boolean?  this node has taken over their DNS records and targets
---@field peer_url string?  at which this member is known not to be a copy
---@field original string?  the peer URL at which the cluster answered, if this node is a copy

local last_rights = private() -- by State

local FILE = "forks.json"
local CONTESTED = 600 -- seconds after a change of the rights
local SETS = { "forks", "kept", "spared", "inherited", "yielded" }
local VALUES = { decided = "boolean", registered = "boolean", peer_url = "string", original = "string" }

---@param state State
---@param cluster_id Id?
---@return ForkState
function fork_state.read(state, cluster_id)
	local document, known = cluster_file.read(state, FILE, cluster_id), {}
	for _, key in ipairs(SETS) do
		known[key] = {}
		for _, id in ipairs(type(document[key]) == "table" and document[key] or {}) do
			if type(id) == "string" and #id <= 16 and id:find "^[0-9a-f]+$" then known[key][id] = true end
		end
	end
	for key, kind in pairs(VALUES) do known[key] = type(document[key]) == kind and document[key] or nil end
	return known
end

---Adds to the record, and returns all of it.
---@param run Run
---@param cluster_id Id
---@param more table  some fields of ForkState
---@return ForkState
function fork_state.add(run, cluster_id, more)
	local known, document, changed = fork_state.read(run.state, cluster_id), {}, false
	for _, key in ipairs(SETS) do
		for id in pairs(more[key] or {}) do known[key][id], changed = true, changed or not known[key][id] end
		document[key] = json.list(tables.sorted(known[key]))
	end
	for key in pairs(VALUES) do
		if more[key] and more[key] ~= known[key] then known[key], changed = more[key], true end
		document[key] = known[key]
	end
	if changed then cluster_file.write(run, FILE, cluster_id, document) end
	return known
end

---Returns a fingerprint of the records that decide which DNS names and marker `f.cluster` may take over. The second
---result is true while another cluster may overwrite them: during a fork, and for CONTESTED seconds after a change.
---@param state State
---@param f Facts
---@return string, boolean contested
function fork_state.rights(state, f)
	local known, last = fork_state.read(state, f.cluster.id), last_rights(state)
	local rights = ("%s %s %s %s"):format(f.cluster.id, known.decided, table.concat(tables.sorted(known.kept), ","),
		table.concat(tables.sorted(known.inherited), ","))
	if last.rights and last.rights ~= rights then last.contested_until = task.now() + CONTESTED end
	last.rights = rights
	return rights, f.fork ~= nil or task.now() < (last.contested_until or 0)
end

---@param state State
function fork_state.forget(state)
	cluster_file.remove(state, FILE)
end

return fork_state
