-- plan.lua - makes plans, and the texts that their reasons consist of.  Pure.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local facts = require "sdk.facts.clusters"

local plan = {}

plan.hex = etcd.hex

-- A member for a message: its name, or its address, and its id.
function plan.who(member)
	local nameless = "a nameless member" .. (member.peer_urls[1] and " at " .. member.peer_urls[1] or "")
	return ("%s (%s)"):format(member.name ~= "" and member.name or nameless, plan.hex(member.id))
end

-- "1 voter", "2 voters"
function plan.count(n, what)
	return ("%d %s%s"):format(n, what, n == 1 and "" or "s")
end

---@param action string
---@param reason string  one sentence for a person
---@param more table?    other fields of the plan
---@return Plan
function plan.of(action, reason, more)
	local p = more or {}
	p.action, p.reason = action, reason
	return p
end

-- more.advice: what a person can do about it, which `diagnose` tells; the same goes for a `fail`.
function plan.wait(reason, more)
	return plan.of("wait", reason, more)
end

-- What to do where this machine has the data of another cluster than the one that works, as it has when it was off
-- while the others were restored from a backup.
function plan.to_join(data, cluster_id)
	return ("if cluster %s is the right one, because it was restored from a backup, say: stop etcd here, move %s/member "
		.. "away by hand, and run again"):format(plan.hex(cluster_id), data.path or "DATA_DIR")
end

-- The machines of a list {instance, why}[], for a sentence.
function plan.names(list)
	local names = {}
	for i, one in ipairs(list) do names[i] = one.instance end
	return table.concat(names, ", ")
end

-- What an address answered, as a part of a sentence.
function plan.describe(probe)
	if probe.verdict == "refused" then return "refuses connections on both ports, which says nothing about its disk" end
	if probe.verdict == "waiting" then return "waits as well; its disk is empty" end
	if facts.is_etcd(probe) then return "etcd answers: " .. probe.verdict end
	return probe.why
end

-- The last step of this run with this action and member.
function plan.tried(f, action, member)
	for i = #f.history, 1, -1 do
		local step = f.history[i]
		if step.action == action and step.member == member then return step end
	end
end

-- The machines that are not dead and show no etcd, as something to wait for.
function plan.silent(f)
	local list = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local probe = f.probes[instance.id]
		if instance.id ~= f.inventory.self and instance.state ~= "dead" and probe and not facts.is_etcd(probe) then
			table.insert(list, { instance = instance.id, why = plan.describe(probe) })
		end
	end
	return list
end

return plan
