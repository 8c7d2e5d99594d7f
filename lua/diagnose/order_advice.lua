-- order_advice.lua - the next step while nodes are stopped for `restore --cluster` or `recover --cluster`.
-- SPDX-License-Identifier: MIT
local advice = require "restore.advice"
local cancellation = require "restore.order.cancellation"
local command_line = require "config.command_line"
local etcd = require "core.etcd"
local orders = require "standing.orders"
local precheck = require "diagnose.precheck"
local scope = require "restore.order.scope"
local tables = require "util.tables"
local takeover = require "operations.takeover"

local order_advice = {}

local function is_running(run, found)
	return takeover.active(run.policy.state_dir)
		or tables.any(found.nodes, function(node) return (node.response or {}).issuing end)
end

-- Returns this node if it has the old cluster's data, or else one that has stopped for the order.
local function holder(f, found, order)
	local node = f.data_dir.state ~= "member"
		and tables.filter(found.nodes, function(one) return orders.has_stopped(one, order) end)[1]
	return node and "node " .. node.name or "this node"
end

-- The comparison stays in this step, because it must come before the command is run with --yes.
local function run_it(result)
	return ("run `%s` on %s. Without --yes, that only shows what would be lost")
		:format(result.cluster_command or result.command, result.node and "node " .. result.node or "this node")
		.. (result.undecided and ". " .. advice.COMPARE_WALS or "")
end

-- Returns the step for a successor that has lost quorum, if one of its members can recover it.
local function recover_successor(run, f, order)
	local id = assert(etcd.decimal(order.successor))
	local result = tables.find(f.clusters, "id", id) and precheck.recovery(run, f, id)
	if not result or result.refusal then return nil end
	return "The new cluster has no quorum. Only if most of its members are lost for good, " .. run_it(result),
		result.cluster_command
end

-- Returns the step that creates a lost successor again, from its backups or else from its source.
local function create_again(run, f, found, order, successor)
	local record, result = successor.record or {}, nil
	if not successor.backups[1] and order.command == "recover" then
		if holder(f, found, order) ~= "this node" then
			return ("Repeat `recover --cluster` on %s, which has the old data"):format(holder(f, found, order))
		end
		result = precheck.recovery(run, f, assert(etcd.decimal(order.cluster_id)), f.data_dir.state == "member")
	end
	local newest = run.policy.backup and (successor.backups[1] or order.command == "recover")
	result = result or precheck.restore(run, f, newest and { "latest" } or advice.source(record))
	if not result.cluster_command then return ("It cannot be created again yet: %s"):format(result.refusal) end
	return "To create it again, " .. run_it(result), result.cluster_command
end

---(waits) Returns the next steps, and the command with --cluster in them. Returns nil if the order is over.
---@param run Run
---@param f SurveyFacts
---@param seen Order  for which this node or a peer has stopped
---@return string[]?, string?
function order_advice.of(run, f, seen)
	local found = scope.of(run, f)
	local order = found.pending or tables.find(f.clusters, "id", etcd.decimal(seen.successor)) and seen
	if not order then return nil end
	if is_running(run, found) then return { "That command is still running, so wait for it" } end
	local step, command = recover_successor(run, f, order)
	if step then return { step }, command end
	local stands = scope.stands(found, f, order)
	if stands then
		return { ("%s. %s"):format(stands:gsub("^%l", string.upper), scope.way_on(run.policy, found, f, order)) }
	end
	local refusal, successor = cancellation.refusal(run, f, found, order)
	if refusal and not successor then
		return { "Repair access to the backup store and the marker first, as " .. refusal }
	end
	local cancel = ("To return to the old cluster, run `%s` on %s"):format(command_line(run.policy, "restore", "--cancel"),
		found.issued == order.id and "this node" or holder(f, found, order))
	local would_be_recorded = found.issued == order.id or run.policy.backup or run.policy.marker
	if not successor and (would_be_recorded or scope.is_withdrawn(found, f, order)) then
		return { "The new cluster has never started. " .. cancel,
			("To go on instead, repeat the `%s --cluster` there"):format(order.command) }
	end
	step, command = create_again(run, f, found, order, successor or { backups = {} })
	return { "No reachable node can bring the new cluster back. If it is lost, so is any write to it that no backup has. "
		.. step, not successor and cancel .. " instead, but only if no client has used the new one" or nil }, command
end

return order_advice
