-- Discovers Google Compute Engine instances by managed instance group or by labels.
--
--	gcp.mig()                                              this instance's group
--	gcp.mig { name = "etcd", region = "europe-west1" }     or zone = ...
--	gcp.labels { environment = "prod", role = "etcd" }     instances in the project with all of these labels
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local provider = require "providers.provider"
local rest = require "sdk.rest"
local task = require "task"

local SCOPE = "https://www.googleapis.com/auth/compute.readonly"

-- Status (https://cloud.google.com/compute/docs/instances/instance-lifecycle) to instance state.  Any other status is
-- "unknown".  That includes TERMINATED, which means stopped; a deleted instance is not listed.
local STATES = { PROVISIONING = "booting", STAGING = "booting", RUNNING = "live", DEPROVISIONING = "leaving" }

-- What a group is about to do with one; `false`: nothing that matters here.  Another word makes the state unknown.
local ACTIONS = {
	NONE = false, REFRESHING = false, VERIFYING = false, CREATING = "booting", CREATING_WITHOUT_RETRIES = "booting",
	RESTARTING = "booting", STARTING = "booting", RESUMING = "booting", RECREATING = "leaving", DELETING = "leaving",
	ABANDONING = "leaving",
}

local function tail(text)
	return type(text) == "string" and text:match "[^/]+$" or nil
end

-- Warnings of a whole answer that say that it is not whole.
local PARTIAL = { PARTIAL_SUCCESS = true, UNREACHABLE = true }

-- Returns the zone or region in a resource path.
local function location(path)
	return path:match "%f[^/\0]zones/([^/]+)" or path:match "%f[^/\0]regions/([^/]+)"
end

local function contains(outer, inner)
	return inner == outer or inner:sub(1, #outer + 1) == outer .. "-"
end

-- Whether a scope such as "zones/asia-east1-a" is known to hold no instance of the group.
local function is_outside(scope, group)
	local theirs, ours = location(scope), group and location(group)
	return theirs and ours and not contains(ours, theirs) and not contains(theirs, ours)
end

-- Returns a message for each scope that is missing from an aggregated list.
local function failed_scopes(answer)
	local failed = {}
	for scope, part in pairs(answer.items or {}) do
		local warning = part.warning and part.warning.code
		if warning and warning ~= "NO_RESULTS_ON_PAGE" then
			failed[scope] = ("Compute Engine cannot list the instances in %s (%s)"):format(scope, warning)
		end
	end
	for _, scope in ipairs(answer.unreachables or {}) do
		failed[scope] = ("Compute Engine reports that %s is unreachable"):format(scope)
	end
	local warning = rest.get(answer, "warning.code")
	if PARTIAL[warning] then
		local message = ("Compute Engine returned a partial instance list (%s)"):format(warning)
		for _, entry in ipairs(rest.get(answer, "warning.data") or {}) do
			if entry.key == "scope" then failed[entry.value] = failed[entry.value] or message end
		end
		if not next(failed) then failed.global = message end -- any zone may be missing
	end
	return failed
end

-- Returns the instances in an aggregated list, and why it is incomplete.  With `group`, only its zones count.
local function instances(answer, group)
	if answer.kind ~= "compute#instanceAggregatedList" then return nil end
	local list, failed = {}, failed_scopes(answer)
	for _, zone in ipairs(options.sorted(answer.items or {})) do
		local part = answer.items[zone]
		table.move(part.instances or {}, 1, #(part.instances or {}), #list + 1, list)
	end
	for _, scope in ipairs(options.sorted(failed)) do
		if not is_outside(scope, group) then return list, failed[scope] end
	end
	return list
end

-- Who this machine is, as the metadata say, unless a person has said all that is needed, or it is another cloud's.  The
-- token is fetched meanwhile.
local function here_of(o, token)
	return function(deadline, part)
		if o.self and o.project then return { project = o.project } end
		local foreign = part and o.project ~= nil -- it may be
		local got, why, code = task.all(function()
			local machine, problem, kind = rest.google_instance(deadline, { once = foreign })
			if not machine and foreign then return { project = o.project } end
			if machine then return machine end
			return nil, problem .. ". Outside Compute Engine, set GOOGLE_APPLICATION_CREDENTIALS and the provider options "
				.. "`project` and `self`", kind
		end, function() return token(nil, deadline) end)
		if not got then return nil, why, code end
		local here = got[1]
		here.project, here.self = o.project or here.project, o.self or here.self
		return here
	end
end

-- Returns a function that lists the address at `path` of each interface, if the primary one has it.  That comes first.
local function addresses(path)
	return function(item)
		local primary = rest.get(item, "networkInterfaces[name=nic0]") or rest.get(item, "networkInterfaces.1")
		local list = { rest.text(rest.get(primary, path)) }
		for _, nic in ipairs(list[1] and item.networkInterfaces or {}) do
			if nic ~= primary then list[#list + 1] = rest.get(nic, path) end
		end
		return list
	end
end

local function cloud(o, what)
	local token = o.token_file and rest.token { file = o.token_file } or rest.google_token(SCOPE)
	return rest.configure(o, {
		what = what, endpoint = "https://compute.googleapis.com", token = token, here = here_of(o, token),
		path = "/compute/v1/projects/{project}/aggregated/instances", next = "nextPageToken",
		page = "pageToken", query = { maxResults = 500, returnPartialSuccess = true }, states = STATES, gone = "dead",
		machine = {
			id = "id", name = "name", state = "status", launched = "creationTimestamp", tags = "labels",
			private_v4 = addresses "networkIP", private_v6 = addresses "ipv6Address",
			public_v4 = addresses "accessConfigs.1.natIP", public_v6 = addresses "ipv6AccessConfigs.1.externalIpv6",
			zone = function(item) return tail(item.zone) end,
			region = function(item) return (tail(item.zone) or ""):match "^(.+)%-%l$" end,
		},
	})
end

-- Machines with all of these labels ---------------------------------------------------------------

local function labels_of(given)
	local o, labels = rest.label_options("gcp.labels", given, { project = options.text })
	local filter = {}
	for i, name in ipairs(options.sorted(labels)) do
		if (name .. labels[name]):find '["\\()]' then
			error(("gcp.labels: the label %s has an invalid character in its name or value; remove double quotes, "
				.. "backslashes and parentheses"):format(name), 2)
		end
		filter[i] = ('(labels.%s = "%s")'):format(name, labels[name])
	end
	local made = cloud(o, "gcp.labels")
	made.items = function(answer) return instances(answer) end
	made.select = { filter = table.concat(filter, " ") }
	return provider.json(made)
end

-- Machines of a group -----------------------------------------------------------------------------

-- What the group says of an instance, which it names by its zone and name.
local function managed(item, also)
	local mine = ("/%s/instances/%s"):format(tail(item.zone), item.name)
	for _, one in ipairs(also.managed) do
		if type(one.instance) == "string" and one.instance:sub(-#mine) == mine then return one end
	end
end

local function state(item, also)
	local one = managed(item, also)
	local own = STATES[item.status] or "unknown"
	if not one or own ~= "booting" and own ~= "live" then return own end
	local planned = ACTIONS[one.currentAction or "NONE"]
	if planned == nil then return "unknown" end
	return planned or own
end

local function belongs(item, also, here)
	if managed(item, also) then return true end
	return false, "is not in the managed instance group " .. tail(here.group)
end

-- The names that the group has given, also to machines that are still to be made.
local function expected(also)
	local names = {}
	for i, one in ipairs(also.managed) do names[i] = one.name or tail(one.instance) end
	return names
end

-- The path of the group: the one named, or the one that made this machine.
local function group_of(o, ask)
	return function(deadline, part)
		local here, why, code = ask(deadline, part)
		if not here then return nil, why, code end
		if o.name then
			local zone = o.zone or here.zone
			if not o.region and not zone then
				return nil, ("gcp.mig: the location of the instance group %s is unknown; set the option `zone` or `region`")
					:format(o.name), "usage"
			end
			local place = o.region and "regions/" .. o.region or "zones/" .. zone
			here.group = ("projects/%s/%s/instanceGroupManagers/%s"):format(here.project, place, o.name)
		end
		if not here.group then
			return nil, "gcp.mig: this instance is not in a managed instance group; set the option `name` to the group "
				.. "that runs etcd, or use the provider gcp.labels", "missing"
		end
		-- Names begin with the group's own unless somebody chose them; those are found by asking for all.
		here.base = not o.name and here.name:match "^(.+)%-%w%w%w%w$" or tail(here.group)
		return here
	end
end

local function mig(given)
	local o = rest.options("gcp.mig", given == nil and {} or given,
		{ name = options.text, zone = options.text, region = options.text, project = options.text })
	if o.zone and o.region then error("gcp.mig: set the option `zone` or `region`, not both", 2) end
	if not o.name and (o.zone or o.region) then
		error("gcp.mig: the option `name` (the managed instance group) is required with `zone` or `region`", 2)
	end
	local made = cloud(o, "gcp.mig")
	made.here, made.belongs, made.expected = group_of(o, made.here), belongs, expected
	made.states, made.machine.state = nil, state
	made.items = function(answer, here) return instances(answer, here.group) end
	made.select = { filter = "name eq {base}-.*" }
	made.desired = o.desired or function(also) return also.group.targetSize end
	made.also = {
		group = { path = "/compute/v1/{group}" },
		managed = { path = "/compute/v1/{group}/listManagedInstances", method = "POST", next = "nextPageToken",
			page = "pageToken", items = function(answer) return answer.managedInstances or {} end },
	}
	return provider.json(made)
end

return rest.constructors("gcp", { labels = labels_of, mig = mig })
