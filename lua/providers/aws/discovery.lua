-- Queries EC2 for instance states and Auto Scaling for group membership. Independent requests run concurrently.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local http = require "http"
local roster = require "providers.aws.roster"
local task = require "task"

local GROUP = "aws:autoscaling:groupName" -- the tag that every machine of a group bears
local STACK = "aws:cloudformation:stack-name"
local PATIENCE = 15 -- seconds of a look: a list that took longer is too old to act on, and the next look asks anew

-- The name of this machine's own group where its metadata may tell it, false where not.  It is asked for on the
-- connection that has brought the document, while the role's keys come on another.
local function tagged_group()
	return aws.identity() and (aws.metadata("/latest/meta-data/tags/instance/" .. GROUP)) or false
end

-- The name of this machine's own CloudFormation stack.
local function own_stack(here, deadline)
	if not here.self then
		return nil, "aws.stack: cannot detect the CloudFormation stack: EC2 metadata is unavailable on this node; "
			.. "set the provider option `name`", "missing"
	end
	local found, why, code = aws.instances { ids = { here.self }, region = here.region, deadline = deadline }
	if not found then return nil, why, code end
	local name = found[1] and found[1].tags[STACK]
	if name then return name end
	return nil, ("aws.stack: cannot detect the CloudFormation stack: instance %s has no tag %s; "
		.. "set the provider option `name`"):format(here.self, STACK), "missing"
end

-- Who this machine is, its group where nobody named one, where to ask, and the keys to ask with.  elsewhere: it may be
-- another cloud's, where there are no metadata of EC2.
local function begin(o, deadline, elsewhere)
	local got, why, code = task.all(function()
		local document, problem, kind = aws.identity()
		if not document and elsewhere and o.regions then return {} end
		return document, problem, kind
	end, function()
		return o.tags == nil and not o.name and not o.own and tagged_group()
	end, function()
		local name, problem, kind = aws.default_region()
		if not name and elsewhere and o.regions then return o.regions[1] end
		return name, problem, kind
	end, aws.authenticate)
	if not got then return nil, why, code end
	local here = { self = got[1].instance_id, region = got[3] }
	if o.stack == true then
		local stack
		stack, why, code = own_stack(here, deadline)
		if not stack then return nil, why, code end
		o.stack, o.tags = stack, { [STACK] = stack }
	end
	here.group, here.near = o.name or o.own or got[2] or nil, o.public and here.region or nil
	if not o.tags and not here.group then
		here.group, why, code = aws.group_of { id = here.self, region = here.region, deadline = deadline }
		if not here.group then return nil, why, code end
	end
	o.own = not o.name and here.group or nil
	return here
end

-- Lists instances, with EC2's states mapped to ours.
local function find(o, query)
	local found, why, code = aws.instances(query)
	for _, instance in ipairs(found or {}) do instance.state = o.states.instance(instance.state) end
	return found, why, code
end

-- One region's share of the list.
local function read(o, here, where, ids, deadline)
	local got, why, code = task.all(function()
		return find(o, { tags = o.tags or { [GROUP] = here.group }, region = where, near = here.near, deadline = deadline })
	end, function()
		return find(o, { ids = ids, region = where, near = here.near, deadline = deadline })
	end, function()
		if o.stack then return aws.group { stack = o.stack, region = where, deadline = deadline } end
		if o.tags then return false end
		return aws.group { name = here.group, region = where, deadline = deadline }
	end)
	if not got then return nil, why, code end
	return { region = where, selected = got[1], known = got[2], group = got[3] or nil, tags = o.tags,
		name = o.stack and "of the stack " .. o.stack or here.group }
end

local function holds(part, id)
	for _, list in ipairs { part.selected, part.known } do
		for _, machine in ipairs(list) do
			if machine.id == id then return true end
		end
	end
	return false
end

-- A machine that looks at others need not be one of them, and still must be in the list.
local function find_self(o, here, parts, deadline)
	local mine
	for _, part in ipairs(parts) do
		if holds(part, here.self) then return true end
		if part.region == here.region then mine = part end
	end
	local found, why, code = find(o, { ids = { here.self }, region = here.region, near = here.near, deadline = deadline })
	if not found then return nil, why, code end
	if not mine then
		mine = { region = here.region, selected = {}, known = {} }
		table.insert(parts, mine)
	end
	table.move(found, 1, #found, #mine.known + 1, mine.known)
	return true
end

-- (waits) o: what = "aws.asg", name | tags | stack and its tags, regions, public; ask: missing, deadline, part -> what
-- inventory {} takes
---@param o table  keeps the name of this machine's own group, once that is known
---@param ask {missing: Member[], deadline: number?, part: boolean?}
---@return table|nil, string?, Code?
return function(o, ask)
	local _ <close> = http.hold() -- one handshake serves the questions that follow one another
	local deadline = math.min(ask.deadline or math.huge, task.now() + PATIENCE)
	local here, why, code = begin(o, deadline, ask.part)
	if not here then return nil, why, code end
	local ids = roster.ids(ask.missing)
	local parts, fine
	parts, why, code = task.map(o.regions or { here.region }, function(where)
		return read(o, here, where, ids, deadline)
	end)
	if not parts then return nil, why, code end
	if here.self then
		fine, why, code = find_self(o, here, parts, deadline)
		if not fine then return nil, why, code end
	end
	return roster.of {
		self = here.self or false, parts = parts, missing = ask.missing, ids = ids, source = o.what, states = o.states,
	}
end
