-- notices.lua - whether this machine is about to end, as its metadata say, and the lifecycle hooks of its Auto Scaling
-- group, which hold the end back until they are completed.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local groups = require "cloud.aws.groups"
local json = require "core.json"
local metadata = require "cloud.aws.metadata"
local request = require "cloud.aws.api.request"
local task = require "core.task"

local notices = {}

-- Hooks -----------------------------------------------------------------------------------------

local HOOKS = { DescribeLifecycleHooksResponse = { DescribeLifecycleHooksResult = {
	LifecycleHooks = { member = { {
		LifecycleHookName = true, LifecycleTransition = true, NotificationTargetARN = true,
	} } },
} } }

-- Without a name, a hook that notifies a queue or topic is taken to be another tool's.
local function is_ours(hook, name)
	if hook.LifecycleTransition ~= "autoscaling:EC2_INSTANCE_TERMINATING" then return false end
	if name then return hook.LifecycleHookName == name end
	return (hook.NotificationTargetARN or "") == ""
end

-- (waits) Completes our termination hooks, or extends them. Returns true, or nil, a message and a code.
local function answer_hooks(name, complete)
	local here, why, code = metadata.document()
	if not here then return nil, why, code end
	local group, answer
	group, why, code = groups.own { id = here.instance_id, region = here.region }
	if not group then return code == "missing" or nil, why, code end
	answer, why, code = request {
		service = "autoscaling", region = here.region, action = "DescribeLifecycleHooks", shape = HOOKS,
		params = { AutoScalingGroupName = group },
	}
	if not answer then return nil, why, code end
	local result, answered = answer.DescribeLifecycleHooksResponse.DescribeLifecycleHooksResult or {}, nil
	for _, hook in ipairs(result.LifecycleHooks and result.LifecycleHooks.member or {}) do
		if is_ours(hook, name) then
			answered, why, code = groups.answer_hook {
				group = group, hook = hook.LifecycleHookName, id = here.instance_id, region = here.region, complete = complete,
			}
			if not answered then return nil, why, code end
		end
	end
	if answered or not name then return true end
	return nil, ("the Auto Scaling group %s has no termination hook named %q; correct the option `hook` of "
		.. "aws.termination"):format(group, name), "missing"
end

-- Notices ---------------------------------------------------------------------------------------

local SPOT = { "spot/instance-action", function(text)
	local said = json.decode(text)
	if type(said) ~= "table" or type(said.action) ~= "string" then return end
	local time = date.parse(tostring(said.time)) or task.time()
	local why = ("EC2 Spot interruption: AWS will %s this instance at %s"):format(said.action, tostring(said.time))
	return { at = said.action == "terminate" and time or nil, deadline = time, why = why }
end }

-- What stands at each path -> a notice | nil where it tells of no end.  Without `at` nobody knows whether the machine
-- ends, or it keeps its disk.
local PATHS = {
	{ "autoscaling/target-lifecycle-state", function(text, hook)
		local ends = text:find "Terminated" ~= nil
		if not ends and not text:find "^Warmed:" then return end
		local why = ends and "Auto Scaling is terminating this instance"
			or "Auto Scaling is moving this instance to the warm pool"
		return {
			at = task.time(), why = why, returns = not ends,
			done = function() return answer_hooks(hook, true) end, busy = function() return answer_hooks(hook, false) end,
		}
	end },
	SPOT,
	{ "events/maintenance/scheduled", function(text)
		local list = json.decode(text)
		for _, event in ipairs(type(list) == "table" and list or {}) do
			local over = event.State ~= "active" or tostring(event.Description):find "^%[C"
			if not over and (event.Code == "instance-stop" or event.Code == "instance-retirement") then
				local when = tostring(event.NotBefore)
				local why = ("EC2 has scheduled an %s event for this instance on or after %s"):format(event.Code, when)
				return { at = date.http("Day, " .. when), why = why }
			end
		end
	end },
	{ "events/recommendations/rebalance", function()
		return { why = "EC2 rebalance recommendation: this Spot instance may be interrupted soon" }
	end },
}

local function read(source, hook)
	local text, why, code = metadata.get("/latest/meta-data/" .. source[1], { fresh = true })
	if text then return source[2](text, hook) end
	if code ~= "missing" then return nil, why, code end
end

-- (waits) A lifecycle hook does not delay a Spot interruption.
local function add_spot_deadline(notice)
	local spot = read(SPOT)
	if not spot then return end
	notice.deadline, notice.why = spot.deadline, notice.why .. "; " .. spot.why
	notice.returns = notice.returns and not spot.at
end

---(waits) Returns this instance's most serious notice, or nothing.
---@param hook string?  the only lifecycle hook to extend and complete
---@return Notice|nil, string?, Code?
function notices.look(hook)
	for _, source in ipairs(PATHS) do
		local notice, why, code = read(source, hook)
		if why then return nil, why, code end
		if notice and notice.busy then add_spot_deadline(notice) end
		if notice then return notice end
	end
end

return notices
