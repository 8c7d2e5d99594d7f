-- Merges the EC2 and Auto Scaling responses into one inventory, which is incomplete if they disagree.  No I/O.
--
-- To change it, run `etcd-bootstrap export providers.aws.roster` beside your policy file.  Edit `desired_size` to
-- change the cluster's size, and `belongs` to change which members' instances count as selected.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local options = require "sdk.options"

local roster = {}

local LAG = 15 -- seconds by which EC2's listing may be out of date
local MAX_FILTER_VALUES = 200 -- EC2's limit

---@class aws.Part  the responses of one region
---@field region string
---@field selected table[]  the instances that the search by tag returned
---@field known table[]  the instances that the search by ID returned
---@field group AutoScalingGroup?  if a group or stack is selected
---@field tags table<string, string>?  if tags are selected
---@field name string?  of the group

local function is_running(instance)
	return instance.state == "live" or instance.state == "booting"
end

local function lifecycles(part)
	return part.group and part.group.lifecycle or {}
end

-- Returns how an instance differs from the selected tags, or nil if it has them all.
local function tag_mismatch(part, instance)
	for _, key in ipairs(options.sorted(part.tags or {})) do
		local actual, required = instance.tags[key], part.tags[key]
		if not actual then return ("lacks the required tag %s = %q"):format(key, required) end
		if actual ~= required then return ("has the tag %s = %q, but discovery requires %q"):format(key, actual, required) end
	end
end

-- Whether an instance that was found by ID belongs to the selection.
local function belongs(part, instance)
	if part.group then return part.group.lifecycle[instance.id] ~= nil end
	return part.tags ~= nil and not tag_mismatch(part, instance)
end

local function selected_state(part, instance, states)
	return part.group and states.group(instance.state, part.group.lifecycle[instance.id]) or instance.state
end

-- An instance outside the selection is leaving: it does not count towards a bootstrap, but it may still hold data.
local function known_state(part, instance, states)
	if belongs(part, instance) then return selected_state(part, instance, states) end
	return instance.state == "dead" and "dead" or "leaving"
end

local function searched_regions(parts)
	local regions = {}
	for _, part in ipairs(parts) do
		if part.group or part.tags then table.insert(regions, part.region) end
	end
	return table.concat(regions, ", ")
end

local function why_leaving(part, instance, parts)
	local lifecycle = lifecycles(part)[instance.id]
	if lifecycle then return ("has the lifecycle state %s in the Auto Scaling group %s"):format(lifecycle, part.name) end
	if part.group and part.tags and not tag_mismatch(part, instance) then
		return ("is in no Auto Scaling group %s in %s (if the stack has instances that never run etcd, such as a bastion, "
			.. "use aws.asg or aws.tags instead of aws.stack)"):format(part.name, part.region)
	end
	if part.group then return ("is not in the Auto Scaling group %s in %s"):format(part.name, part.region) end
	return tag_mismatch(part, instance) or ("is in %s, but discovery covers only %s (the provider option `regions`)")
		:format(part.region, searched_regions(parts))
end

-- Returns the inventory's entry for an instance, in the state that `state_of` gives it.
local function entry_of(part, instance, state_of, responses)
	local entry = {}
	for key, value in pairs(instance) do entry[key] = value end
	entry.state = state_of(part, instance, responses.states)
	if entry.state == "leaving" and is_running(instance) then entry.why = why_leaving(part, instance, responses.parts) end
	return entry
end

-- Returns one entry per instance.  The first response that has an instance wins.
local function merge(responses)
	local instances, listed = {}, {}
	local function add(entry)
		if not listed[entry.id] then table.insert(instances, entry) end
		listed[entry.id] = true
	end
	for _, part in ipairs(responses.parts) do
		for _, instance in ipairs(part.selected) do add(entry_of(part, instance, selected_state, responses)) end
		for _, instance in ipairs(part.known) do add(entry_of(part, instance, known_state, responses)) end
		for id, lifecycle in pairs(lifecycles(part)) do
			if lifecycle == "Terminated" then add { id = id, name = id, region = part.region, state = "dead" } end
		end
	end
	return instances
end

local function ids_of(instances)
	local ids = {}
	for _, instance in ipairs(instances) do ids[instance.id] = true end
	return ids
end

local function missing_from_ec2(part, listed)
	for _, id in ipairs(options.sorted(lifecycles(part))) do
		if not listed[id] then return ("%s is in the Auto Scaling group, but EC2 does not list it yet"):format(id) end
	end
end

-- A terminated instance does not count, because the search by tag may have dropped it already.
local function missing_from_search(part)
	local selected, why = ids_of(part.selected), nil
	for _, instance in ipairs(part.known) do
		if belongs(part, instance) and not selected[instance.id] and instance.state ~= "dead" then
			why = ("%s exists, but EC2's search by tag does not return it yet"):format(instance.id)
		end
	end
	return why
end

local function missing_address(instances)
	for _, instance in ipairs(instances) do
		if is_running(instance) and next(instance.addresses) == nil then
			return ("%s has no address yet in EC2"):format(instance.id)
		end
	end
end

-- Returns nil if the list is complete.
local function why_incomplete(parts, instances)
	local listed, why = ids_of(instances), nil
	for _, part in ipairs(parts) do why = missing_from_ec2(part, listed) or missing_from_search(part) or why end
	return why or missing_address(instances)
end

-- Returns the sum of the groups' desired capacities; nil if there is no group, or one does not count in instances.
local function desired_size(parts)
	local sum
	for _, part in ipairs(parts) do
		if part.group and not part.group.desired then return nil end
		if part.group then sum = (sum or 0) + part.group.desired end
	end
	return sum
end

-- Returns the names of the members whose instances were requested by ID, and which EC2 no longer knows.
local function forgotten(responses, instances)
	local names, requested, listed = {}, {}, ids_of(instances)
	for _, id in ipairs(responses.ids) do requested[id] = true end
	for _, member in ipairs(responses.missing) do
		local id = aws.instance_id(member.name)
		if requested[id] and not listed[id] then table.insert(names, member.name) end
	end
	table.sort(names)
	return names
end

---Returns the distinct instance IDs in the members' names, as many as one EC2 filter takes.
---@param missing Member[]
---@return string[]
function roster.ids(missing)
	local ids, seen = {}, {}
	for _, member in ipairs(missing) do
		local id = aws.instance_id(member.name)
		if id and not seen[id] and #ids < MAX_FILTER_VALUES then
			table.insert(ids, id)
			seen[id] = true
		end
	end
	return ids
end

---Returns the argument for inventory { ... }.  `ids` is roster.ids(missing), which was requested in every region.
---@param responses {self: string|false, parts: aws.Part[], missing: Member[], ids: string[], source: string,
---  states: table}
---@return table
function roster.of(responses)
	local instances = merge(responses)
	local why = why_incomplete(responses.parts, instances)
	return {
		self = responses.self, instances = instances, desired = desired_size(responses.parts), complete = not why, why = why,
		gone = "unknown", forgotten = forgotten(responses, instances), lag = LAG, source = responses.source,
	}
end

return roster
