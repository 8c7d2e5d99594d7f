-- What the clouds say of a machine's end, and what they are told when it may come.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local json = require "core.json"
local proc = require "core.proc"
local served = require "spec.providers.served"
local task = require "core.task"

local MOCK = (os.getenv "ETCD_BOOTSTRAP_CACHE" or (os.getenv "HOME" or "") .. "/.cache/etcd-bootstrap") .. "/bin/metadata-mock"

served.describe("notices of aws", function(s)
	local META = "/latest/meta-data/"
	local DOCUMENT = { path = "/latest/dynamic/instance-identity/document", answers = { { body = json.encode {
		instanceId = "i-1", region = "eu-west-1", availabilityZone = "eu-west-1a", privateIp = "10.0.0.1", accountId = "1" } } } }
	local TOKEN = { method = "PUT", answers = { { body = "TOKEN" } } }

	local function notices(endpoint)
		s:environment { HOME = s.here.dir, AWS_EC2_METADATA_SERVICE_ENDPOINT = endpoint or s.server.url,
			AWS_METADATA_SERVICE_TIMEOUT = "60", AWS_ACCESS_KEY_ID = "A", AWS_SECRET_ACCESS_KEY = "hushhush", AWS_ENDPOINT_URL = s.server.url }
		fake.fresh "cloud.aws.metadata"
		return fake.fresh "cloud.aws.notices"
	end

	local function look(path, body)
		s.server:say(TOKEN, { path = META .. path, answers = { { body = body } } })
		return notices().look()
	end

	it("are none where the metadata have none, and unknown where they do not answer", function()
		s.server:say(TOKEN)
		assert.same({ n = 0 }, table.pack(notices().look()))
		s.server:say(TOKEN, { answers = { { status = 500 } } })
		local notice, why = notices().look()
		assert.is_nil(notice)
		assert.is_string(why)
	end)

	it("are looked for anew each time", function()
		s.server:say(TOKEN, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "InService" }, { body = "Terminated" } } })
		local aws = notices()
		assert.is_nil(aws.look())
		assert.is_number(aws.look().at)
	end)

	it("tell a machine that goes back into the warm pool from one that is terminated there", function()
		local path = "autoscaling/target-lifecycle-state"
		for state, returns in pairs { ["Warmed:Stopped"] = true, ["Warmed:Running"] = true, ["Warmed:Hibernated"] = true,
			["Warmed:Terminated"] = false, Terminated = false } do
			local notice = assert(look(path, state), state)
			assert.same({ returns, "number" }, { notice.returns, math.type(notice.at) and "number" }, state)
		end
		for _, state in ipairs { "Standby", "Detached" } do assert.is_nil(look(path, state)) end
	end)

	it("tell an end from what may never come, and from what was called off", function()
		local spot = '{"action":"%s","time":"2026-12-01T02:43:27Z"}'
		assert.equal(1796093007, assert(look("spot/instance-action", spot:format "terminate")).at)
		assert.is_nil(assert(look("spot/instance-action", spot:format "stop")).at)
		assert.is_nil(assert(look("events/recommendations/rebalance", '{"noticeTime":"2026-12-01T02:43:27Z"}')).at)
		assert.is_nil(look("autoscaling/target-lifecycle-state", "InService"))
		for _, nothing in ipairs { "<html>", "7", "{}" } do assert.is_nil(look("spot/instance-action", nothing)) end
		local event = '[{"NotBefore":"1 Dec 2026 02:43:27 GMT","Code":"%s","Description":"%s","EventId":"e","State":"%s"}]'
		local path = "events/maintenance/scheduled"
		assert.is_number(assert(look(path, event:format("instance-retirement", "x", "active"))).at)
		assert.is_nil(look(path, event:format("instance-stop", "[Canceled] x", "active")))
		assert.is_nil(look(path, event:format("instance-stop", "x", "completed")))
		assert.is_nil(look(path, event:format("system-reboot", "x", "active")))
	end)

	local function answer(action, body)
		return { method = "POST", with = "Action=" .. action, answers = { { body = ("<%sResponse><%sResult>%s</%sResult></%sResponse>")
			:format(action, action, body, action, action) } } }
	end

	it("are done with where the machine is in no group any more, and not where that is not known", function()
		local state = { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Terminated" } } }
		s.server:say(TOKEN, DOCUMENT, state, answer("DescribeAutoScalingInstances", ""))
		assert.is_true(assert(notices().look()).done())
		s.server:say(TOKEN, DOCUMENT, state, { method = "POST", answers = { { status = 403, body = "<ErrorResponse><Error><Code>AccessDenied</Code>"
			.. "<Message>no</Message></Error></ErrorResponse>" } } })
		assert.same({ nil, "denied" }, { assert(notices().look()).done(), (select(3, assert(notices().look()).done())) })
	end)

	it("complete each hook that holds the end back, and none that is over", function()
		local function hook(name, transition)
			return ("<member><LifecycleHookName>%s</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_%s</LifecycleTransition>"
				.. "</member>"):format(name, transition)
		end
		s.server:say(TOKEN, DOCUMENT, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Terminated" } } },
			answer("DescribeAutoScalingInstances", "<AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>g"
				.. "</AutoScalingGroupName></member></AutoScalingInstances>"),
			answer("DescribeLifecycleHooks", "<LifecycleHooks>" .. hook("one", "TERMINATING") .. hook("start", "LAUNCHING")
				.. hook("two", "TERMINATING") .. "</LifecycleHooks>"),
			{ method = "POST", with = "LifecycleHookName=one", answers = { { status = 400, body = "<ErrorResponse><Error><Code>ValidationError"
				.. "</Code><Message>No active Lifecycle Action found with instance ID i-1</Message></Error></ErrorResponse>" } } },
			answer("CompleteLifecycleAction", ""), answer("RecordLifecycleActionHeartbeat", ""))
		local notice = assert(notices().look())
		assert.is_true(math.abs(notice.at - task.time()) < 60)
		assert.is_true(notice.busy())
		assert.is_true(notice.done())
		local completed = {}
		for _, request in ipairs(s.server:asked()) do
			if request.body:find("Action=CompleteLifecycleAction", 1, true) then
				completed[#completed + 1] = request.body:match "LifecycleHookName=(%w+)"
				assert.truthy(request.body:find("LifecycleActionResult=CONTINUE", 1, true))
			end
		end
		assert.same({ "one", "two" }, completed)
	end)

	it("are acknowledged too early while the instance has not reached its termination hook", function()
		for state, early in pairs { InService = "early", Terminating = "early", ["Warmed:Pending"] = "early",
			["Terminating:Wait"] = false, ["Terminating:Proceed"] = false, ["Warmed:Stopped"] = false } do
			s.server:say(TOKEN, DOCUMENT, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Terminated" } } },
				answer("DescribeAutoScalingInstances", "<AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>g"
					.. "</AutoScalingGroupName><LifecycleState>" .. state .. "</LifecycleState></member></AutoScalingInstances>"),
				answer("DescribeLifecycleHooks", "<LifecycleHooks><member><LifecycleHookName>leave</LifecycleHookName><LifecycleTransition>"
					.. "autoscaling:EC2_INSTANCE_TERMINATING</LifecycleTransition></member></LifecycleHooks>"),
				{ method = "POST", with = "LifecycleHookName=leave", answers = { { status = 400, body = "<ErrorResponse><Error><Code>ValidationError"
					.. "</Code><Message>No active Lifecycle Action found with instance ID i-1</Message></Error></ErrorResponse>" } } })
			assert.same({ true, early or nil }, { assert(notices().look()).done() }, state)
		end
	end)

	it("keep extending a hook while the group cannot be read, and tell whether it is being deleted", function()
		local function say(...)
			s.server:say(TOKEN, DOCUMENT, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Terminated" } } },
				answer("RecordLifecycleActionHeartbeat", ""), ...)
		end
		say(answer("DescribeAutoScalingInstances", "<AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>g"
				.. "</AutoScalingGroupName><LifecycleState>Terminating:Wait</LifecycleState></member></AutoScalingInstances>"),
			answer("DescribeLifecycleHooks", "<LifecycleHooks><member><LifecycleHookName>leave</LifecycleHookName><LifecycleTransition>"
				.. "autoscaling:EC2_INSTANCE_TERMINATING</LifecycleTransition></member></LifecycleHooks>"))
		local aws = notices()
		assert.is_false(aws.look().quorum_hold.is_disbanded {})
		assert.is_true(aws.look().busy())
		say()
		assert.is_true(aws.look().busy())
		local function group(capacity)
			return answer("DescribeAutoScalingGroups", ("<AutoScalingGroups><member><AutoScalingGroupName>g</AutoScalingGroupName>"
				.. "<DesiredCapacity>%d</DesiredCapacity><DesiredCapacityType>vcpu</DesiredCapacityType></member></AutoScalingGroups>")
				:format(capacity))
		end
		local function refusal(status, code)
			return { method = "POST", answers = { { status = status,
				body = ("<ErrorResponse><Error><Code>%s</Code><Message>no</Message></Error></ErrorResponse>"):format(code) } } }
		end
		for _, case in ipairs { { refusal(403, "AccessDenied"), true }, { group(0), true }, { group(8), false },
			{ refusal(403, "AccessDenied"), false }, { answer("DescribeAutoScalingGroups", "<AutoScalingGroups/>"), true },
			{ refusal(400, "ValidationError"), false } } do
			say(case[1])
			assert.equal(case[2], aws.look().quorum_hold.is_disbanded {})
		end
		assert.is_nil(aws.look().done())
	end)

	it("are imminent once the group lists the instance as ending, if they are being read", function()
		for state, imminent in pairs { InService = false, Detaching = false, Standby = false, Terminating = true,
			["Terminating:Wait"] = true, ["Warmed:Pending"] = true } do
			s.server:say(TOKEN, DOCUMENT,
				answer("DescribeAutoScalingInstances", "<AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>g"
					.. "</AutoScalingGroupName><LifecycleState>" .. state .. "</LifecycleState></member></AutoScalingInstances>"))
			local aws = notices()
			assert.is_false(aws.is_imminent())
			assert.is_nil(aws.look())
			assert.equal(imminent, aws.is_imminent(), state)
		end
	end)

	it("hold a termination only if they are being read, and the group has a hook of ours", function()
		s.server:say(TOKEN)
		local aws, leave = notices(), { name = "leave", transition = "TERMINATING" }
		local others = { { name = "voter", transition = "LAUNCHING" }, { name = "drain", transition = "TERMINATING", notifies = true } }
		assert.is_false(aws.holds_termination { leave })
		aws.look()
		assert.same({ true, false }, { aws.holds_termination { leave }, aws.holds_termination(others) })
		aws.look "drain"
		assert.same({ false, true }, { aws.holds_termination { leave }, aws.holds_termination(others) })
	end)

	describe("with another tool's termination hooks", function()
		local function hook(name, more)
			return ("<member><LifecycleHookName>%s</LifecycleHookName><LifecycleTransition>autoscaling:EC2_INSTANCE_TERMINATING"
				.. "</LifecycleTransition>%s</member>"):format(name, more or "")
		end

		-- Returns the hooks that get a heartbeat and those that are completed, or nil and the error.
		local function answered(options)
			s.server:say(TOKEN, DOCUMENT, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Terminated" } } },
				answer("DescribeAutoScalingInstances", "<AutoScalingInstances><member><InstanceId>i-1</InstanceId><AutoScalingGroupName>g"
					.. "</AutoScalingGroupName></member></AutoScalingInstances>"),
				answer("DescribeLifecycleHooks", "<LifecycleHooks>" .. hook "leave" .. hook "events"
					.. hook("logs", "<NotificationTargetARN>arn:aws:sqs:eu-west-1:1:logs</NotificationTargetARN>") .. "</LifecycleHooks>"),
				answer("CompleteLifecycleAction", ""), answer("RecordLifecycleActionHeartbeat", ""))
			local look_for = notices().look
			if options then
				fake.fresh "sdk.aws"
				look_for = fake.fresh "providers.aws".termination(options)
			end
			local notice, names = assert(look_for()), {}
			local ok, why = notice.busy()
			if not ok then return nil, why end
			assert(notice.done())
			for _, request in ipairs(s.server:asked()) do names[#names + 1] = request.body:match "LifecycleHookName=(%w+)" end
			return table.concat(names, " ")
		end

		it("leave a hook with a notification target alone", function()
			assert.equal("leave events leave events", answered())
		end)

		it("answer only the hook that the policy names", function()
			assert.equal("logs logs", answered { hook = "logs" })
		end)

		it("report a named hook that the group does not have", function()
			assert.matches('no termination hook named "laeve"', (select(2, answered { hook = "laeve" })), 1, true)
		end)
	end)

	it("keep the deadline of a Spot interruption that comes with a lifecycle hook", function()
		s.server:say(TOKEN, { path = META .. "autoscaling/target-lifecycle-state", answers = { { body = "Warmed:Stopped" } } },
			{ path = META .. "spot/instance-action", answers = { { body = '{"action":"terminate","time":"2026-12-01T02:43:27Z"}' } } })
		local notice = assert(notices().look())
		assert.same({ 1796093007, false, "function" }, { notice.deadline, notice.returns, type(notice.done) })
	end)

	it("are those that EC2's mock gives", function()
		if not io.open(MOCK) then pending "no metadata-mock (tools/go/build metadata-mock)" end
		local address = s.host:match "^[%d.]+"
		for kind, wanted in pairs { spot = "EC2 Spot interruption", asglifecycle = "Auto Scaling" } do
			local child = assert(proc.spawn { MOCK, kind, "-d", "0", "-n", address, "-p", "8051", "-x", "-1", "--asg-termination-delay-sec", "0",
				stdout = "null", stderr = "null", env = { HOME = s.here.dir } })
			local _ <close> = setmetatable({}, { __close = function() child:kill "KILL" end })
			local found, last = nil, task.now() + 60
			while not found and task.now() < last do
				found = notices("http://" .. address .. ":8051").look()
				task.sleep(0.05)
			end
			assert.matches(wanted, found.why, 1, true)
			assert.is_number(found.at)
			child:kill "KILL"
			child:wait()
		end
	end)
end)
