-- Takes a policy's plan to the safety gate, with the amendments that hold under every policy. They are tried in order,
-- each on the result of those before it. An amended plan passes the gate like any other.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local gate = require "core.gate"
local guarded = require "script.guarded"
local lazy = require "util.lazy"
local step_list = require "util.step_list"
local tables = require "util.tables"
local task = require "core.task"
local actions = lazy "reconcile.apply.actions"
local approval = lazy "reconcile.approval"
local attribution = lazy "report.attribution"

local amendments = {}

---@class Proposal  What came of calling the policy.
---@field plan Plan?
---@field error string?  why there is no plan
---@field rows RuleResult[]

---@class Amendment  It has one of the two functions, which returns nil if the amendment does not apply.
---@field name string  as in docs/reference/decision-rules.md
---@field condition string  for `plan --explain`
---@field before_gate? fun(plan: Plan, f: Facts, judge: Judge, proposal: Proposal): Plan?
---@field after_gate? fun(turn: Turn, judge: Judge): Turn?

---@alias AppliedAmendment {amendment: Amendment, action: string}

---Asks the safety gate, without amending the plan.
---@param judge Judge
---@param f Facts
---@param plan Plan
---@param action string  the plan's, or another that has to come first
---@return Turn
function amendments.submit(judge, f, plan, action)
	local request = action == plan.action and plan or { action = action }
	local permit, message, rule, standalone = gate.check(f, request, judge.overrides)
	if rule == "paused" and f.pause_unknown then message, standalone = f.pause_unknown, true end
	return {
		facts = f, plan = plan, action = action, permit = permit,
		refusal = not permit and { rule = rule, message = message, standalone = standalone } or nil,
		final = permit ~= nil and actions[action].final == true,
	}
end

---@return Plan
local function with_remark(plan, remark)
	local copy = guarded.copy(plan)
	copy.reason = plan.reason .. remark
	step_list.inherit(copy, plan)
	return copy
end

---@return Plan
local function with_warning(plan, warning)
	plan = with_remark(plan, ". " .. warning)
	plan.warn = true
	return plan
end

---@return Plan?
local function policy_error(_, f, _, proposal)
	if proposal.plan or f.data_dir.state ~= "member" then return nil end
	return { action = "start", warn = true,
		reason = proposal.error .. ". Starting etcd anyway because the data directory is intact" }
end

-- The gate refuses this start under every policy, and waiting would not change that.
---@return Plan?
local function incomplete_data(plan, f)
	if not f.data_dir.incomplete or plan.action ~= "start" then return nil end
	local advice = f.cluster and f.cluster.id == f.data_dir.cluster_id and "run `etcd-bootstrap repair`"
		or plan.advice and attribution.steps_of(plan)
		or { "leave the data in place, since its database may have the newest writes",
			"If other members regain quorum, this one can be repaired", "Otherwise the cluster needs a recovery" }
	return step_list.attach_hidden({ action = "fail", row = plan.row,
		reason = ("the data is incomplete: %s (see the runbook damaged-data.md)"):format(f.data_dir.incomplete) }, advice)
end

-- No room is made or advised in a cluster that this node may not join: a member there can have this node's name.
---@return Plan?
local function unlisted_voters(plan, f, _, proposal)
	local partial = f.partial_list
	if not partial then return nil end
	if partial.foreign and (plan.action == "wait" or plan.action == "remove") then
		return { action = "wait", reason = partial.foreign, cause = "foreign-cluster", warn = true, row = plan.row }
	end
	if partial.doubt and plan.action == "wait" and attribution.waits_for_room(plan, proposal.rows) then
		return step_list.attach_hidden({ action = "wait", cause = "member-unlisted", row = plan.row, exit = plan.exit,
			reason = ("this node cannot join yet, and %s; %s"):format(partial.doubt.detail, partial.doubt.advice) },
			step_list.from(partial.doubt))
	end
	if partial.recorded and partial.own or partial.unknown or plan.action ~= "add" then return nil end
	local token = partial.recorded and "it has an etcd.token that this node does not set"
		or "it has no record of its etcd.token"
	return with_warning(plan, ("The cluster could be a neighbour's: %s, and the instance list lacks these running "
		.. "voters: %s"):format(token, table.concat(partial.unlisted, ", ")))
end

-- The policy does not see a cluster at secondary addresses, and would blame the nodes that do not answer its roll call.
---@return Plan?
local function ambiguous_address(plan, f)
	if not f.unproven then return nil end
	local reason, _, _, steps = gate.foreign_cluster(f)
	if plan.action == "start" and f.data_dir.state == "hidden" then
		local outcome = f.me.running and "an etcd is running here, but "
			or "etcd gets no peers, so it starts only if it has its data: "
		return { action = "start", reason = outcome .. reason, warn = true, row = plan.row }
	end
	if f.clusters[1] or plan.action ~= "wait" and plan.action ~= "claim" then return nil end
	local wait = { action = "wait", reason = reason, cause = "address-ambiguous", warn = true, row = plan.row }
	return step_list.attach_hidden(wait, steps)
end

-- A new member without a usable certificate would count towards quorum but never connect.
---@return Plan?
local function no_certificate(plan, f)
	local may_have_data = f.data_dir.state == "member" or f.data_dir.state == "hidden" and plan.action == "start"
	if not f.me.no_certificate or may_have_data or plan.action == "fail" then return nil end
	return { action = "wait", reason = f.me.no_certificate }
