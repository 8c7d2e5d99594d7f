-- Converts the findings of `diagnose` to and from their form in a recording, which is one flat table. It has the fields
-- of the findings, of their recommendation and of their verdict, so none of those may be renamed or share a name. Pure.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local recorded_findings = {}

---@param found Findings
---@return table
function recorded_findings.flatten(found)
	local flat = {}
	for _, part in ipairs { found, found.recommendation, found.verdict } do
		for key, value in pairs(part) do flat[key] = value end
	end
	flat.recommendation, flat.verdict = nil, nil
	return flat
end

---@param flat table  of any release
---@return Findings
function recorded_findings.restore(flat)
	local found = tables.copy(flat)
	local advice = flat.first_step and { flat.first_step, table.unpack(flat.advice) } or flat.advice -- up to 0.8.0
	found.recommendation = flat
	found.verdict = { advice = advice, steps = flat.steps, nothing = flat.nothing, runbook = flat.runbook }
	return found
end

return recorded_findings
