-- Discovers EC2 instances by Auto Scaling group, CloudFormation stack or tags.
--
--	aws.asg()                                          this instance's group
--	aws.asg { name = "etcd", regions = { "eu-west-1", "eu-central-1" } }
--	aws.stack()                                        all groups of this instance's CloudFormation stack
--	aws.tags { role = "etcd", stage = "prod" }         instances with all of these tags
--
-- Set public = true on a group or stack whose regions reach each other only by public addresses.
--
-- This file maps states. providers.aws.discovery queries AWS, and providers.aws.roster merges the responses.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local options = require "sdk.options"

-- States ----------------------------------------------------------------------------------------

-- Only a dead instance's member is evicted. A stopped instance keeps its disk and may return.
local EC2_STATES = {
	pending = "booting",
	running = "live",
	stopping = "unknown",
	stopped = "unknown",
	["shutting-down"] = "leaving",
	terminated = "dead",
}

-- Auto Scaling lifecycle states, by the part before the colon of "Pending:Wait". None maps to dead, because they apply
-- only while EC2 reports the instance as running. Warmed instances belong to the warm pool, not to the group.
local LIFECYCLE_STATES = {
	Pending = "booting",
	InService = "live",
	Standby = "unknown",
	Terminating = "leaving",
	Terminated = "leaving",
	Detaching = "leaving",
	Detached = "leaving",
	Warmed = "leaving",
}

local states = {}

---Maps an EC2 instance state.
---@param ec2_state string?
---@return string
function states.instance(ec2_state)
	return EC2_STATES[ec2_state] or "unknown"
end

---Refines the result of states.instance for an instance that was selected by its Auto Scaling group.
---@param state string
---@param lifecycle string?  nil if the group no longer lists the instance
---@return string
function states.group(state, lifecycle)
	if state ~= "booting" and state ~= "live" then return state end
	if not lifecycle then return "leaving" end
	local mapped = LIFECYCLE_STATES[lifecycle:match "^%a+"] or "unknown"
	return mapped == "live" and state or mapped
end

-- Options ---------------------------------------------------------------------------------------

local GROUP_OPTIONS = { name = options.text, region = aws.region, regions = aws.regions, public = options.boolean }
local STACK_OPTIONS = { name = options.text, regions = aws.regions, public = options.boolean }

local function group_options(given)
	local o = options.read("aws.asg", given == nil and {} or given, GROUP_OPTIONS, 3)
	if o.region and o.regions then error("aws.asg: set the option `region` or `regions`, not both", 3) end
	if not o.name and (o.region or o.regions) then error("aws.asg: "
		.. "the option `name` is required with `region` or `regions`; set it to the Auto Scaling group's name", 3) end
	return { what = "aws.asg", name = o.name, regions = o.regions or o.region and { o.region }, public = o.public }
end

local function stack_options(given)
	local o = options.read("aws.stack", given == nil and {} or given, STACK_OPTIONS, 3)
	local tags = { ["aws:cloudformation:stack-name"] = o.name }
	return { what = "aws.stack", stack = o.name or true, tags = tags, regions = o.regions, public = o.public }
end

local function tag(value, key)
	if key == "" or type(value) ~= "string" then return "a string tag value such as \"etcd\"" end
end

local TAG_OPTIONS = { regions = aws.regions, ["*"] = tag }

local function tag_options(given)
	local tags = options.read("aws.tags", given, TAG_OPTIONS, 3)
	local where = tags.regions
	tags.regions = nil
	if next(tags) == nil then error("aws.tags: at least one tag is required, such as role = \"etcd\"", 3) end
	return { what = "aws.tags", tags = tags, regions = where }
end

-- The makers ------------------------------------------------------------------------------------

-- Called, so that a maker which was not is told from a provider.
local function maker(read_options)
	return setmetatable({}, { __call = function(_, given)
		local o = read_options(given)
		o.states = states
		return function(ask)
			ask = ask or {}
			local found, why, code = require "providers.aws.discovery"(o, {
				missing = ask.missing or {}, deadline = ask.deadline, part = ask.part })
			if not found then return nil, why, code end
			found, why, code = require "sdk.inventory".make(found)
			if not found then return nil, ("%s: %s"):format(o.what, why), code end
			return found
		end
	end })
end

---Makes a value for the policy key `notice` that extends and completes only the named lifecycle hook.
local function termination(given)
	local o = options.read("aws.termination", given, { hook = { options.text, needed = true } })
	return function() return aws.notice(o) end
end

return setmetatable({
	tags = maker(tag_options), asg = maker(group_options), stack = maker(stack_options),
	credentials = aws.credentials, request = aws.request, s3 = aws.s3, states = states, termination = termination,
}, { __index = function(_, name)
	if name == "ingress" then return require "registrars.aws.ingress" end
	if name == "in_service" then return require "registrars.aws.in_service" end
	local names = {
		"asg", "credentials", "in_service", "ingress", "request", "s3", "stack", "states", "tags", "termination",
	}
	error(("aws.%s does not exist%s"):format(tostring(name), options.suggest(tostring(name), names)), 2)
end })
