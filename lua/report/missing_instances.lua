-- Explains unreachable voters whose instances a provider with `size_setting` does not list. Such an instance has been
-- scaled away or is yet to be started, and returns with its data. Its host name does not resolve meanwhile. Pure.
-- SPDX-License-Identifier: MIT
local advice = require "report.advice"
local clusters = require "facts.clusters"
local liveness = require "facts.liveness"
local plan = require "sdk.plan"
local tables = require "util.tables"

local missing_instances = {}

---Returns whether a member is unreachable and its instance is not listed.
---@param f Facts
---@param member Member
---@return boolean
function missing_instances.includes(f, member)
	local list = f.inventory
	if not list or not list.size_setting or not list.complete then return false end
	return not liveness.instances_of(member, list)[1] and clusters.silent(member, f.probes)
end

---Returns whether the provider says that a scale-down has removed a member's instance. The list may have been read
---before the member was missed, so the instance's own mark counts too.
---@param f Facts
---@param member Member
---@return boolean
function missing_instances.is_surplus(f, member)
	return f.inventory ~= nil and (tables.contains(f.inventory.scaled_away, member.id)
		or (clusters.instance(f.inventory, member.instance) or {}).surplus == true)
end

local function missing_voters(f, cluster)
	return tables.filter(clusters.voters(cluster), function(member) return missing_instances.includes(f, member) end)
end

local function size_of(f)
	return f.inventory.desired or f.desired or math.huge
end

local function names(members)
	local list = {}
	for i, member in ipairs(members) do list[i] = plan.who(member) end
	return advice.names(list)
end

-- Until all instances that stay are listed, a missing one may be among them.
local function is_full(f)
	return #tables.filter(f.inventory.instances, function(instance) return instance.state == "live" end) >= size_of(f)
end

local function has_shrunk(f, cluster)
	return is_full(f) or #clusters.voters(cluster) > size_of(f)
end

local function evict_commands(members, flags)
	local commands = {}
	for i, member in ipairs(members) do
		commands[i] = ("`etcd-bootstrap evict --member %s%s`"):format(plan.hex(member.id), flags)
	end
	return table.concat(commands, " and ")
end

local function describe(f, missing)
	return ("%s is %d, and the provider does not list %s"):format(f.inventory.size_setting, size_of(f), names(missing))
end

-- The members may have gaps in their numbering, so their count is only a lower bound.
local function raise(f, cluster, missing)
	return ("%s to its former value, at least %d, which brings %s data"):format(
		f.inventory.size_setting or "the number of instances",
		math.max(#clusters.voters(cluster), size_of(f) + 1), missing[2] and "them back with their" or "it back with its")
end

local function advise_start(missing)
	return ("the provider does not list %s: if that lasts, find out why %s not started"):format(names(missing),
		missing[2] and "their instances are" or "its instance is")
end

---Returns whether a cluster without quorum would regain it with the instances that were scaled away.
---@param f Facts
---@param cluster Cluster
---@return boolean
function missing_instances.are_scaled_away(f, cluster)
	local voters, missing = clusters.voters(cluster), missing_voters(f, cluster)
	local running = tables.filter(voters, function(member) return not clusters.silent(member, f.probes) end)
	return missing[1] ~= nil and has_shrunk(f, cluster) and #running + #missing >= clusters.majority(#voters)
end

---Returns the advice for a cluster without quorum, or nil if every voter's instance is listed.
---@param f Facts
---@param cluster Cluster
---@return string?
function missing_instances.advise_return(f, cluster)
	local missing = missing_voters(f, cluster)
	if not missing[1] then return nil end
	if not has_shrunk(f, cluster) then return advise_start(missing) end
	return ("%s. Set %s"):format(describe(f, missing), raise(f, cluster, missing))
end

---Returns the advice for a cluster with quorum.
---@param f Facts
---@param cluster Cluster
---@param missing Member[]  voters that `includes` accepts
---@return Advice
function missing_instances.advise(f, cluster, missing)
	if not is_full(f) then return advise_start(missing) end
	return {
		describe(f, missing),
		"If you have scaled down on purpose, run " .. evict_commands(missing, " --override not-proven-dead"),
		"Otherwise set " .. raise(f, cluster, missing),
	}
end

---Returns the advice for voters that `is_surplus` accepts and that cannot retire. A deleted pod's etcd may go on voting
---for a while. Only a supervisor that knows its last address can see that, so a command may be unable to evict.
---@param f Facts
---@param cluster Cluster
---@param surplus Member[]
---@return string[]
function missing_instances.advise_surplus(f, cluster, surplus)
	local voters, noun = #clusters.voters(cluster), surplus[2] and "instances" or "instance"
	local cause = ("a scale-down has removed the %s of %s"):format(noun, names(surplus))
	if voters - #surplus < clusters.majority(voters) then
		return { cause .. ", which quorum still needs",
			("If no supervisor has evicted %s two minutes after the scale-down, set %s")
				:format(surplus[2] and "them" or "it", raise(f, cluster, surplus)) }
	end
	return { cause .. ", so no replacement is needed",
		("If no supervisor evicts %s, run %s"):format(surplus[2] and "them" or "it", evict_commands(surplus, "")) }
end

return missing_instances
