-- The files in the state directory on which the checks of a restore or a recovery rest.
--
-- Invariant: none of those begins while it cannot read one. The files' readers take such a file for a missing one,
-- because intact data must start without it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local evidence = {}

local HISTORY = "journal.json memory.json last-backup.json timelines.json superseded.json"
local ALL = HISTORY .. " order.json replacing forks.json quorum.json"

---Returns a refusal if one of the files exists and cannot be read. A user who is denied the state can only look, and
---is told so elsewhere.
---@param state State
---@param form RestoreForm
---@return string?
function evidence.unreadable(state, form)
	if state.denied then return nil end
	for name in ((form == "node" or form == "automatic") and HISTORY or ALL):gmatch "%S+" do
		local text, message, code = fs.read(state.dir .. "/" .. name)
		if not text and code ~= "missing" then
			return ("%s. That file may record newer data, or an earlier restore or recovery. Repair access to it, or move it "
				.. "away to continue without it"):format(message)
		end
	end
end

return evidence
