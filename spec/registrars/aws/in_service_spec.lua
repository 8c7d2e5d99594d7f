-- Machines that a lifecycle hook holds back in their launch, and what their Auto Scaling group is told of them.
-- SPDX-License-Identifier: MIT
local asked, lifecycle, refusal
package.loaded["cloud.aws.api.request"] = function(o)
	if o.action ~= "DescribeAutoScalingInstances" then
		table.insert(asked, ("%s %s %s %s %s"):format(o.action, o.params.AutoScalingGroupName, o.params.LifecycleHookName,
			o.params.InstanceId, o.params.LifecycleActionResult))
		if refusal then return nil, refusal, "http", { error = { message = refusal } } end
		return {}
	end
	local list = {}
	for i, id in ipairs(o.params.InstanceIds) do
		list[i] = { InstanceId = id, AutoScalingGroupName = "etcd@" .. o.region, LifecycleState = lifecycle[id] or "InService" }
	end
	return { DescribeAutoScalingInstancesResponse = { DescribeAutoScalingInstancesResult = { AutoScalingInstances = { member = list } } } }
end
local in_service = require "registrars.aws.in_service"

-- Healthy members on i-1, i-2 and i-3, the last in another region; i-4 is no member.
local function want(more)
	local w = { members = {}, instances = {}, deadline = 0 }
	for i = 1, 4 do
		w.instances[i] = { id = "i-" .. i, region = i == 3 and "west" or "east" }
		if i < 4 then w.members[i] = { instance = "i-" .. i } end
	end
	for key, value in pairs(more or {}) do w[key] = value end
	return w
end

describe("aws.in_service", function()
	before_each(function() asked, lifecycle, refusal = {}, { ["i-3"] = "Pending:Wait", ["i-4"] = "Pending:Wait" }, nil end)
	local register = in_service { hook = "voter" }

	it("lets go who is a healthy member, and nobody else", function()
		local done = assert(register(want()))
		assert.same({ "CompleteLifecycleAction etcd@west voter i-3 CONTINUE" }, asked)
		assert.same({ { "i-1", "i-2", "i-3" }, { "i-1", "i-2", "i-3" }, true }, { done.values, done.wanted, done.changed })
	end)

	it("holds on while the next machine must not be replaced, and says why", function()
		local done, why, code = register(want { held = "b is a learner" })
		assert.same({ "RecordLifecycleActionHeartbeat etcd@west voter i-3 nil" }, asked)
		assert.same({ nil, "aws.in_service: instance i-3 stays in the Auto Scaling state Pending:Wait for now: b is a learner", "quorum" },
			{ done, why, code })
	end)

	it("extends the hook of every member that it holds, even after a refusal", function()
		lifecycle["i-1"] = "Pending:Wait"
		for code, message in pairs { quorum = false, http = "AccessDenied" } do
			asked, refusal = {}, message
			assert.equal(code, (select(3, register(want { held = "b is a learner" }))))
			assert.same({ "RecordLifecycleActionHeartbeat etcd@east voter i-1 nil", "RecordLifecycleActionHeartbeat etcd@west voter i-3 nil" },
				asked)
		end
	end)

	it("has nothing to do where all are in service, whatever else is the matter", function()
		lifecycle = {}
		assert.is_false(assert(register(want { held = "b is a learner" })).changed)
		assert.same({}, asked)
	end)

	it("does not count an instance as done whose hook has yet to open, or which AWS does not list yet", function()
		lifecycle = { ["i-3"] = "Pending" }
		local late = want()
		table.insert(late.members, { instance = "i-5", state = "booting" })
		local done = assert(register(late))
		assert.same({ {}, { "i-1", "i-2" }, { "i-1", "i-2", "i-3", "i-5" } }, { asked, done.values, done.wanted })
	end)

	it("only compares where it is asked to", function()
		local done = assert(register(want { dry = true }))
		assert.same({ {}, { "i-1", "i-2" }, true }, { asked, done.values, done.changed })
	end)

	it("is content where the hook has ended by itself, and not where it was refused", function()
		refusal = "ValidationError: No active Lifecycle Action found with instance ID i-3"
		assert(register(want()))
		refusal = "AccessDenied"
		assert.same({ nil, "aws.in_service: AccessDenied", "http" }, { register(want()) })
	end)

	it("wants the name of the hook", function()
		assert.error_matches(function() in_service {} end, "aws.in_service: hook")
	end)
end)
