-- maintenance.lua - calls the editable maintenance rules.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local guarded = require "script.guarded"
local modules = require "config.modules"
local schema = require "config.schema"

---@class MaintenancePlan
---@field action "defrag"|"disarm"|"restart"|"renew"|"repair"|"wait"|"refuse"
---@field reason string
---@field member Id?  the member to defragment
---@field cause string?  of a wait or a refusal: its code in report/causes.lua
---@field warning string?  logged once before the operation

local maintenance = {}

local ACTIONS = {
	defrag = { "defrag", "disarm", "wait", "refuse" }, restart_hung = { "restart", "wait" },
	certificate = { "renew", "wait" }, repair = { "repair", "wait", "refuse" }, rollout = { "restart", "wait" },
}

---Returns the seconds that etcd gets to become healthy after a planned restart.
---@param policy Policy
---@return number
function maintenance.start_timeout(policy)
	return (policy.keep.rollout or schema.defaults "keep.rollout").timeout
end

---Calls policies.rules.NAME. Returns its plan, nil if nothing is due, or nil and a message if the rule is broken.
---@param policy Policy
---@param name "defrag"|"restart_hung"|"certificate"|"repair"|"rollout"
---@param f Facts
---@param state DefragState|HungState|CertificateState|RepairState|RolloutState
---@return MaintenancePlan?, string?
function maintenance.decide(policy, name, f, state)
	local module = "policies.rules." .. name
	local settings = name == "certificate" and policy.etcd.tls.issue or policy.keep[name]
		or state.done and schema.defaults "keep.defrag"
		or name == "rollout" and state.manual and schema.defaults "keep.rollout"
	if not settings or name == "defrag" and not f.cluster then return nil end
	local loaded, rule = pcall(modules.require, module)
	if not loaded then return nil, tostring(rule) end
	local result, message = guarded.pure(module, rule.decide, f, settings, state)
	if not result then return nil, message end
	if type(result) ~= "table" then
		return nil, ("%s.decide returned an invalid result: expected a table, got %s"):format(module, check.shown(result))
	end
	local plan, faults = check.fields(result, {
		action = { check.one_of(table.unpack(ACTIONS[name])), needed = true }, reason = { check.text, needed = true },
		member = check.text, warning = check.text, cause = check.text,
	})
	if faults then return nil, ("%s.decide returned an invalid result: %s"):format(module, check.told(faults[1])) end
	return plan
end

return maintenance
