-- Decides from the result of tools/chaos/run whether it has found a known bug. Pure.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"

local verdict = {}

-- The runner indents each note and violation by two spaces. Any other line continues the one before.
local function findings(output)
	local entries = {}
	for line in output:gmatch "[^\n]+" do
		if line:find "^  %S" then
			table.insert(entries, line:sub(3))
		elseif entries[1] then
			entries[#entries] = entries[#entries] .. " " .. line:match "^%s*(.*)"
		end
	end
	return entries
end

---Returns why a run does not count as finding the bug, or nil if it does.
---@param bug KnownBug
---@param status integer?  nil if it was killed
---@param output string
---@return string?
function verdict.miss(bug, status, output)
	local sequence = output:match ".*: FAILED, [%d.]+ s; ([^\n]*)"
	if status == 0 and not sequence then return "the run passed" end
	if not sequence or status ~= (bug.settings.BREAK and 0 or 1) then
		return status and ("the run exited with status %d"):format(status) or "the run was killed"
	end
	local step, entries = sequence:match "%s*([^;]*)$", findings(output)
	if bug.step and step ~= bug.step then return ("the run failed after the step %q, not %q"):format(step, bug.step) end
	for _, pattern in ipairs(bug.patterns) do
		if not lists.any(entries, function(entry) return entry:find("^" .. pattern) end) then
			return ("the run failed, but no finding matches %q"):format(pattern)
		end
	end
end

return verdict
