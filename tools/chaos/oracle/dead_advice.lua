-- Finds advice that cannot be followed: a refused command, a step that is done already or impossible, and a referral
-- from `diagnose` to `diagnose` that leads nowhere. Pure.
-- SPDX-License-Identifier: MIT
local evidence = require "tools.chaos.oracle.evidence"
local instructions = require "tools.chaos.oracle.instructions"
local judge = require "tools.chaos.oracle.judge"
local lists = require "tools.chaos.lists"

local dead_advice = {}

local function finding(view, reason, quoted)
	local advice = view.output:match "what to do:\n(.-)\n*$" or ""
	return { kind = judge.DEAD, key = ("%s: %s"):format(reason, quoted:match "^%S* ?%S* ?%S*"),
		text = ("diagnose on %s: %s: %s\n%s"):format(view.node, reason, quoted, advice):gsub("\n+", "\n      ") }
end

local function knows_gone(me, node)
	return not node.service and (me.terminated or {})[node.name]
end

-- A `run` that waits without responding is invisible even on its own node.
local function sees_running(me, node)
	return node == me and (me.supervised or me.own_etcd) or node.peer_responds and not next(me.blocked[node.name])
		and not evidence.bad_credentials(me) and not evidence.bad_credentials(node)
end

-- Returns the nodes that a start is meant for. If it names none, any member that is down will do.
local function to_start(truth, me, step)
	if step.nodes[1] then return step.nodes end
	return lists.filter(truth.nodes, function(node)
		local expected = lists.contains(me.voters, node.name) or not me.voters[1]
		return expected and not knows_gone(me, node) and not (node.cluster and sees_running(me, node))
	end)
end

local function refute_start(truth, me, step)
	local function is_done(node) return node.service and (not step.hedged or sees_running(me, node)) end
	if step.stops or step.condition and not step.hedged or step.clause:find "then start" then return nil end
	if step.nodes[1] then return lists.any(step.nodes, is_done) and "it starts a service that is running" end
	return lists.all(to_start(truth, me, step), is_done) and "it starts members that are running or terminated"
end

local function refute_cluster_start(truth, me, step)
	local id = step.clause:match "[Ss]tart cluster (%x+)"
	return lists.any(truth.nodes, function(node)
		return node.serves and node.cluster == (id or node.cluster) and sees_running(me, node)
	end) and "it starts a cluster that is running"
end

-- Returns why a step is dead, and whether that holds whatever the other nodes are doing.
local function refute(truth, me, step)
	if step.kind == "diagnose" and (not step.nodes[1] or lists.contains(step.nodes, me)) then
		return ("it refers to `diagnose` on %s node"):format(step.nodes[1] and "the same" or "an unnamed"), true
	elseif lists.any(step.nodes, function(node) return node ~= me and knows_gone(me, node) end) then
		return "it sends the operator to a terminated instance"
	end
	return step.first and (step.kind == "start" and refute_start(truth, me, step)
		or step.kind == "start cluster" and refute_cluster_start(truth, me, step))
end

-- Advice without any step that the reader knows, such as to renew a certificate, counts as a real step. So does that
-- of a node on which `diagnose` has not run.
local function reaches_step(truth, views, node, visited)
	local view = lists.filter(views, function(one) return one.node == node.name end)[1]
	if not view then return true end
	if visited[node] or view.output:find "what to do:\n%s*nothing" then return false end
	visited[node] = true
	local steps = lists.filter(instructions.read(truth, node, view.output), function(step) return step.first end)
	return not steps[1] or lists.any(steps, function(step)
		if step.kind ~= "diagnose" then return not (step.kind == "launch" and step.condition or refute(truth, node, step)) end
		return lists.any(step.nodes, function(other) return reaches_step(truth, views, other, visited) end)
	end)
end

---Returns the dead advice in what `diagnose` has printed on several nodes at the same time.
---@param truth Truth
---@param views ChaosView[]  those without `output` are ignored
---@return Finding[]
function dead_advice.find(truth, views)
	local found = {}
	views = lists.filter(views, function(view) return view.output end)
	for _, view in ipairs(views) do
		local me = truth.nodes[view.node]
		for _, step in ipairs(instructions.read(truth, me, view.output)) do
			local reason, certain = refute(truth, me, step)
			if not reason and step.kind == "diagnose" and step.first
				and not lists.any(step.nodes, function(node) return reaches_step(truth, views, node, {}) end) then
				reason = "its referrals never reach a step"
			end
			if reason then
				table.insert(found, finding(view, reason, step.clause))
				found[#found].certain = certain
			end
		end
	end
	return found
end

---Returns a finding if `diagnose` still prints a command after it was refused. Otherwise the cluster had changed.
---@param truth Truth
---@param view ChaosView  from after the refusal
---@param step Instruction
---@param refusal string  the command's output
---@return Finding?
function dead_advice.refused(truth, view, step, refusal)
	local steps = instructions.read(truth, truth.nodes[view.node], view.output)
	return lists.any(steps, function(one) return one.kind == step.kind and one.line == step.line end)
		and finding(view, ("its `%s` is refused"):format(step.kind), refusal:match "([^\n]*)\n*$") or nil
end

return dead_advice
