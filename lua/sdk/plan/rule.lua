-- Evaluates one decision rule.  `plan --explain` wraps this function, so it sees edited rules as well as built-in ones.
-- SPDX-License-Identifier: MIT

---@class DecisionRule
---@field [1] integer  the row number that `plan --explain` and `diagnose --json` print
---@field [2] fun(f: Facts, options: table): Plan?  returns nil if the rule does not apply
---@field [3] string   the condition, for `plan --explain`
---@field name string?  printed beside the number

local rule = {}

---@param row DecisionRule
---@param f Facts
---@param options table
---@return Plan?
function rule.evaluate(row, f, options)
	local plan = row[2](f, options)
	if not plan then return nil end
	if type(plan) ~= "table" then
		local source = debug.getinfo(row[2], "S")
		error(("%s:%d: a rule must return a plan or nil, not a %s; a plan is a table such as plan.wait(\"reason\")")
			:format(source.short_src, source.linedefined, type(plan)), 0)
	end
	plan.row = row[1]
	return plan
end

return rule
