-- The Auto Scaling launch hooks that registrars have declared with sdk.aws.completes_launch.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local groups = lazy "cloud.aws.groups"
local tables = require "util.tables"

local launch_hooks = {}

---The name of the hook, by registrar.
---@type table<function, string>
launch_hooks.of = setmetatable({}, { __mode = "k" })

---(waits) Sends a heartbeat if an instance is in the state Pending:Wait, and returns whether that extended the hook.
---@param hook string
---@param instance Instance
---@param deadline number
---@return boolean? extended, string? message, Code? code
function launch_hooks.extend(hook, instance, deadline)
	local states, message, code = groups.states { ids = { instance.id }, region = instance.region, deadline = deadline }
	if not states then return nil, message, code end
	if not states[1] or states[1].lifecycle ~= "Pending:Wait" then return false end
	local answered, detail, error_code = groups.answer_hook {
		group = states[1].group, hook = hook, id = instance.id, region = instance.region, deadline = deadline,
		complete = false,
	}
	if not answered then return nil, detail, error_code end
	return detail ~= "inactive"
end

---Returns the names of the hooks that a policy's registrars complete.
---@param policy Policy
---@return string[]
function launch_hooks.named_by(policy)
	local names = {}
	for _, registrar in ipairs(policy.register or {}) do names[#names + 1] = launch_hooks.of[registrar] end
	return names
end

---(waits) Returns whether a group of these instances may have a launch hook; a role that cannot list them sees none.
---Also returns an error if a group has some, but none of these names, since AWS answers a wrong name as it does an
---action that has ended.
---@param names string[]
---@param instances Instance[]
---@param deadline number
---@return boolean, string?
function launch_hooks.check(names, instances, deadline)
	local checked, found = {}, false
	for _, instance in ipairs(instances) do
		local group = groups.named_by(instance)
		local key, actual = ("%s %s"):format(instance.region, group), {}
		if group and not checked[key] then
			local hooks, _, code = groups.hooks { group = group, region = instance.region, deadline = deadline }
			for _, one in ipairs(hooks or {}) do actual[#actual + 1] = one.transition == "LAUNCHING" and one.name or nil end
			found, checked[key] = found or actual[1] ~= nil or not hooks and code ~= "denied", true
		end
		if actual[1] and not tables.any(actual, function(name) return tables.contains(names, name) end) then
			return true, ('the Auto Scaling group %s has no launch lifecycle hook named "%s", only %s. If nothing completes '
				.. "that, AWS may terminate new instances at its timeout")
				:format(group, table.concat(names, '" or "'), table.concat(actual, ", "))
		end
	end
	return found
end

return launch_hooks
