-- Queries EC2 for instance states and Auto Scaling for group membership.  Independent requests run concurrently.
--
-- To change it, run `etcd-bootstrap export providers.aws.discovery` beside your policy file.  Edit `select_instances`
-- to change which instances are listed, and `describe_group` to change the source of the desired size.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local http = require "http"
local roster = require "providers.aws.roster"
local task = require "task"

local GROUP_TAG = "aws:autoscaling:groupName"
local STACK_TAG = "aws:cloudformation:stack-name"
local TIMEOUT = 15 -- seconds; a list that takes longer is too old to act on

---@class aws.Settings  the options of aws.asg, aws.stack or aws.tags, as providers.aws passes them
---@field what string  the constructor's name, for messages
---@field name string?  of the Auto Scaling group
---@field stack string|true?  true for this instance's stack
---@field tags table<string, string>?
---@field regions string[]?
---@field public public boolean?
---@field states table  the state mapping of providers.aws

---@alias aws.Selection {group: string?, stack: string?, tags: table<string, string>?}

---@class aws.Search  the parameters of one discovery
---@field selection aws.Selection
---@field self string?  this instance's ID; nil outside EC2
---@field region string  this instance's region
---@field near string?  as in aws.instances
---@field missing_ids string[]  of the members that the last list did not have
---@field states table
---@field deadline number

-- Each provider detects this instance's group or stack only once.
---@type table<aws.Settings, aws.Selection>
local detected = setmetatable({}, { __mode = "k" })

-- Returns a function for task.all that stores the result of request(...) in results[key].
local function fetch(results, key, request, ...)
	local arguments = table.pack(...)
	return function()
		local result, message, code = request(table.unpack(arguments, 1, arguments.n))
		results[key] = result
		return result, message, code
	end
end

local function with_default(default, request)
	local result, message, code = request()
	return result or default, message, code
end

-- Returns false unless the metadata exposes instance tags.  The request waits for the identity to reuse its connection.
local function group_from_metadata(settings)
	if detected[settings] or settings.tags or settings.name then return false end
	return aws.identity() and aws.metadata("/latest/meta-data/tags/instance/" .. GROUP_TAG) or false
end

-- Returns this instance's `identity`, `region` and `group`.  As one part of all_of, the provider may run outside EC2.
local function locate(settings, ask)
	local fallback_region = ask.part and settings.regions and settings.regions[1] or nil
	local here = {}
	local ok, message, code = task.all(
		fetch(here, "identity", with_default, fallback_region and {}, aws.identity),
		fetch(here, "group", group_from_metadata, settings),
		fetch(here, "region", with_default, fallback_region, aws.default_region),
		aws.authenticate)
	return ok and here, message, code
end

local function own_stack(here, deadline)
	local id = here.identity.instance_id
	if not id then
		return nil, "aws.stack: cannot detect the CloudFormation stack: EC2 metadata is unavailable on this node; "
			.. "set the provider option `name`", "missing"
	end
	local found, message, code = aws.instances { ids = { id }, region = here.region, deadline = deadline }
	if not found then return nil, message, code end
	local stack = found[1] and found[1].tags[STACK_TAG]
	if stack then return { stack = stack, tags = { [STACK_TAG] = stack } } end
	return nil, ("aws.stack: cannot detect the CloudFormation stack: instance %s has no tag %s; "
		.. "set the provider option `name`"):format(id, STACK_TAG), "missing"
end

local function own_group(here, deadline)
	if here.group then return { group = here.group } end
	local group, message, code = aws.group_of { id = here.identity.instance_id, region = here.region, deadline = deadline }
	return group and { group = group }, message, code
end

---@return aws.Selection?, string?, Code?
local function selection_of(settings, here, deadline)
	local detect = settings.stack == true and own_stack or not settings.name and not settings.tags and own_group
	if not detect then return { group = settings.name, stack = settings.stack, tags = settings.tags } end
	if detected[settings] then return detected[settings] end
	local selection, message, code = detect(here, deadline)
	detected[settings] = selection
	return selection, message, code
end

-- Lists a region's instances by `filter.ids` or `filter.tags`, with EC2's states mapped to ours.
local function list_instances(search, region, filter)
	local found, message, code = aws.instances {
		ids = filter.ids, tags = filter.tags, region = region, near = search.near, deadline = search.deadline,
	}
	for _, instance in ipairs(found or {}) do instance.state = search.states.instance(instance.state) end
	return found, message, code
end

local function select_instances(search, region)
	return list_instances(search, region, { tags = search.selection.tags or { [GROUP_TAG] = search.selection.group } })
end

-- Returns false if the instances are selected only by tags.
local function describe_group(search, region)
	local selection = search.selection
	if selection.stack then return aws.group { stack = selection.stack, region = region, deadline = search.deadline } end
	if selection.tags then return false end
	return aws.group { name = selection.group, region = region, deadline = search.deadline }
end

---@param search aws.Search
---@return aws.Part?, string?, Code?
local function read_region(search, region)
	local selection, found = search.selection, {}
	local ok, message, code = task.all(
		fetch(found, "selected", select_instances, search, region),
		fetch(found, "known", list_instances, search, region, { ids = search.missing_ids }),
		fetch(found, "group", describe_group, search, region))
	if not ok then return nil, message, code end
	return {
		region = region, selected = found.selected, known = found.known, group = found.group or nil, tags = selection.tags,
		name = selection.stack and "of the stack " .. selection.stack or selection.group,
	}
end

local function contains(instances, id)
	for _, instance in ipairs(instances) do
		if instance.id == id then return true end
	end
	return false
end

-- Adds this instance to the responses, because the inventory must list it even if the selection does not.
local function add_self(parts, search)
	local home
	for _, part in ipairs(parts) do
		if contains(part.selected, search.self) or contains(part.known, search.self) then return parts end
		if part.region == search.region then home = part end
	end
	local found, message, code = list_instances(search, search.region, { ids = { search.self } })
	if not found then return nil, message, code end
	if home then
		table.move(found, 1, #found, #home.known + 1, home.known)
	else
		table.insert(parts, { region = search.region, selected = {}, known = found })
	end
	return parts
end

---@return aws.Search?, string?, Code?
local function prepare_search(settings, ask)
	local deadline = math.min(ask.deadline or math.huge, task.now() + TIMEOUT)
	local here, message, code = locate(settings, ask)
	if not here then return nil, message, code end
	local selection
	selection, message, code = selection_of(settings, here, deadline)
	if not selection then return nil, message, code end
	return {
		selection = selection, self = here.identity.instance_id, region = here.region,
		near = settings.public and here.region or nil, missing_ids = roster.ids(ask.missing), states = settings.states,
		deadline = deadline,
	}
end

---(waits) Returns the argument for inventory { ... }.
---@param settings aws.Settings  the same table on every call of one provider
---@param ask {missing: Member[], deadline: number?, part: boolean?}
---@return table?, string?, Code?
return function(settings, ask)
	local _ <close> = http.hold() -- consecutive requests share one TLS handshake
	local search, message, code = prepare_search(settings, ask)
	if not search then return nil, message, code end
	local parts
	parts, message, code = task.map(settings.regions or { search.region }, function(region)
		return read_region(search, region)
	end)
	if parts and search.self then parts, message, code = add_self(parts, search) end
	if not parts then return nil, message, code end
	return roster.of {
		self = search.self or false, parts = parts, missing = ask.missing, ids = search.missing_ids, source = settings.what,
		states = settings.states,
	}
end
