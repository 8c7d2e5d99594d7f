-- A JSON file in the state directory that describes this node's cluster, and means nothing once it is in another.
-- These files are apart from memory.json because `finish`, which holds no lock, writes them too.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local format = require "util.format"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local private = require "util.private"
local textfile = require "util.textfile"

local cluster_file = {}

local reported_by = private() -- by State: the files whose damage has been logged

---Returns the document, or an empty table if it is missing, unreadable or about another cluster. Damage is logged.
---@param state State
---@param name string
---@param cluster_id Id?
---@return table
function cluster_file.read(state, name, cluster_id)
	if not cluster_id then return {} end
	local path = state.dir .. "/" .. name
	local text = textfile.read(path)
	local document = text and json.decode(text)
	if text and type(document) ~= "table" and not reported_by(state)[name] then
		reported_by(state)[name] = true
		log.warn(("ignoring the damaged state file %s. This node may not know whether its cluster was replaced"):format(path))
	end
	local usable = type(document) == "table" and format.check(document, name)
	return usable and document.cluster_id == etcd.hex(cluster_id) and document or {}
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
	local ok, message = format.check(json.decode(textfile.read(path) or ""), path)
	if ok then ok, message = fs.write(path, json.encode(document) .. "\n", { mode = "0600", inherit = true }) end
	if run.once(path, not ok or nil) then
		log.warn(("%s. After a restart, this node may not know whether its cluster was replaced"):format(message))
	end
end

---@param state State
---@param name string
function cluster_file.remove(state, name)
	if fs.stat(state.dir .. "/" .. name) then fs.remove(state.dir .. "/" .. name) end
end

return cluster_file
