-- Follows the orders that `--cluster` issues, and checks what they promise: the old cluster takes no write once its
-- successor serves, it has one successor, a cancelled order has none, and no node deletes or gives up unseen data.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local json = require "core.json"
local task = require "core.task"
local world = require "spec.integration.world"

local ordered = {}

---One operator's command, including its reruns.
---@class DisasterOrder
---@field node DisasterNode
---@field arguments string[]
---@field origin DisasterOrigin
---@field known table<string, true>  the IDs of the clusters that existed before
---@field asides table<DisasterNode, integer>  how many each node had before
---@field is_held fun(node: DisasterNode): boolean  whether a node has recorded an order since the command began
---@field last_record string?  the node's newest timeline record before
---@field successor string?  its ID, once the node has recorded it
---@field begun boolean?  it was not refused at the outset
---@field open boolean?  it is neither done nor cancelled
---@field done boolean?
---@field cancelled boolean?

local function state_file(node, name)
	return json.decode(world.read(("%s.state/%s"):format(node.data, name)) or "")
end

---Returns the order that a node has recorded, unless that is void.
---@param node DisasterNode
---@return {old: string?, successor: string, committed: boolean?}?
function ordered.held(node)
	local order = (state_file(node, "order.json") or {}).order
	return order and { old = order.cluster_id, successor = order.successor, committed = order.committed }
end

---Returns whether a node has recorded an order against its data.
---@param node DisasterNode
---@return boolean
function ordered.has_order(node)
	local held = ordered.held(node)
	return held ~= nil and held.old == node.holds
end

---Returns the nodes that are still stopped for the committed order that created a cluster, unless another node has
---older data too. Whatever is advised in place of that cluster must make them join.
---@param trial DisasterTrial
---@param id string?
---@return table<DisasterNode, true>
function ordered.followers(trial, id)
	local followers = {}
	for _, node in ipairs(trial:listed()) do
		local held = ordered.has_order(node) and ordered.held(node)
		followers[node] = held and held.committed and held.successor == id or nil
		if not followers[node] and (node.holds or id) ~= id then return {} end
	end
	return followers
end

