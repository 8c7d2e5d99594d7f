-- Evaluates one decision rule.  Built-in and edited rules both pass through here, so `plan --explain` sees them all.
-- SPDX-License-Identifier: MIT

---@class DecisionRule
---@field [1] integer  the row number that `plan --explain` and `diagnose --json` print
---@field [2] fun(f: Facts, options: table): Plan?  returns nil if the rule does not apply
---@field [3] string   the condition, for `plan --explain`
---@field name string?  printed beside the number

---@alias RuleResult {row: DecisionRule, action: string?}  no action: the rule did not apply

local rule = {}

local results ---@type RuleResult[]?

---Calls `decide`, and returns the rules that it evaluated, followed by its own results.
---@param decide fun(f: Facts): Plan?, string?
---@param f Facts
---@return RuleResult[], Plan?, string?
function rule.collect(decide, f)
	local collected = {}
	results = collected
	local plan, message = decide(f)
	results = nil
	return collected, plan, message
end

---@param row DecisionRule
---@param f Facts
---@param options table
---@return Plan?
function rule.evaluate(row, f, options)
	local plan = row[2](f, options)
	if plan and type(plan) ~= "table" then
		local source = debug.getinfo(row[2], "S")
		error(("%s:%d: a rule must return a plan or nil, not a %s; a plan is a table such as plan.wait(\"reason\")")
			:format(source.short_src, source.linedefined, type(plan)), 0)
	end
	if results then table.insert(results, { row = row, action = plan and plan.action }) end
	if not plan then return nil end
	plan.row = row[1]
	return plan
end

return rule
