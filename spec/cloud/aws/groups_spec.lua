-- What Auto Scaling is asked about a group, and what is made of its answers.
-- SPDX-License-Identifier: MIT
local answered = require "spec.cloud.aws.answered"
local fresh = require "spec.support.fresh"

describe("cloud.aws.groups", function()
	local asked, answer

	local groups = fresh("cloud.aws.groups", { ["cloud.aws.api.request"] = answered(function(o)
		asked[#asked + 1] = o
		return answer(o)
	end) })

	before_each(function() asked = {} end)

	local function group(name, desired, lifecycle, more)
		local one = { AutoScalingGroupName = name, DesiredCapacity = desired, Instances = { member = {} } }
		for id, word in pairs(lifecycle) do table.insert(one.Instances.member, { InstanceId = id, LifecycleState = word }) end
		for key, value in pairs(more or {}) do one[key] = value end
		return one
	end

	-- Each page has one group.
	local function paged(...)
		local list = { ... }
		answer = function(o)
			local n = tonumber(o.params.NextToken or 1)
			return { DescribeAutoScalingGroupsResponse = { DescribeAutoScalingGroupsResult = {
				NextToken = list[n + 1] and tostring(n + 1) or nil, AutoScalingGroups = { member = { list[n] } } } } }
		end
	end

	it("reads the group of that name, also from a later page", function()
		paged(group("other", "9", {}), group("etcd", "3", { ["i-a"] = "InService", ["i-b"] = "Pending:Wait" }))
		assert.same({ desired = 3, lifecycle = { ["i-a"] = "InService", ["i-b"] = "Pending:Wait" } }, groups.read { name = "etcd", region = "west-1" })
		assert.same({ "etcd" }, asked[1].params.AutoScalingGroupNames)
		assert.same({ nil, 'Auto Scaling group "none" not found in west-1; check the group name and the region given to aws.asg', "missing" },
			{ groups.read { name = "none", region = "west-1" } })
	end)

	it("does not know how many machines are wanted where a group counts something else", function()
		for _, more in ipairs { { DesiredCapacityType = "vcpu" }, { Instances = { member = { { InstanceId = "i-a", WeightedCapacity = "2" } } } } } do
			paged(group("etcd", "3", {}, more))
			assert.is_nil(assert(groups.read { name = "etcd", region = "west-1" }).desired)
		end
		paged(group("etcd", "3", {}, { DesiredCapacityType = "units" }))
		assert.equal(3, groups.read { name = "etcd", region = "west-1" }.desired)
	end)

	it("takes the groups of a stack for one, of which there may be none", function()
		paged(group("a", "1", { ["i-a"] = "InService" }), group("b", "2", { ["i-b"] = "Terminating" }))
		assert.same({ desired = 3, lifecycle = { ["i-a"] = "InService", ["i-b"] = "Terminating" } }, groups.of_stack { stack = "s", region = "west-1" })
		assert.same({ { Name = "tag:aws:cloudformation:stack-name", Values = { "s" } } }, asked[1].params.Filters)
		paged()
		assert.same({ desired = 0, lifecycle = {} }, groups.of_stack { stack = "s", region = "west-1" })
		paged(group("a", "1", {}), group("b", "2", {}, { DesiredCapacityType = "vcpu" }))
		assert.falsy(groups.of_stack { stack = "s", region = "west-1" }.desired)
	end)

	it("knows the group of a machine, and who is in none", function()
		answer = function()
			return { DescribeAutoScalingInstancesResponse = { DescribeAutoScalingInstancesResult = { AutoScalingInstances = { member = {
				{ InstanceId = "i-b", AutoScalingGroupName = "", LifecycleState = "InService" },
				{ InstanceId = "i-a", AutoScalingGroupName = "etcd", LifecycleState = "InService" } } } } } }
		end
		assert.equal("etcd", groups.own { id = "i-a", region = "west-1" })
		assert.equal("missing", (select(3, groups.own { id = "i-b", region = "west-1" })))
		assert.same({ { id = "i-a", group = "etcd", lifecycle = "InService" } }, groups.states { ids = { "i-a", "i-b" }, region = "west-1" })
		assert.same({ InstanceIds = { "i-a", "i-b" } }, asked[3].params)
	end)

	it("finds an instance's group after an empty page", function()
		local last = { AutoScalingInstances = { member = { { InstanceId = "i-a", AutoScalingGroupName = "etcd" } } } }
		answer = function(o)
			local page = o.params.NextToken == "next" and last or { NextToken = "next" }
			return { DescribeAutoScalingInstancesResponse = { DescribeAutoScalingInstancesResult = page } }
		end
		assert.equal("etcd", groups.own { id = "i-a", region = "west-1" })
	end)

	it("hands out why there is no answer", function()
		answer = function() return nil, "no", "denied" end
		for name, o in pairs { read = { name = "etcd" }, of_stack = { stack = "s" }, own = { id = "i-a" }, answer_hook = { group = "g", hook = "h", id = "i-a" } } do
			o.region = "west-1"
			assert.same({ nil, "no", "denied" }, { groups[name](o) })
		end
	end)

	it("lets a machine go, or holds it back, and is content where its hook has let go by itself", function()
		local function hook(go) return groups.answer_hook { group = "etcd", hook = "bye", id = "i-a", region = "west-1", complete = go } end
		answer = function() return {} end
		assert.is_true(hook(true))
		assert.is_true(hook(false))
		local who = { AutoScalingGroupName = "etcd", LifecycleHookName = "bye", InstanceId = "i-a" }
		assert.same({ "RecordLifecycleActionHeartbeat", who }, { asked[2].action, asked[2].params })
		who.LifecycleActionResult = "CONTINUE"
		assert.same({ "CompleteLifecycleAction", who }, { asked[1].action, asked[1].params })
		local refusal = { code = "ValidationError", message = "No active Lifecycle Action found with instance ID i-a" }
		answer = function() return nil, "refused", "http", { status = 400, error = refusal } end
		assert.is_true(hook(true))
	end)
end)
