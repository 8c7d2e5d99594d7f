-- When a learner becomes a voter.  This runs on joining nodes and on the coordinator.
-- `finish` and `supervise` promote their own node's learner without consulting the policy.
-- SPDX-License-Identifier: MIT
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local promotion = {}

-- etcd rejects a learner that has not caught up.  Skipping it for one pass lets the later rules run.
local function just_rejected(f, member)
	local attempt = facts.last_attempt(f, "promote", member.id)
	return attempt and not attempt.ok and attempt.turn == f.turn - 1
end

---Promotes the first learner that responds.
---@param f Facts
---@return Plan?
function promotion.promote(f)
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		if member.learner and facts.responds(f, member, "learner") and not just_rejected(f, member) then
			return plan.of("promote", ("learner %s is running; promoting it to a voting member"):format(plan.who(member)),
				{ member = member.id })
		end
	end
end

return promotion
