-- Names the instances that are listed by address alone as they name themselves, since each may set its own `etcd.name`.
--
-- The names are part of the cluster ID that the roll call agrees on, so a wrong one only delays a bootstrap.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local identity = require "facts.identity"
local private = require "util.private"
local tables = require "util.tables"

local peer_names = {}

local names_of = private() -- by peer URL

-- Returns the name of the member at a dead instance's peer URL. A list that lags may lack the address's new owner.
local function former_name(f, instance)
	for _, other in ipairs(f.inventory.instances) do
		if other.state ~= "dead" and other.peer_url == instance.peer_url then return nil end
	end
	for _, probe in pairs(f.inventory.lag == 0 and f.probes or {}) do
		for _, member in ipairs(probe.verdict == "quorum" and probe.members or {}) do
			if member.name ~= "" and tables.contains(member.peer_urls, instance.peer_url) then return member.name end
		end
	end
end

local function rename(f, instance, name)
	if not name or tables.find(f.inventory.instances, "etcd_name", name) then return false end
	instance.etcd_name = name
	return true
end

---Sets each such instance's `etcd_name` to the name in its last roll call response, or else in this node's claim.
---A dead one gets the name of its member. A name that another instance has is not taken.
---@param run Run
---@param f Facts
---@return boolean changed  an instance that may respond has a new name
function peer_names.apply(run, f)
	local names, changed = names_of(run), false
	for _, founder in ipairs(f.data_dir.claim and f.data_dir.claim.list or {}) do
		names[founder.peer_urls[1]] = names[founder.peer_urls[1]] or founder.name
	end
	for _, probe in pairs(f.probes) do
		if probe.responder and not check.member_name(probe.responder) then names[probe.peer_url] = probe.responder end
	end
	local dead = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local name, is_dead = names[instance.peer_url], instance.state == "dead"
		if (name or is_dead) and instance.id ~= f.inventory.self and identity.is_unnamed(run.policy, instance) then
			if is_dead then table.insert(dead, instance) else changed = rename(f, instance, name) or changed end
		end
	end
	for _, instance in ipairs(dead) do rename(f, instance, former_name(f, instance)) end
	return changed
end

return peer_names
