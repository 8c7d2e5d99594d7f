-- Pure queries on the truth, which the oracle's rules share.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"
local tables = require "util.tables"

local evidence = {}

local AFTER_NAME = tables.set "is are and do does has refuses if or to too first" -- "a" is no article before these

---Returns the nodes that a text names by name or address.
---@param truth Truth
---@param text string?
---@return NodeTruth[]
function evidence.named(truth, text)
	local words = {}
	local without_articles = (text or ""):gsub("([Nn]ode a) ", "%1, ")
		:gsub("%f[%w]a (%a+)", function(word) return not AFTER_NAME[word] and word end)
	for word in without_articles:gmatch "[%w.'-]*%w" do words[word] = true end
	local owners = {} -- a successor may reuse an address
	for _, node in ipairs(truth.nodes) do owners[node.address] = node end
	return lists.filter(truth.nodes, function(node)
		return words[node.name] or words[node.address] and owners[node.address] == node
	end)
end

---Returns whether the node's TLS files cannot be used, or are not accepted by the others.
---@param node NodeTruth
---@return any
function evidence.bad_credentials(node)
	local faults = node.faults
	return faults.certificate and faults.certificate ~= "expiring" or faults.unreadable or faults.damaged_file
end

---Returns whether one node has reason to take the etcd of another, or its own, for unhealthy.
---@param me NodeTruth
---@param node NodeTruth
---@return any
function evidence.impaired(me, node)
	return not node.serves or node.unhealthy or node.cluster ~= (me.cluster or node.cluster) or node.faults.diverged
		or next(me.blocked[node.name]) or evidence.bad_credentials(node) or evidence.bad_credentials(me)
end

---Returns whether the node's cluster has a quorum that no packet filter hides from the node.
---@param truth Truth
---@param me NodeTruth
---@return boolean
function evidence.quorum_in_reach(truth, me)
	return me.serves or lists.any(truth.nodes, function(node)
		return node.serves and lists.contains(node.voters, me.name) and node.cluster == (me.cluster or node.cluster)
			and not next(me.blocked[node.name])
	end)
end

---Returns how many clusters have a running member.
---@param truth Truth
---@return integer
function evidence.clusters(truth)
	local ids = {}
	for _, node in ipairs(truth.nodes) do
		if node.cluster then ids[node.cluster] = true end
	end
	return #tables.sorted(ids)
end

---Returns whether most members at the node's Raft index have another revision. etcd 3.4 can diverge by itself: after a
---crash it applies writes that it had rejected.
---@param nodes NodeTruth[]
---@param node NodeTruth
---@return boolean
function evidence.outvoted(nodes, node)
	local peers = lists.filter(nodes, function(other)
		return node.applied and other.applied == node.applied and other.cluster == node.cluster
	end)
	return 2 * #lists.filter(peers, function(other) return other.revision ~= node.revision end) > #peers
end

local function is_voter(truth, node)
	return lists.any(truth.nodes, function(other) return lists.contains(other.voters, node.name) end)
end

-- A partition can keep a node from joining, but it does not stop a voter's etcd.
local function has_reason_to_be_down(truth, node)
	return lists.any(tables.sorted(node.faults), function(kind) return kind ~= "cut_from" or not is_voter(truth, node) end)
end

-- A node that was replaced is no fault.
local function matters(truth, node)
	return node.service or not lists.any(truth.nodes, function(other) return other.serves end) or is_voter(truth, node)
end

-- These come from a scenario's commands, wiped disks and instance lists, of which the fleet keeps no record.
local function add_observed(kinds, truth, node)
	local function add(kind, present) kinds[kind] = present and true or kinds[kind] end
	add("etcd down", not node.cluster and not has_reason_to_be_down(truth, node))
	local original = node.copy_of and truth.nodes[node.copy_of]
	add("original of a copy down", original and not original.cluster and (original.service or not node.cluster))
	add("alarm", node.serves and node.unhealthy)
	add("unarchivable", truth.unarchivable and node.cluster and not node.anonymous) -- a restore can undo `auth`
	add("learner", node.learners[1])
	add("pause file", node.pause_file)
	add("certificate expiring", node.expiring)
	add("wrong size", node.serves and #node.voters ~= (node.desired or #node.voters))
	for _, name in ipairs(node.voters) do
		add("member without node", not truth.nodes[name])
		add("partial", node.listed and not node.listed[name])
	end
end

---Returns the distinct faults, of which a healthy cluster has none. The same fault on several nodes counts once.
---@param truth Truth
---@return string[]
function evidence.faults(truth)
	local kinds = { ["several clusters"] = evidence.clusters(truth) > 1 or nil }
	local nodes = lists.filter(truth.nodes, function(node) return matters(truth, node) end)
	for _, node in ipairs(nodes) do
		for kind, value in pairs(node.faults) do kinds[kind == "certificate" and kind .. " " .. value or kind] = true end
		add_observed(kinds, truth, node)
	end
	kinds.cut_from, kinds.marker = nil, truth.marker and kinds.store or nil
	for i = 1, truth.cuts do kinds["cut " .. i] = true end
	if not next(kinds) and not lists.all(nodes, function(node) return node.serves end) then return { "not serving" } end
	return tables.sorted(kinds)
end

return evidence
