-- notices.lua - whether this machine is about to end, as its metadata say, and the lifecycle hooks of its Auto Scaling
-- group, which hold the end back until they are completed.
-- SPDX-License-Identifier: MIT
local activity = require "cloud.aws.activity"
local date = require "util.date"
local groups = require "cloud.aws.groups"
local json = require "core.json"
local metadata = require "cloud.aws.metadata"
local shell = require "util.shell"
local tables = require "util.tables"
local task = require "util.task"

local notices = {}

-- Hooks -----------------------------------------------------------------------------------------

-- The lifecycle states before a termination hook opens. Draining from a load balancer can take an hour.
local BEFORE_HOOK = tables.set [[Pending Pending:Wait Pending:Proceed InService Terminating Warmed:Pending
	Warmed:Terminating]]
local COMPLETE = "aws autoscaling complete-lifecycle-action --region %s --auto-scaling-group-name %s "
	.. "--lifecycle-hook-name %s --instance-id %s --lifecycle-action-result CONTINUE"
local GROUP_TIMEOUT = 5 -- seconds for which a read of the group may delay a heartbeat
local POLL_GAP = 120 -- seconds without a look, after which the policy is taken to ignore these notices

local last_look = { at = -math.huge } ---@type {hook: string?, at: number}

-- Without a name, a hook that notifies a queue or topic is taken to be another tool's.
local function ours(hooks, name)
	return tables.filter(hooks, function(hook)
		return hook.transition == "TERMINATING" and (hook.name == name or not name and not hook.notifies)
	end)
end

local function is_watching()
	return task.now() - last_look.at < POLL_GAP
end

-- (waits) Returns this instance's group and lifecycle state, or false if it is in no group.
local function own_state()
	local here, why, code = metadata.document()
	if not here then return nil, why, code end
	local states
	states, why, code = groups.states { ids = { here.instance_id }, region = here.region }
	if not states then return nil, why, code end
	local own = tables.find(states, "id", here.instance_id)
	return own and { id = own.id, group = own.group, lifecycle = own.lifecycle, region = here.region } or false
end

---(waits) Returns whether this process is about to get a notice from Auto Scaling. The metadata may have it only after
---the instance has drained.
---@return boolean
function notices.is_imminent()
	local own = is_watching() and own_state()
	return own and (own.lifecycle:find "^Terminating" or own.lifecycle:find "^Warmed:Pending") ~= nil or false
end

---Returns whether this process watches for its termination, and would then hold one of these hooks.
---@param hooks LifecycleHook[]
---@return boolean
function notices.holds_termination(hooks)
	return is_watching() and ours(hooks, last_look.hook)[1] ~= nil
end

-- (waits) Like own_state, with our termination hooks.
local function own_hooks(name)
	local own, why, code = own_state()
	if not own then return own, why, code end
	local hooks
	hooks, why, code = groups.hooks(own)
	if not hooks then return nil, why, code end
	own.name, own.hooks = name, ours(hooks, name)
	if own.hooks[1] or not name then return own end
	return nil, ("the Auto Scaling group %s has no termination hook named %q; correct the option `hook` of "
		.. "aws.termination"):format(own.group, name), "missing"
end

local held -- the result of own_hooks while they are being extended, so that no heartbeat depends on a read

-- (waits) Completes our termination hooks, or extends them. Also returns "early" if one has yet to open.
local function answer_hooks(name, complete)
	local own, why, code = not complete and held and held.name == name and held, nil, nil
	if not own then own, why, code = own_hooks(name) end
	if not own then return own == false or nil, why, code end
	held = own.hooks[1] and own or nil
	local early
	for _, hook in ipairs(own.hooks) do
		local ok
		ok, why, code = groups.answer_hook {
			group = own.group, hook = hook.name, id = own.id, region = own.region, complete = complete,
		}
		hook.is_extended = ok and why ~= "inactive"
		if not ok then return nil, why, code end
		early = early or complete and why == "inactive" and BEFORE_HOOK[own.lifecycle]
	end
	if early then return true, "early" end
	if complete then held = nil end
	return true
