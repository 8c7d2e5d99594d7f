-- notices.lua - whether this machine is about to end, as its metadata say, and the lifecycle hooks of its Auto Scaling
-- group, which hold the end back until they are completed.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local groups = require "sdk.aws.groups"
local json = require "core.json"
local metadata = require "sdk.aws.metadata"
local request = require "sdk.aws.api.request"
local task = require "core.task"

local notices = {}

-- Hooks -----------------------------------------------------------------------------------------

local HOOKS = { DescribeLifecycleHooksResponse = { DescribeLifecycleHooksResult = {
	LifecycleHooks = { member = { { LifecycleHookName = true, LifecycleTransition = true } } },
} } }

-- (waits) Has each hook that may hold the end of this machine back let it go, or hold on -> true | nil, message, code
local function answer_hooks(go)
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
	local result = answer.DescribeLifecycleHooksResponse.DescribeLifecycleHooksResult or {}
	for _, hook in ipairs(result.LifecycleHooks and result.LifecycleHooks.member or {}) do
		if hook.LifecycleTransition == "autoscaling:EC2_INSTANCE_TERMINATING" then
			local ok
			ok, why, code = groups.answer_hook {
				group = group, hook = hook.LifecycleHookName, id = here.instance_id, region = here.region, go = go,
			}
			if not ok then return nil, why, code end
		end
	end
	return true
end

local function complete() return answer_hooks(true) end

local function hold() return answer_hooks(false) end

-- Notices ---------------------------------------------------------------------------------------

-- What stands at each path -> a notice | nil where it tells of no end.  Without `at` nobody knows whether the machine
-- ends, or it keeps its disk.
local PATHS = {
	{ "autoscaling/target-lifecycle-state", function(text)
		local ends = text:find "Terminated" ~= nil
		if not ends and not text:find "^Warmed:" then return end
		local why = ends and "Auto Scaling is terminating this instance"
			or "Auto Scaling is moving this instance to the warm pool"
		return { at = task.time(), why = why, done = complete, busy = hold, returns = not ends }
	end },
	{ "spot/instance-action", function(text)
		local said = json.decode(text)
		if type(said) ~= "table" or type(said.action) ~= "string" then return end
		local at = said.action == "terminate" and (date.parse(tostring(said.time)) or task.time()) or nil
		local why = ("EC2 Spot interruption: AWS will %s this instance at %s"):format(said.action, tostring(said.time))
		return { at = at, why = why }
	end },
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

-- (waits) The gravest notice that this machine has | nil: none | nil, message, code
---@return Notice|nil, string?, Code?
function notices.look()
	for _, one in ipairs(PATHS) do
		local text, why, code = metadata.get("/latest/meta-data/" .. one[1], { fresh = true })
		if not text and code ~= "missing" then return nil, why, code end
		local notice = text and one[2](text)
		if notice then return notice end
	end
end

return notices
