-- The Auto Scaling launch hooks that registrars have declared with sdk.aws.completes_launch.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local groups = lazy "cloud.aws.groups"

local launch_hooks = {}

---The name of the hook, by registrar.
---@type table<function, string>
launch_hooks.of = setmetatable({}, { __mode = "k" })

---(waits) Sends a heartbeat if an instance is in the state Pending:Wait, and returns whether it is.
---@param hook string
---@param instance Instance
---@param deadline number
---@return boolean? extended, string? message, Code? code
function launch_hooks.extend(hook, instance, deadline)
	local states, message, code = groups.states { ids = { instance.id }, region = instance.region, deadline = deadline }
	if not states then return nil, message, code end
	if not states[1] or states[1].lifecycle ~= "Pending:Wait" then return false end
	return groups.answer_hook {
		group = states[1].group, hook = hook, id = instance.id, region = instance.region, deadline = deadline,
		complete = false,
	}
end

return launch_hooks
