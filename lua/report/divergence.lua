-- divergence.lua - describes the members whose data differs from the others', and what to do about it. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local plan = require "sdk.plan"

local divergence = {}

---Returns a line for each outvoted member, and one for all disputed members.
---@param f Facts
---@return string[]
function divergence.lines(f)
	local lines, disputed = {}, {}
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		local verdict = clusters.divergence(member, f.probes)
		if verdict == "outvoted" then
			table.insert(lines, ("the data of member %s differs from the majority's; run `etcd-bootstrap repair` on its node")
				:format(plan.who(member)))
		end
		if verdict == "disputed" then table.insert(disputed, plan.who(member)) end
	end
	if disputed[1] then
		table.insert(lines, ("the members hold different data, and no majority decides about %s; compare them with "
			.. "`etcdctl endpoint hashkv --cluster`"):format(table.concat(disputed, ", ")))
	end
	return lines
end

return divergence
