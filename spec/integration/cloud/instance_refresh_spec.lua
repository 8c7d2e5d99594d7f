-- Lifecycle hooks in one step of an instance refresh with MinHealthyPercentage=100, and after a total loss, against
-- moto with lifecycle.py.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cloud = require "spec.integration.cloud"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local moto = require "spec.integration.moto"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

local function lifecycle(c, id)
	local xml = c.moto:call("autoscaling", "DescribeAutoScalingInstances", { ["InstanceIds.member.1"] = id })
	return moto.values(xml, "LifecycleState")[1]
end

local function find(c, state)
	for _, instance in ipairs(c.moto:members "etcd") do
		if lifecycle(c, instance.id) == state then return instance end
	end
end

local function create_group(w, c, hooks, size)
	-- moto is consistent at once, so the list need not settle for 15 seconds.
	w.policy.discover = [[(function(asg) return function(ask)
		local list, message, code = asg(ask)
		if list then list.lag = 0 end
		return list, message, code
	end end)(aws.asg())]]
	local names = c:machines(c:group("etcd", { desired = size or 3 }), { group = "etcd" })
	for name, transition in pairs(hooks) do
		c.moto:call("autoscaling", "PutLifecycleHook", { AutoScalingGroupName = "etcd", LifecycleHookName = name,
			LifecycleTransition = "autoscaling:EC2_INSTANCE_" .. transition })
	end
	return names
end

-- Returns the name of the first instance that the refresh launches.
local function start_refresh(w, c)
	c.moto:call("autoscaling", "StartInstanceRefresh", { AutoScalingGroupName = "etcd", ["Preferences.MinHealthyPercentage"] = 100 })
	for _, instance in ipairs(c.moto:members "etcd") do
		if not w.machines[instance.id] then return c:machines({ instance }, { group = "etcd" }) end
	end
	error "the refresh launched no instance"
end

-- Waits for the refresh to terminate an instance, and shows that in its metadata.
local function await_termination(c)
	local id = world.wait(function() return find(c, "Terminating:Wait") end, 40, "an old instance is terminating", 0.5).id
	c:fault { route = "metadata " .. id, path = "autoscaling/target-lifecycle-state$", status = 200, body = "Terminated" }
	return id
end

local function await_replacement(w, c, names, old, new)
	assert.equal(0, w.machines[old].run:exit())
	assert.same({ nil, "InService" }, { lifecycle(c, old), lifecycle(c, new) })
	names = table.concat(kept.others(names, old), " ") .. " " .. new
	w:converge(names)
	return names
end

cloud.describe("an instance refresh that launches first", function(it)
	it("passes the launch hook as a fourth voter, even if the old nodes lack keep.resize", function(w, c)
		local names = create_group(w, c, { voter = "LAUNCHING", leave = "TERMINATING" })
		w.policy.register = "{ aws.in_service { hook = 'voter' } }"
		for name in names:gmatch "%S+" do kept.keep(w, name) end
		w:converge(names)
		local record = resizing.observe(w, function()
			local new = start_refresh(w, c)
			assert.same({ "Pending:Wait" }, { lifecycle(c, new), find(c, "Terminating:Wait") })
			resizing.start(w, new)
			return await_replacement(w, c, names, await_termination(c), new)
		end)
		assert.same({ 3, 4 }, { record.fewest_voters, record.most_members })
	end)

	it("holds the termination hook until the successor votes, if there is no launch hook", function(w, c)
		local names = create_group(w, c, { leave = "TERMINATING" })
		resizing.start(w, names)
		w:converge(names)
		local record = resizing.observe(w, function()
			local new, old = start_refresh(w, c), await_termination(c)
			world.wait(function() return c:log { action = "RecordLifecycleActionHeartbeat", status = 200 }[3] end, 20,
				"the hook is held", 0.5)
			resizing.start(w, new)
			return await_replacement(w, c, names, old, new)
		end)
		assert.same({ 3, 4 }, { record.fewest_voters, record.most_members })
	end)
end)

cloud.describe("an instance that is launched after a total loss", function(it)
	it("extends its launch hook before and during the restore", function(w, c)
		local old, store = create_group(w, c, { voter = "LAUNCHING" }, 1), w.root .. "/backups"
		assert(fs.mkdir(store))
		w.policy.register = "{ aws.in_service { hook = 'voter' } }"
		w.policy.backup = ("{ to = directory { path = %q } }"):format(store)
		kept.keep(w, old)
		kept.settle(w, old, true)
		w:kill(old)
		for capacity = 0, 1 do
			c.moto:call("autoscaling", "SetDesiredCapacity", { AutoScalingGroupName = "etcd", DesiredCapacity = capacity })
		end
		local new = c:machines(c.moto:members "etcd", { group = "etcd" })
		local function await_heartbeats()
			local function count() return #c:log { action = "RecordLifecycleActionHeartbeat", status = 200 } end
			local before = count()
			world.wait(function() return count() > before + 1 end, 10, "the hook is extended", 0.5)
		end
		local supervisor = kept.keep(w, new)
		supervisor:says "previous-cluster"
		await_heartbeats()

		local restore = w:beside(new, "restore", { "latest", "--cluster", "--yes" })
		world.wait(function() return supervisor:log():find "supervisor suspended" end, 30, "the restore has begun", 0.01)
		restore:kill "STOP"
		await_heartbeats()
		restore:kill "CONT"
		assert.equal(0, restore:exit())
		w:converge(new)
	end)
end)
