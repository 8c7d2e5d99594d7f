-- aws.lua - the machines are those of an Auto Scaling group or a CloudFormation stack, or those that bear some tags.
--
--	aws.asg()                                          this machine's own group
--	aws.asg { name = "etcd", regions = { "eu-west-1", "eu-central-1" } }
--	aws.stack()                                        all groups of this machine's own CloudFormation stack
--	aws.tags { role = "etcd", stage = "prod" }         machines that have all of them
--
-- public = true, for a group or a stack: its regions reach each other by public addresses alone.
--
-- All that asks AWS is loaded when somebody is asked: a machine that starts again asks nobody.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local later = require "util.lazy"
local inventory = later "sdk.inventory"
local machines = later "providers.aws.discovery"
local nearest = later "util.nearest"
local regions = require "sdk.aws.api.regions"
local sealed = require "util.sealed"

-- Options ---------------------------------------------------------------------------------------

local GROUP_OPTIONS = { name = check.text, region = regions.one, regions = regions.list, public = check.boolean }
local STACK_OPTIONS = { name = check.text, regions = regions.list, public = check.boolean }

local function group_options(given)
	local o = check.read("aws.asg", given == nil and {} or given, GROUP_OPTIONS, 3)
	if o.region and o.regions then error("aws.asg: region or regions, not both", 3) end
	if not o.name and (o.region or o.regions) then error("aws.asg: name the group as well as the region", 3) end
	return { what = "aws.asg", name = o.name, regions = o.regions or o.region and { o.region }, public = o.public }
end

local function stack_options(given)
	local o = check.read("aws.stack", given == nil and {} or given, STACK_OPTIONS, 3)
	local tags = { ["aws:cloudformation:stack-name"] = o.name }
	return { what = "aws.stack", stack = o.name or true, tags = tags, regions = o.regions, public = o.public }
end

local function tag(value, key)
	if key == "" or type(value) ~= "string" then return "the value of a tag, as in role = \"etcd\"," end
end

local TAG_OPTIONS = { regions = regions.list, ["*"] = tag }

local function tag_options(given)
	local tags = check.read("aws.tags", given, TAG_OPTIONS, 3)
	local where = tags.regions
	tags.regions = nil
	if next(tags) == nil then error("aws.tags: one tag at least expected, as in role = \"etcd\"", 3) end
	return { what = "aws.tags", tags = tags, regions = where }
end

-- The makers ------------------------------------------------------------------------------------

-- Called, so that a maker which was not is told from a provider.
local function maker(options)
	return setmetatable({}, { __call = function(_, given)
		local o = options(given)
		return function(ask)
			ask = ask or {}
			local found, why, code = machines(o, {
				missing = ask.missing or {}, deadline = ask.deadline, part = ask.part })
			if not found then return nil, why, code end
			found, why, code = inventory.make(found)
			if not found then return nil, ("%s: %s"):format(o.what, why), code end
			return found
		end
	end })
end

return setmetatable({
	tags = maker(tag_options), asg = maker(group_options), stack = maker(stack_options),
}, { __index = function(_, name)
	if name == "request" then return require "sdk.aws.api.request" end
	if name == "ingress" then return require "registrars.aws.ingress" end
	if name == "in_service" then return require "registrars.aws.in_service" end
	if name == "s3" then return sealed.of(require "sdk.aws.s3", "aws.s3") end
	local names = { "asg", "in_service", "ingress", "request", "s3", "stack", "tags" }
	error(("aws has no %s%s"):format(tostring(name), nearest.hint(tostring(name), names)), 2)
end })
