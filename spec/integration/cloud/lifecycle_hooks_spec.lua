-- Lifecycle hooks in a simulated Auto Scaling group. The chaos scenario `autoscaling` covers the shipped templates; these
-- tests cover other groups, roles and policies.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local hooked_group = require "spec.integration.hooked_group"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

local it, instance, await_launches = hooked_group.it, hooked_group.instance, hooked_group.await_launches
local await_state, await_in_service = hooked_group.await_state, hooked_group.await_in_service
local await_heartbeats = hooked_group.await_heartbeats

local VOTER, LEAVE, ROLE = hooked_group.VOTER, hooked_group.LEAVE, hooked_group.ROLE
local IN_SERVICE = "{ aws.in_service { hook = 'voter' } }"

local function start_refresh(w, group, names)
	await_in_service(group, names)
	group:call("autoscaling", "StartInstanceRefresh",
		{ ["Preferences.MinHealthyPercentage"] = 100, ["Preferences.MaxHealthyPercentage"] = 100 })
	return await_launches(w, group, 1)
end

-- Returns the first instance that the refresh terminates, and cancels the rest of the refresh.
local function await_termination(group)
	local id = world.wait(function()
		for _, event in ipairs(group:state(0).events) do
			if event.kind == "terminating" then return event.id end
		end
	end, 40, "an old instance is terminating")
	group:call("autoscaling", "CancelInstanceRefresh", {})
	return id
end

local function await_replacement(w, group, names, old, new)
	assert.equal(0, w.machines[old].run:exit())
	await_state(group, old, "Terminated")
	await_state(group, new, "InService")
	names = table.concat(kept.others(names, old), " ") .. " " .. new
	w:converge(names)
	return names
end

describe("an instance refresh that launches first", function()
	it("passes the launch hook as a fourth voter, even if the old nodes lack keep.resize", { size = 3, hooks = { VOTER, LEAVE } },
		function(w, group, names)
			w.policy.register = IN_SERVICE
			for name in names:gmatch "%S+" do kept.keep(w, name) end
			w:converge(names)
			local record = resizing.observe(w, function()
				local new = start_refresh(w, group, names)
				await_state(group, new, "Pending:Wait")
				resizing.start(w, new)
				return await_replacement(w, group, names, await_termination(group), new)
			end)
			assert.same({ 3, 4 }, { record.fewest_voters, record.most_members })
		end)

	it("holds the termination hook until the successor votes, if there is no launch hook", { size = 3, hooks = { LEAVE } },
		function(w, group, names)
			resizing.start(w, names)
			w:converge(names)
			local record = resizing.observe(w, function()
				local new, old = start_refresh(w, group, names), await_termination(group)
				await_heartbeats(group, old)
				resizing.start(w, new)
				return await_replacement(w, group, names, old, new)
			end)
			assert.same({ 3, 4 }, { record.fewest_voters, record.most_members })
		end)
end)

describe("an instance that is launched after a total loss", function()
	it("extends its launch hook before and during the restore", { size = 1, hooks = { VOTER } }, function(w, group, old)
		local store = w.root .. "/backups"
		assert(fs.mkdir(store))
		w.policy.register, w.policy.backup = IN_SERVICE, ("{ to = directory { path = %q } }"):format(store)
		kept.keep(w, old)
		kept.settle(w, old, true)
		w:kill(old)
		group:replace(old)
		local new = await_launches(w, group, 1)
		local supervisor = kept.keep(w, new)
		supervisor:says "previous-cluster"
		await_heartbeats(group, new)

		local restore = w:beside(new, "restore", { "latest", "--cluster", "--yes" })
		world.wait(function() return supervisor:log():find "supervisor suspended" end, 30, "the restore has begun", 0.01)
		restore:kill "STOP"
		await_heartbeats(group, new)
		restore:kill "CONT"
		assert.equal(0, restore:exit())
		w:converge(new)
	end)
end)

describe("a cluster that is too small to release its launch hooks", function()
	it("extends the hook of every voter", { size = 2, hooks = { VOTER } }, function(w, group, names)
		w.policy.register = IN_SERVICE
		for name in names:gmatch "%S+" do kept.keep(w, name) end
		for name in names:gmatch "%S+" do await_heartbeats(group, name) end
	end)

	it("reports a wrong name before the hook times out", { size = 1, hooks = { VOTER } }, function(w, group, name)
		w.policy.register = "{ aws.in_service { hook = 'votre' } }"
		await_state(group, name, "Pending:Wait")
		kept.keep(w, name):says 'has no launch lifecycle hook named "votre", only voter'
		assert.equal("Pending:Wait", instance(group, name).lifecycle)
	end)
end)

describe("`finish` and a launch hook", function()
	local function finish(w, names, hook, ...)
		w.policy.finish, w.policy.register = "true", ("{ aws.in_service { hook = %q } }"):format(hook)
		w:boot_all(names)
		w:converge(names) -- `finish` warns of voters that have yet to learn of the leader
		local run = w:beside(names:match "%S+", "finish", { ... })
		assert.equal(0, run:exit(), run:log())
		return run:log()
	end

	it("waits for a hook that opens after etcd is healthy", { size = 3, hooks = { VOTER }, pending = 100 },
		function(w, group, names)
			assert.not_matches("warn:", finish(w, names, "voter"))
			await_in_service(group, names)
		end)

	it("names the group's hook if the policy's is wrong, and keeps its exit status", { size = 3, hooks = { VOTER, LEAVE } },
		function(w, group, names)
			local log = finish(w, names, "leave", "--gate")
			assert.matches('has no launch lifecycle hook named "leave", only voter', log, 1, true)
			assert.not_matches("is registered", log)
			for name in names:gmatch "%S+" do assert.equal("Pending:Wait", instance(group, name).lifecycle) end
		end)

	it("has no complaint about a group without one", { size = 1, hooks = { LEAVE }, pending = 3000 }, function(w, _, name)
		assert.not_matches("warn:[^\n]*regist", finish(w, name, "voter"))
	end)

	it("completes it with a role that cannot list hooks", { size = 3, hooks = { VOTER }, role = { table.unpack(ROLE, 1, 5) } },
		function(w, group, names)
			assert.not_matches("warn:[^\n]*regist", finish(w, names, "voter"))
			await_in_service(group, names)
		end)
end)

describe("the simulator", function()
	local python = require "spec.integration.isolated".cache .. "/moto/bin/python3"
	local test = fs.stat(python) and require "busted".it or function(title) pending(title .. ": botocore is not installed") end

	test("follows its rules, and botocore parses its responses", function()
		world.succeed(python, "-B", "spec/integration/autoscaling/check.py")
	end)
end)
