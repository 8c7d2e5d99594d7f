-- What every way back to older data tells the operator about etcd's clients.
-- SPDX-License-Identifier: MIT
local client_warning = {}

local STEPS = "For the steps, see docs/guides/clients.md#around-a-restore"

---Returns the warning.
---@param effect string  what happens to locks and leader elections
---@return string
local function text(effect)
	return ("Clients' locks and leader elections %s, so a former leader can take over again. %s"):format(effect, STEPS)
end

client_warning.RESTORE = text "return to the restored point too"
client_warning.KEY_COPY = text "return to the restored point too if their keys are among those that are copied"
client_warning.RECOVERY = text "return to this node's data too"

return client_warning
