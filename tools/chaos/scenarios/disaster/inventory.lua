-- What the test knows about each node, and the instance lists that the nodes get.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fleet = require "tools.chaos.fleet"

local inventory = {}

local DATABASE_HEAD = 2 << 20 -- bytes that hold every page in use

---@class DisasterNode: ChaosNode
---@field listed boolean  false once it was replaced; its own instance list then stays as it was
---@field staging boolean?  it belongs to the second environment
---@field spare boolean?  a staging node in production's instance list
---@field firewall ChaosCut?  between a staging node and all others
---@field retired boolean?  it never starts again
---@field terminated boolean?  production's instance list shows it as dead
---@field clone {of: DisasterNode, cluster: string, registered: boolean?}?  it began with a copy of that node's disk
---@field restore "auto"?  replaces the setup's backup.restore
---@field steady DisasterTimeline?  see serving.lua
---@field forked DisasterTimeline?  it has reported a fork of this cluster of its own
---@field commanded boolean?  a command is running that may stop its etcd
---@field order DisasterOrder?  its last command with --cluster
---@field asides table<string, true>?  the data that it had moved aside when it began to run its cluster
---@field sees table<string, true>  the names in its instance list
---@field cluster string?  the ID of the cluster whose etcd runs here now
---@field holds string?  the ID of the cluster that its data belongs to
---@field serving boolean?  its last request reached a quorum
---@field superseded table<string, DisasterTimeline>  the successors that it has seen, by old cluster ID
---@field image {holds: string?, diverged: boolean?}?  an earlier copy of its disk exists
---@field blank boolean?  it began to join, and has not had quorum since
---@field token string?  for etcd's authentication

---Sets a node's instance list.
---@param trial DisasterTrial
---@param node DisasterNode
---@param nodes DisasterNode[]
function inventory.show(trial, node, nodes)
	local list = fleet.names(nodes)
	node.sees = {}
	for _, name in ipairs(list) do node.sees[name] = true end
	for _, other in ipairs(node.listed and trial.fleet.nodes or {}) do
		list[#list + 1] = other.terminated and { other.name, state = "dead" } or nil
	end
	list.desired = node.staging and 1 or trial.size
	trial.world:list(list, node.name)
end

---Gives every listed node the current instance list.
---@param trial DisasterTrial
function inventory.publish(trial)
	local visible = trial.fleet:select(function(node) return node.listed or node.spare end)
	for _, node in ipairs(trial:listed()) do inventory.show(trial, node, visible) end
end

---(waits) Adds an unlisted node with the next free name and a new address.
---@param trial DisasterTrial
---@return DisasterNode
function inventory.add(trial)
	local node = trial.fleet:node(string.char(("a"):byte() + #trial.fleet.nodes))
	node.superseded, node.sees = {}, {}
	trial.fleet:set_store(node, trial.store_state)
	return node
end

---(waits) Adds nodes until the list is full, and returns them.
---@param trial DisasterTrial
---@return DisasterNode[]
function inventory.fill(trial)
	local added = {}
	for i = 1, trial.size - #trial:listed() do
		added[i] = inventory.add(trial)
		added[i].listed = true
	end
	inventory.publish(trial)
	return added
end

---Returns the writes in the database of a member directory, or nil if it has none.
---@param directory string
---@return Writes?
function inventory.writes_on_disk(directory)
	local file <close> = io.open(directory .. "/snap/db", "rb")
	return file and client.writes_in(file:read(DATABASE_HEAD) or "")
end

return inventory
