-- Completes an Auto Scaling launch hook once the new member is a healthy voter and the next node can be replaced.
--
--	register = { aws.in_service { hook = "voter" } }
--
--	hook  the name of the hook, whose transition is autoscaling:EC2_INSTANCE_LAUNCHING
--
-- While another member is unhealthy, the hook is extended: continuing or abandoning the launch could cost quorum.
-- `supervise` also extends it while the cluster waits for a restore or a recovery. Otherwise, the hook times out if
-- the instance never becomes a voter. The coordinator releases it early only if AWS would otherwise not replace an
-- impaired instance.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local options = require "sdk.options"
local task = require "task"

local OPTIONS = { hook = { options.text, needed = true } }

-- The ids of the members' machines, by region.
local function machines(want)
	local regions, by_region, members = {}, {}, {}
	for _, member in ipairs(want.members) do members[member.instance or ""] = true end
	for _, one in ipairs(want.instances) do
		if members[one.id] and not by_region[one.region] then
			by_region[one.region] = {}
			table.insert(regions, one.region)
		end
		if members[one.id] then table.insert(by_region[one.region], one.id) end
	end
	return regions, by_region
end

-- (waits) One machine that the hook holds back -> true: it is let go | nil, message, code
local function see_to(o, want, region, one)
	local ok, why, code = aws.lifecycle_action {
		group = one.group, hook = o.hook, id = one.id, region = region, deadline = want.deadline, complete = not want.held,
	}
	if not ok then return nil, why, code end
	if want.held then
		return nil, ("instance %s stays in the Auto Scaling state Pending:Wait for now: %s")
			:format(one.id, want.held), "quorum"
	end
	return true
end

return function(given)
	local o = options.read("aws.in_service", given, OPTIONS)
	return aws.completes_launch(o.hook, function(want)
		local regions, by_region = machines(want)
		local done = { what = "aws.in_service", values = {}, wanted = {}, changed = false }
		local parts, why, code = task.map(regions, function(region)
			return aws.lifecycle_states { ids = by_region[region], region = region, deadline = want.deadline }
		end)
		if not parts then return nil, "aws.in_service: " .. why, code end
		local listed, failure = {}, nil
		for i, part in ipairs(parts) do
			for _, one in ipairs(part) do
				local waits, ok = one.lifecycle == "Pending:Wait", nil
				listed[one.id] = true
				table.insert(done.wanted, one.id)
				if waits and not want.dry then
					ok, why, code = see_to(o, want, regions[i], one)
					-- The other instances still need their heartbeats. An error is reported before a hold.
					local is_worse = not failure or failure.code == "quorum" and code ~= "quorum"
					if not ok and is_worse then failure = { why = why, code = code } end
				end
				if ok or not waits and one.lifecycle ~= "Pending" then table.insert(done.values, one.id) end
				done.changed = done.changed or waits
			end
		end
		if failure then return nil, "aws.in_service: " .. failure.why, failure.code end
		-- An instance that is only in `wanted` is checked again soon: its hook has not opened, or AWS lists it late.
		for _, member in ipairs(want.members) do
			if member.state == "booting" and not listed[member.instance] then table.insert(done.wanted, member.instance) end
		end
		return done
	end)
end