end

-- Returns the command that completes the hooks whose last heartbeat AWS accepted.
local function completion_command()
	local commands = {}
	for i, hook in ipairs(tables.filter(held and held.hooks or {}, function(hook) return hook.is_extended end)) do
		commands[i] = COMPLETE:format(held.region, shell.word(held.group), shell.word(hook.name), held.id)
	end
	return commands[1] and table.concat(commands, "; ")
end

local has_read_group = false
local terminated = {} ---@type table<string, true>  by instance ID; Auto Scaling soon stops listing these

-- AWS cannot be asked about the names in a static list.
local function is_on_ec2(voter)
	return voter.id:find "^i%-%x+$" ~= nil
end

-- (waits) Returns the states of these voters' instances by ID. They are unknown if their region cannot be asked.
local function read_states(voters, own, deadline)
	local by_region, result = {}, {}
	for _, voter in ipairs(tables.filter(voters, is_on_ec2)) do
		local region = voter.region or own.region
		by_region[region] = by_region[region] or {}
		table.insert(by_region[region], voter.id)
	end
	local regions = tables.sorted(by_region)
	local responses = task.map(regions, function(region)
		return groups.states { ids = by_region[region], region = region, deadline = deadline } or false
	end) or {}
	for i, region in ipairs(regions) do
		for _, id in ipairs(responses[i] and {} or by_region[region]) do result[id] = { is_unknown = true } end
		for _, state in ipairs(responses[i] or {}) do
			local is_in_own_group = region == own.region and state.group == own.group
			result[state.id] = { lifecycle = state.lifecycle, is_in_own_group = is_in_own_group }
			if state.lifecycle:find "^Terminat" then terminated[state.id] = true end
		end
	end
	return result
end

-- (waits) Returns those of these voters that Auto Scaling is known not to be terminating or parking.
local function remaining(voters)
	if not held then return {} end
	local states = read_states(voters, held, task.now() + GROUP_TIMEOUT)
	return tables.filter(voters, function(voter)
		local state = states[voter.id]
		return not (terminated[voter.id] or state and (state.is_unknown or state.lifecycle:find "^Warmed"))
	end)
end

-- (waits) Returns whether this instance fails a status check of EC2. The group's own health status is no evidence,
-- because a load balancer's check fails on every node that has no quorum.
local function is_impaired()
	if not held then return false end
	local id = held.id
	local impaired = activity.impaired { ids = { id }, region = held.region, deadline = task.now() + GROUP_TIMEOUT }
	return impaired ~= nil and impaired[id] == true
end

-- (waits) Returns whether one of these voters may outlive this instance's group.
local function has_survivor(voters, own, deadline)
	local states = read_states(voters, own, deadline)
	return tables.any(voters, function(voter)
		local state = states[voter.id]
		if terminated[voter.id] or not is_on_ec2(voter) then return false end
		if not state then return voter.exists end
		return not (state.is_in_own_group and (state.lifecycle:find "Standby" or state.lifecycle:find "^Warmed"))
	end)
end

-- (waits) Returns true if no other voter survives, and this instance's group wants no instances or the role has never
-- been allowed to read it.
local function is_disbanded(voters)
	if not held then return false end -- the next heartbeat finds the group
	local own, deadline = held, task.now() + GROUP_TIMEOUT
	local group, _, code = groups.read { name = own.group, region = own.region, details = true, deadline = deadline }
	has_read_group = has_read_group or group ~= nil
	local emptied = group and group.emptied or code == "missing" or code == "denied" and not has_read_group
	return emptied and not has_survivor(voters, own, deadline)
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
			quorum_hold = {
				is_disbanded = is_disbanded, is_impaired = is_impaired, remaining = remaining, command = completion_command,
			},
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
		last_look = { hook = hook, at = task.now() }
		if notice and notice.busy then add_spot_deadline(notice) end
		if notice then return notice end
	end
end

return notices
