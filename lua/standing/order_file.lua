-- The orders that this node knows, in STATE_DIR/order.json. The file is its promise not to start the old cluster.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local lazy = require "util.lazy"
local command_line = lazy "config.command_line"
local orders = lazy "standing.orders"
local log = require "core.log"
local once = require "util.once"
local state_file = require "util.state_file"

local order_file = {}

local FILE, BALLAST = "/order.json", "/order.ballast"
local BALLAST_BYTES = 32 << 10 -- an order is rewritten when it completes, so this holds several
local PRIVATE = { mode = "0600", inherit = true }

local is_news = once.new()

---@class OrderFacts  The order that keeps this node's data stopped.
---@field successor Id
---@field node string  that issued it
---@field command "restore"|"recover"
---@field limit LogPosition?  the longest log that may be moved aside; unknown until the order is committed or complete
---@field log LogPosition?  this node's, unless its data is damaged
---@field cancel string  the command that cancels it

---Returns what this node knows, and the ID of the last order that it issued itself.
---@param state State
---@return Orders, string?
function order_file.read(state)
	local document, message, problem = state_file.read(state.dir .. FILE)
	local known = orders.parse(document)
	local faulty = problem and problem ~= "missing" and not state.denied
	local ignored = faulty or document and document.order and not known.order
	if ignored and is_news(state.dir, fs.read(state.dir .. FILE) or message) then
		log.warn(("ignoring a state file: %s. This node may not know that its cluster was stopped for a restore")
			:format(message or state.dir .. FILE .. " is damaged"))
	end
	return { order = known.order, cancelled = known.cancelled }, document and document.issued or nil
end

---Replaces the file durably.
---@param state State
---@param known Orders
---@param issued string?  the ID of an order that this node issues
---@return true?, string?, Code?
function order_file.write(state, known, issued)
	local path = state.dir .. FILE
	if state.readonly then return nil, ("the state directory %s is not writable"):format(state.dir) end
	issued = issued or select(2, order_file.read(state))
	local document = { order = known.order, cancelled = known.cancelled, issued = issued }
	local ok, message, code = state_file.write(path, document)
	if ok or code == "parse" then return ok, message end -- free space does not help against a newer format
	fs.remove(state.dir .. BALLAST)
	return state_file.write(path, document)
end

---Sets space aside for the file. A node stops only for an order that it has recorded, so a full disk would block one.
---@param state State
function order_file.reserve(state)
	local path = state.dir .. BALLAST
	if not state.readonly and not fs.stat(path) then fs.write(path, ("\n"):rep(BALLAST_BYTES), PRIVATE) end
end

---Returns the hexadecimal ID of the cluster whose data a node may have. Damaged data is that of its last launch.
---@param state State
---@param data DataDir
---@return string?
function order_file.cluster(state, data)
	local unreadable = data.state == "damaged" or data.state == "unknown"
	local id = data.cluster_id or unreadable and (state:recall "members" or {}).cluster_id
	return id and etcd.hex(id) or nil
end

---Returns the order that keeps this node's data stopped, if there is one.
---@param state State
---@param data DataDir
---@return Order?
function order_file.binding(state, data)
	if not fs.stat(state.dir .. FILE) then return nil end
	return orders.binding(order_file.read(state), order_file.cluster(state, data))
end

---Returns the facts of that order.
---@param run Run
---@param data DataDir
---@return OrderFacts?
function order_file.facts(run, data)
	local order = order_file.binding(run.state, data)
	if not order then return nil end
	local extent = data.state == "member" and datadir.extent(run.place)
	return {
		successor = assert(etcd.decimal(order.successor)), node = order.node, command = order.command,
		limit = (order.committed or order.complete) and order.limits[order_file.cluster(run.state, data)] or nil,
		log = extent and { term = extent.term, index = extent.index } or nil,
		cancel = command_line(run.policy, "restore", "--cancel"),
	}
end

return order_file