end

local NEEDS_NO_RECORD = { start = true, wait = true, fail = true }

---@return Plan?
local function unwritable_state(plan, _, judge)
	if not judge.unkept or NEEDS_NO_RECORD[plan.action] then return nil end
	return { action = "wait", reason = "cannot proceed until the state directory is writable: " .. judge.unkept }
end

-- Returns the new cluster's ID if the earlier one had it too. The journal also lists a bootstrap that has only begun.
---@return string?
local function reused_id(f)
	local data, record = f.data_dir, f.journal
	local id = (f.founding or data.claim or {}).cluster_id
	local was_member = not (data.claim or data.interrupted) and tables.contains(record.clusters, id)
	local backed_up = id and f.backups and (f.backups.newest or {}).cluster_id == etcd.hex(id)
	return id and (was_member or backed_up or record.seen == id) and etcd.hex(id) or nil
end

local REUSED_ID = ". The new cluster gets the old ID, %s, but its revision starts again, so watchers miss changes "
	.. "without an error: restart the clients. For a new ID, change `etcd.token` before such a bootstrap"

---@return Plan?
local function rebootstrap(plan, f)
	if not (f.rebootstrap and f.previous_cluster) or plan.action ~= "claim" and plan.action ~= "new" then return nil end
	local id = reused_id(f)
	return with_warning(plan, "The new cluster starts empty, because the safety rule previous-cluster is disabled. "
		.. "Ignored evidence of an earlier cluster: " .. f.previous_cluster.evidence .. (id and REUSED_ID:format(id) or ""))
end

---@return Turn?
local function await_approval(turn, judge)
	local f, plan = turn.facts, turn.plan
	if not (judge.needs_approval and turn.permit and plan.action == "remove") then return nil end
	local own = approval.own_member(f)
	if plan.member == own then return nil end
	if own and not f.me.running and not f.supervised then
		local start = amendments.submit(judge, f, { action = "start", warn = true,
			reason = "starting etcd instead of waiting for the approval of a removal: " .. plan.reason }, "start")
		if start.permit then return start end
	end
	if not f.approvals then -- a read-only command
		turn.plan = with_remark(plan, "; the policy's approve function would be asked first")
		return turn
	end
	local wait = approval.wait(f, plan)
	turn = wait and amendments.submit(judge, f, wait, "wait") or turn
	turn.eviction = plan
	return turn
end

-- `reserve` passes every rule that `new` does: the marker of a node that may not bootstrap would block the others.
---@return Turn?
local function marker_first(turn, judge)
	local f, plan, rule = turn.facts, turn.plan, turn.refusal and turn.refusal.rule
	local bootstraps = plan.action == "new" or plan.action == "restore"
	local lacks_marker = bootstraps and rule == "marker" or f.found == "refused" and rule == "roll-call"
	if not (f.marker_configured and lacks_marker) then return nil end
	local first = amendments.submit(judge, f, plan, "reserve")
	if first.permit then first.plan = with_remark(plan, "; writing the bootstrap marker first") end
	return first
end

---@type Amendment[]
amendments.LIST = {
	{ name = "policy-error", before_gate = policy_error,
		condition = "the policy has failed, and this node has a member's data" },
	{ name = "incomplete-data", before_gate = incomplete_data,
		condition = "etcd would start on incomplete data" },
	{ name = "unlisted-voters", before_gate = unlisted_voters,
		condition = "the instance list lacks running voters of the cluster" },
	{ name = "ambiguous-address", before_gate = ambiguous_address,
		condition = "only a secondary or remembered address leads to a cluster" },
	{ name = "no-certificate", before_gate = no_certificate,
		condition = "this node has neither a member's data nor a usable certificate" },
	{ name = "unwritable-state", before_gate = unwritable_state,
		condition = "the state directory is not writable" },
	{ name = "rebootstrap", before_gate = rebootstrap,
		condition = "a bootstrap ignores evidence of an earlier cluster" },
	{ name = "approval", after_gate = await_approval,
		condition = "a permitted eviction needs the policy's approval" },
	{ name = "marker-first", after_gate = marker_first,
		condition = "the marker is not reserved for this bootstrap" },
}

---Returns the amended plan with the gate's verdict, or nil if the policy has failed and no amendment supplies a plan.
---@param judge Judge
---@param f Facts  its clock is set to the present
---@param proposal Proposal
---@return Turn?
function amendments.apply(judge, f, proposal)
	local plan, applied = proposal.plan --[[@as Plan]], {}
	local function note(amendment, result)
		if result then table.insert(applied, { amendment = amendment, action = result.action }) end
		return result
	end
	for _, amendment in ipairs(amendments.LIST) do
		plan = amendment.before_gate and note(amendment, amendment.before_gate(plan, f, judge, proposal)) or plan
		if not plan then return nil end
	end
	f.clock = (judge.clock or task.now)()
	local turn = amendments.submit(judge, f, plan, plan.action)
	for _, amendment in ipairs(amendments.LIST) do
		turn = amendment.after_gate and note(amendment, amendment.after_gate(turn, judge)) or turn
	end
	turn.proposed, turn.amendments = proposal.plan, applied[1] and applied
	return turn
end

return amendments