---Returns the cluster ID in a node's newest timeline record.
---@param node DisasterNode
---@return string?
function ordered.last_record(node)
	local records = (state_file(node, "timelines.json") or {}).timelines or {}
	return records[1] and records[#records].cluster_id
end

---@param trial DisasterTrial
---@param node DisasterNode
---@param arguments string[]
---@param origin DisasterOrigin
---@return DisasterOrder
function ordered.new(trial, node, arguments, origin)
	local order = { node = node, arguments = arguments, origin = origin, known = {}, asides = {},
		last_record = ordered.last_record(node) }
	local earlier = {}
	for id in pairs(trial.origins) do order.known[id] = true end
	for _, other in ipairs(trial.fleet.nodes) do
		order.asides[other] = #trial.world:asides(other.name)
		earlier[(ordered.held(other) or {}).successor or ""] = true
	end
	function order.is_held(other)
		local held = ordered.held(other)
		return held ~= nil and not earlier[held.successor]
	end
	origin.order = order
	return order
end

---Notes the successor once its node has recorded it. A later restore may repeat the choice even if it never serves.
---@param trial DisasterTrial
---@param order DisasterOrder
function ordered.note_record(trial, order)
	local id = ordered.last_record(order.node)
	if not id or id == order.last_record or trial.origins[id] or (ordered.held(order.node) or {}).successor ~= id then
		return
	end
	order.successor, trial.origins[id] = id, order.origin
end

---Returns the origin of a new cluster, if an order has created it.
---@param trial DisasterTrial
---@param id string
---@return DisasterOrigin?
function ordered.origin(trial, id)
	for _, node in ipairs(trial.fleet.nodes) do
		local on_disk = node.order and datadir.read(datadir.at(node.data)).cluster_id
		if on_disk and etcd.hex(on_disk) == id and ordered.last_record(node) == id and not node.order.cancelled then
			return node.order.origin
		end
	end
end

---Checks that a refused command has changed nothing.
---@param trial DisasterTrial
---@param order DisasterOrder
---@param options {alone: boolean?}  no other order can explain a change
function ordered.refused(trial, order, options)
	if options.alone and order.is_held(order.node) or order.successor then
		trial:report(invariants.violation("6 (refused order stands)",
			"the command exited with status 4, but node %s has an order or a new timeline", order.node.name))
	end
end

-- A learner that has received nothing moves its data aside by itself, and `holds` shows that only after its next start.
local function is_gone(trial, timeline)
	return not trial.fleet:select(function(node)
		local data = node.listed and node.holds == timeline.id and datadir.read(datadir.at(node.data))
		return data and data.state ~= "empty" and (not data.cluster_id or etcd.hex(data.cluster_id) == timeline.id)
	end)[1]
end

---Records a successful `restore --cancel`.
---@param trial DisasterTrial
---@param held {old: string?, successor: string}?  the order that its node had
---@param own DisasterOrder?  the last command of that node
function ordered.cancelled(trial, held, own)
	if own and own.open and not trial.history.timelines[own.successor] then own.open = false end
	if not held then return end
	local successor, old = trial.history.timelines[held.successor], trial.history.timelines[held.old]
	if successor and not is_gone(trial, successor) then
		trial:report(invariants.violation("6 (order cancelled beside its successor)",
			"the order was cancelled, although a node has the data of its successor %s", successor.id))
	end
	trial.cancelled[held.successor] = true
	if successor then successor.abandoned = true else trial.origins[held.successor] = nil end
	if old and old.successor == successor then old.successor, old.abandoned = nil, nil end
	for _, node in ipairs(trial.fleet.nodes) do
		if old then node.superseded[old.id] = nil end
		if node.order and trial.orders[node] == held.successor then node.order.open = false end
	end
end

---Notes an order that Raft cannot have committed and whose node has crashed, if the others serve and do not have it.
---@param trial DisasterTrial
---@param order DisasterOrder
function ordered.note_orphan(trial, order)
	local held = order.is_held(order.node) and ordered.held(order.node)
	if not held or trial.fleet:select(order.is_held)[2] or #trial:serving() < trial.size - 1 then return end
	trial.orphan = { node = order.node, successor = held.successor, since = task.now() }
	trial:count("orders", "orphaned")
end

-- After another fault the cluster may have lacked quorum, and then it may obey.
local function check_orphan(trial, node, held)
	local orphan, old = trial.orphan, trial.history.timelines[held.old]
	if not orphan or orphan.successor ~= held.successor or node == orphan.node or orphan.node.commanded then return end
	if old and (old.disturbed_at or 0) < orphan.since then
		trial:report(invariants.violation("6 (uncommitted order obeyed)",
			"node %s of the serving cluster %s obeys an order whose command died on node %s", node.name, old.id,
			orphan.node.name))
	end
end

---Notes the order that a node has recorded. Call it often: a node that joins may remove the record.
---@param trial DisasterTrial
---@param node DisasterNode
function ordered.observe(trial, node)
	local held = ordered.held(node)
	if not held then return end
	check_orphan(trial, node, held)
	trial.orders[node], trial.orders[held.successor] = held.successor, held.old
end

-- Nodes that are not listed, copies and old disks are not counted by an order, and know nothing of it.
local function has_uncounted_voters(trial, timeline)
	return timeline.rolled_back or trial.fleet:select(function(node)
		return not node.listed and node.holds == timeline.id and fleet.running(node)
	end)[1] ~= nil
end

---Records that the successor of an order serves.
---@param trial DisasterTrial
---@param timeline DisasterTimeline
function ordered.begin(trial, timeline)
	local origin = timeline.origin
	for _, node in ipairs(trial.fleet.nodes) do ordered.observe(trial, node) end
	origin.order.successor, origin.created = timeline.id, task.now()
	if trial.cancelled[timeline.id] and origin.order.node.listed and not origin.order.open then
		trial:report(invariants.violation("6 (cancelled order carried out)", "cluster %s serves", timeline.id))
	end
	local old = trial.history.timelines[trial.orders[timeline.id]]
	if not old then return end
	if old.successor and not is_gone(trial, old.successor) and not old.successor.abandoned then
		trial:report(invariants.violation("6 (two successors by order)", "clusters %s and %s both replace %s",
			old.successor.id, timeline.id, old.id))
	end
	origin.replaces, origin.heard[old.id], old.successor, old.abandoned = old, nil, timeline, true
end

---Checks a write that a cluster has acknowledged.
---@param trial DisasterTrial
---@param timeline DisasterTimeline
---@param sent number
function ordered.check_write(trial, timeline, sent)
	local successor = timeline.successor
	if not successor or sent < successor.origin.created then return end
	if successor.abandoned and is_gone(trial, successor) or has_uncounted_voters(trial, timeline) then
		timeline.successor, timeline.abandoned = nil, nil
		return
	end
	trial:report(invariants.violation("6 (two clusters after an order)",
		"cluster %s acknowledged a write after its successor %s had begun", timeline.id, successor.id))
end

local function writes_aside(trial, node)
	local writes, found = {}, false
	for _, aside in ipairs(trial.world:asides(node.name)) do
		local held = not node.asides[aside] and inventory.writes_on_disk(node.data .. "/" .. aside) or nil
		for number in pairs(held or {}) do writes[number] = true end
		found = found or held ~= nil
	end
	return found and writes
end

---Checks a node that runs another cluster than before, although no operator has touched its data.
---@param trial DisasterTrial
---@param node DisasterNode
---@param id string
function ordered.check_move(trial, node, id)
	local old = trial.history.timelines[node.holds]
	if not old or node.blank or not node.asides or not fs.stat(node.data) then return end
	local kept, new = writes_aside(trial, node), trial.history.timelines[id]
	if not kept then
		return trial:report(invariants.violation("1 (old data deleted)", "node %s has left cluster %s, and kept no data",
			node.name, old.id))
	end
	local recovered = new and new.origin.order and new.cause == "recover" and new.parent == old
	local lost = recovered and trial.history:lost(new.inherited, kept, old) or {}
	if lost[1] then
		trial:report(invariants.violation("1 (newer data given up by order)",
			"node %s joined cluster %s by itself, which lacks %d of its acknowledged writes", node.name, id, #lost))
	end
end

---Notes the data that a node has moved aside so far.
---@param trial DisasterTrial
---@param node DisasterNode
function ordered.note_asides(trial, node)
	node.asides = {}
	for _, aside in ipairs(trial.world:asides(node.name)) do node.asides[aside] = true end
end

return ordered
