-- Names the instances that are listed by address alone as they name themselves, since each may set its own `etcd.name`.
--
-- The names are part of the cluster ID that the roll call agrees on, so a wrong one only delays a bootstrap.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local identity = require "facts.identity"
local private = require "util.private"
local tables = require "util.tables"

local peer_names = {}

local names_of = private() -- by peer URL

---Sets each such instance's `etcd_name` to the name in its last roll call response, or else in this node's claim.
---A name that another instance has is not taken.
---@param run Run
---@param f Facts
---@return boolean changed
function peer_names.apply(run, f)
	local names, changed = names_of(run), false
	for _, founder in ipairs(f.data_dir.claim and f.data_dir.claim.list or {}) do
		names[founder.peer_urls[1]] = names[founder.peer_urls[1]] or founder.name
	end
	for _, probe in pairs(f.probes) do
		if probe.responder and not check.member_name(probe.responder) then names[probe.peer_url] = probe.responder end
	end
	local instances = next(names) and f.inventory and f.inventory.instances or {}
	for _, instance in ipairs(instances) do
		local name = instance.id ~= f.inventory.self and instance.state ~= "dead" and names[instance.peer_url]
		if name and identity.is_unnamed(run.policy, instance) and not tables.find(instances, "etcd_name", name) then
			instance.etcd_name, changed = name, true
		end
	end
	return changed
end

return peer_names
