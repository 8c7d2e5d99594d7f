-- divergence.lua - describes the members whose data differs from the others', and what to do about it. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local plan = require "sdk.plan"

local divergence = {}

local WAY_OUT = "compare them with `etcdctl endpoint hashkv --cluster`, but a member that joined later may only have "
	.. "copied another's data. Make a member with the right data the leader (`etcdctl move-leader`). Then rejoin those "
	.. "that differ from it, one at a time: stop the service, move `member` out of the data directory, and start the "
	.. "service"

---Describes the disputed members, if there are any, and how to settle the dispute.
---@param f Facts
---@return string?
function divergence.dispute(f)
	local disputed, ahead = {}, {}
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		if clusters.divergence(member, f.probes) == "disputed" then
			table.insert(disputed, plan.who(member))
			if not (clusters.answered(member, f.probes, "quorum") or {}).behind then table.insert(ahead, plan.who(member)) end
		end
	end
	if not disputed[1] then return nil end
	local hint = ahead[1] and #ahead < #disputed
		and ("the revision is highest on %s, so the others may have lost writes; "):format(table.concat(ahead, ", "))
	return ("the members hold different data, and no majority decides about %s; %s%s")
		:format(table.concat(disputed, ", "), hint or "", WAY_OUT)
end

---Returns a line for each outvoted member, and one for all disputed members.
---@param f Facts
---@return string[]
function divergence.lines(f)
	local lines = {}
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		if clusters.divergence(member, f.probes) == "outvoted" then
			table.insert(lines, ("the data of member %s differs from the majority's; run `etcd-bootstrap repair` on its node")
				:format(plan.who(member)))
		end
	end
	lines[#lines + 1] = divergence.dispute(f)
	return lines
end

return divergence
