-- divergence.lua - describes the members whose data differs from the others', and what to do about it. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local plan = require "sdk.plan"

local divergence = {}

local WAY_OUT = "save a snapshot of each member, and check which has your recent writes. Equal hashes do not show "
	.. "that, since a new member copies the leader. Make a right member the leader, and rejoin "
	.. 'those that differ from it, one at a time; see "No majority agrees" in docs/runbooks/damaged-data.md'

local function hint(ahead, disputed)
	if not ahead[1] then
		return "an unreachable member had a higher revision. Copy its data directory before you start, reconnect or "
			.. "replace it. If its data is lost, export a backup from before it failed, and replace it. Otherwise "
	end
	return #ahead < #disputed and ("the revision is highest on %s, so either the others have lost writes, or writes were "
		.. "applied twice there; "):format(table.concat(ahead, ", ")) or ""
end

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
	return ("the members hold different data, and no majority decides about %s; %s%s")
		:format(table.concat(disputed, ", "), hint(ahead, disputed), WAY_OUT)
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
