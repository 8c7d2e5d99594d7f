-- A JSON file in the state directory that describes this node's cluster, and means nothing once it is in another.
-- These files are apart from memory.json because `finish`, which holds no lock, writes them too.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local log = require "core.log"
local once = require "util.once"
local private = require "util.private"
local state_file = require "util.state_file"

local cluster_file = {}

local reported_by = private() -- by State: the files whose fault has been logged

---Returns the document, or an empty table if it is missing, unreadable or about another cluster. A fault is logged.
---@param state State
---@param name string
---@param cluster_id Id?
---@return table
function cluster_file.read(state, name, cluster_id)
	if not cluster_id then return {} end
	local path = state.dir .. "/" .. name
	local document, message, problem = state_file.read(path)
	local faulty = problem and problem ~= "missing" and problem ~= "unsupported" and not state.denied
	if faulty and not reported_by(state)[name] then
		reported_by(state)[name] = true
		log.warn(("ignoring an unreadable or damaged state file: %s. This node may not know whether its cluster was "
			.. "replaced"):format(message))
	end
	return document and document.cluster_id == etcd.hex(cluster_id) and document or {}
end

---Replaces the document durably, unless the run only reads. A failure is logged once.
---@param run Run
---@param name string
---@param cluster_id Id
---@param document table
function cluster_file.write(run, name, cluster_id, document)
	if run.state.readonly and not run.records then return end
	local path = run.state.dir .. "/" .. name
	document.cluster_id = etcd.hex(cluster_id)
	local ok, message = state_file.write(path, document)
	if once.per_policy(run, path, not ok or nil) then
		log.warn(("%s. After a restart, this node may not know whether its cluster was replaced"):format(message))
	end
end

---@param state State
---@param name string
function cluster_file.remove(state, name)
	if fs.stat(state.dir .. "/" .. name) then fs.remove(state.dir .. "/" .. name) end
end

return cluster_file
