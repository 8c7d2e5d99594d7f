-- The termination hook of a voter that quorum needs, on real etcd in a simulated Auto Scaling group.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local hooked_group = require "spec.integration.hooked_group"
local world = require "spec.integration.world"

local it, HOOKS = hooked_group.it, { hooked_group.LEAVE }

local TAGS = [[aws.tags { ["aws:autoscaling:groupName"] = "etcd" }]]
local OVERDUE = "keeps delaying the termination of its instance"

-- A provider that does not respond while a file exists.
local STALLING = [[(function(path, provider) return function(ask)
	while require "core.fs".stat(path) do require "task".sleep(0.1) end
	return provider(ask)
end end)(%q, %s)]]

-- Divides the ordinary hold of 600 s by a number. The shell gets the binary as $0.
local HASTY = 'exec "$0" lua tools/chaos/scenarios/autoscaling/hasty.lua %d "$@"'

-- The options are the cluster's size, and the ordinary hold in seconds.
local function supervise(w, name, options)
	options = options or {}
	w:boot(name, { verb = "supervise", wrap = { "sh", "-c", HASTY:format(600 // (options.hold or 8)) }, etcd = { probe_timeout = "2" },
		policy = { size = tostring(options.size or 3), keep = ("{ interval = 0.5, lease = 2, listen = '%s:2382' }"):format(w:address(name)) } })
end

-- Returns the three nodes of a new cluster.
local function bootstrap(w, names, options)
	for name in names:gmatch "%S+" do supervise(w, name, options) end
	w:converge(names)
	return names:match "(%S+) (%S+) (%S+)"
end

local function empty(group)
	group:call("autoscaling", "UpdateAutoScalingGroup", { MinSize = 0, DesiredCapacity = 0 })
end

-- Waits until the hook has outlasted the ordinary hold, and is still being extended.
local function await_overdue(w, group, id)
	local function is_released() return not hooked_group.instance(group, id).open_hooks[1] end
	hooked_group.await_state(group, id, "Terminating:Wait")
	world.wait(function() return is_released() or w.machines[id].run:log():find(OVERDUE, 1, true) end, 30, id .. " is overdue")
	world.invariant(assert.is_false, is_released(), "the hook of a needed voter was completed")
	hooked_group.await_heartbeats(group, id)
end

-- Waits until a member has left the other two, which must have the write that one of them missed.
local function await_departure(w, group, id, b, c)
	assert.equal(0, w.machines[id].run:exit())
	hooked_group.await_state(group, id, "Terminated")
	w:converge(b .. " " .. c)
	w:must_get(b, "key", "missed")
end

describe("the termination hook of a voter that quorum needs", function()
	for _, provider in ipairs { "aws.asg()", TAGS } do
		it(("is completed if the cluster is deleted with one voter down, with %s"):format(provider:match "[%a.]+"),
			{ size = 3, hooks = HOOKS, provider = provider }, function(w, group, names)
				local a, b, c = bootstrap(w, names, { hold = 24 }) -- a leadership transfer to a leaving node may block for 8 s
				w:kill(b)
				w:must_put(a, "key", "missed")
				empty(group)
				for _, id in ipairs { a, c } do
					hooked_group.await_state(group, id, "Terminated")
					assert.not_matches(OVERDUE, w.machines[id].run:log(), 1, true)
				end
			end)
	end

	it("is held in an emptied group until a voter elsewhere is terminated too", { size = 1, hooks = HOOKS }, function(w, group, a)
		local b, c = "i-0bbbbbbbbbbbbbbbb", "i-0cccccccccccccccc"
		w.policy.discover = nil
		w.policy.notice = function(node) return node.name == a and "aws.termination { hook = 'leave' }" or "false" end
		w:list { a, b, c }
		bootstrap(w, table.concat({ a, b, c }, " "))
		w:kill(b)
		w:must_put(a, "key", "missed")
		empty(group)
		await_overdue(w, group, a)
		w:kill(c)
		hooked_group.await_state(group, a, "Terminated")
	end)

	it("is held while another voter is cut off, and completed once the partition heals",
		{ size = 3, hooks = HOOKS, partitions = true }, function(w, group, names)
			local a, b, c = bootstrap(w, names)
			w.network:cut { w:address(b) }
			w:must_put(a, "key", "missed")
			group:replace(a)
			await_overdue(w, group, a)
			w.network:heal()
			await_departure(w, group, a, b, c)
		end)

	it("is held while the cluster has lost quorum to a partition", { size = 3, hooks = HOOKS, partitions = true },
		function(w, group, names)
			local a, b, c = bootstrap(w, names)
			w:kill(b)
			w:must_put(a, "key", "missed")
			w.machines[a].run:says "only 2 of 3 voters"
			w.network:cut { w:address(a) }
			group:replace(a)
			await_overdue(w, group, a)
			w.network:heal()
			w:must_put(c, "later", "accepted")
			supervise(w, b)
			await_departure(w, group, a, b, c)
		end)

	it("is held while a pass takes longer than the hook's timeout",
		{ size = 3, hooks = { { name = "leave", transition = hooked_group.LEAVE.transition, heartbeat_timeout = 60 } } },
		function(w, group, names)
			local stalls = w.root .. "/stalls"
			w.policy.discover = STALLING:format(stalls, w.policy.discover)
			local a, b, c = bootstrap(w, names)
			w:kill(b)
			w:must_put(a, "key", "missed")
			group:replace(a)
			await_overdue(w, group, a)
			world.write(stalls, "")
			w.machines[a].run:says "the provider did not respond"
			await_overdue(w, group, a)
			assert(os.remove(stalls))
			supervise(w, b)
			await_departure(w, group, a, b, c)
		end)

	it("is held until the voter that was down returns with its data", { size = 3, hooks = HOOKS, provider = TAGS },
		function(w, group, names)
			local a, b, c = bootstrap(w, names)
			w:kill(b)
			w:must_put(a, "key", "missed")
			group:replace(a)
			await_overdue(w, group, a)
			supervise(w, b)
			await_departure(w, group, a, b, c)
		end)
end)

describe("the termination hook of an impaired instance that is cut off", function()
	it("is completed although two voters have left since it last saw quorum",
		{ size = 5, hooks = HOOKS, partitions = true, role = { "ec2:DescribeInstanceStatus", table.unpack(hooked_group.ROLE) } },
		function(w, group, names)
			for name in names:gmatch "%S+" do supervise(w, name, { size = 5 }) end
			w:converge(names)
			local a, b, c, d = names:match "(%S+) (%S+) (%S+) (%S+)"
			w.machines[a].run:says "which has quorum"
			w.network:cut { w:address(a) }
			for _, id in ipairs { b, c } do
				group:replace(id)
				assert.equal(0, w.machines[id].run:exit())
			end
			group:replace(a)
			await_overdue(w, group, a)
			group:control("fault", { kind = "impair", id = a })
			hooked_group.await_state(group, a, "Terminated")
			w:must_put(d, "key", "accepted")
		end)
end)
