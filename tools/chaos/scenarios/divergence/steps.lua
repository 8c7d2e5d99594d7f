-- The steps of the divergence scenario. Each takes the trial and the nodes that its text names, and waits.
-- SPDX-License-Identifier: MIT
local damage = require "spec.integration.damage"
local fleet = require "tools.chaos.fleet"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

---@type table<string, fun(trial: DivergenceTrial, ...: ChaosNode)>
local steps = {}

---@class DivergenceTrial: ChaosTrial
---@field setup DivergenceSetup

local ALL, TIMEOUT, SKIPPED = "a b c", 90, 30
local KEEP = "{ interval = 0.5, lease = 3, listen = '%s:2382', stop_timeout = 20, restart = { 0.2, 1 }, %s }"
local MAINTENANCE = { verify = "verify = '5s'", repair = "repair = true" }

-- After a restart, such a leader sends a new member its database, and not its log.
local EXEC = "{ %q, '--logger=zap', '--snapshot-count=5', %s }"

local function expect(trial, what, holds)
	return trial:await(holds, TIMEOUT) or trial:fail("stuck", "after %d s still not: %s", TIMEOUT, what)
end

local function command(trial, node, ...)
	local run = trial.fleet:spawn(node, ...)
	local status = run:exit(TIMEOUT)
	return run:stdout() .. run:log(), status
end

local function boot(trial, node)
	trial.fleet:start(node)
	if trial.setup.mode == "run" then command(trial, node, "finish") end
	expect(trial, node.name .. " is healthy", function() return trial.world:health(node.name) end)
end

local function join(trial, node)
	boot(trial, node)
	trial.world:converge(ALL, TIMEOUT)
end

local function await_writes(trial, count)
	local wanted = trial.writer.count + count
	expect(trial, "writes are acknowledged", function() return trial.writer.count >= wanted end)
end

local function lacks_writes(trial, node)
	local url = trial.world:client(node.name)
	return expect(trial, node.name .. " serves reads", function() return trial.writer:missing(url) end)[1] ~= nil
end

local function blames(text, node)
	return text:find("member " .. node.name .. " %(%x+%) differs from the majority")
end

local function refuses_repair(trial, node)
	local text, status = command(trial, node, "repair", "--yes")
	trial:log("%s", text)
	if status ~= 4 or trial.world:asides(node.name)[1] then
		trial:fail("intact member rebuilt", "%s has given up the last copy of some writes: %s", node.name, text)
	end
end

function steps.start(trial)
	local w, nodes = trial.world, trial.fleet:list(ALL)
	w.policy.exec, w.policy.finish = EXEC:format(world.etcd, ""), trial.setup.mode == "run" and "true" or nil
	w.policy.keep = function(node) return KEEP:format(node.address, MAINTENANCE[trial.setup.mode] or "") end
	for size = 1, trial.setup.origin == "grown" and #nodes or 0 do
		local names = { table.unpack(fleet.names(nodes), 1, size) }
		w:list(names)
		boot(trial, nodes[size])
		w:converge(table.concat(names, " "), TIMEOUT)
	end
	w:list(fleet.names(nodes))
	trial.fleet:start(nodes)
	w:settle(ALL)
	trial:start_writer(function() return trial.fleet:clients(nodes) end)
	await_writes(trial, SKIPPED)
	steps.agree(trial)
end

-- Every supervisor has seen the members agree. Earlier releases do not record that.
function steps.agree(trial)
	for _, node in ipairs(trial.setup.mode ~= "run" and trial.fleet.nodes or {}) do
		expect(trial, node.name .. " counts every member as a witness", function()
			local members = kept.ready(trial.world, node.name) and trial.world:members(node.name)
			local record = json.decode(world.read(node.data .. ".state/memory.json")).witnesses
			return members and trial.fleet:all(function(other)
				return not record or (record.members or {})[members.by[other.name].id] == "witness"
			end)
		end)
	end
end

-- A member drops writes. If `lost` fails before it is back, no majority ever sees that.
function steps.drop(trial, node, lost)
	trial.fleet:stop(node)
	damage.skip_entries(node.data, SKIPPED)
	node.diverged = true
	await_writes(trial, 2 * SKIPPED)
	if lost then trial.fleet:power_off(lost) end
	boot(trial, node)
end

-- A node loses its disk, and joins under `leader`. The supervisor of `absent` sees nothing of that.
function steps.replace(trial, node, leader, absent)
	trial.fleet:power_off(node)
	trial.fleet:wipe(node)
	trial.world:lead(leader.name, table.concat(kept.others(ALL, node.name), " "))
	if absent then trial.fleet:pause(absent, "supervisor") end
	node.diverged = leader.diverged
	join(trial, node)
	assert(lacks_writes(trial, node) == (leader.diverged or false), "the new member has not copied the leader")
	if absent then steps.reboot(trial, absent) end
end

function steps.reboot(trial, node)
	trial.fleet:power_off(node)
	join(trial, node)
end

-- A node loses its state directory.
function steps.forget(trial, node)
	trial.fleet:power_off(node)
	world.succeed("rm", "-r", node.data .. ".state")
	join(trial, node)
end

-- The intact member fails etcd's initial corruption check, which the operator then removes.
function steps.check(trial, node)
	local flag = world.etcd_version() < "3.6" and "'--experimental-initial-corrupt-check'"
		or "'--feature-gates=InitialCorruptCheck=true'"
	trial.fleet:stop(node)
	await_writes(trial, 2 * SKIPPED) -- the check ignores a peer that has not reached the local revision
	node.options = { policy = { exec = EXEC:format(world.etcd, flag) } }
	trial.fleet:start(node)
	node.service:says("found data inconsistency", TIMEOUT)
	if trial.setup.mode == "repair" then
		expect(trial, "keep.repair decides", function()
			return node.service:log():find "waiting to repair" or trial.world:asides(node.name)[1]
		end)
	end
	refuses_repair(trial, node)
	node.options = nil
	steps.reboot(trial, node)
end

-- Every node reports the difference, and none blames the intact member.
function steps.spare(trial, intact)
	for _, node in ipairs(trial.fleet.nodes) do
		expect(trial, node.name .. " reports the difference", function()
			local text = command(trial, node, "diagnose") .. command(trial, node, "status")
			if blames(text .. node.service:log(), intact) or trial.world:asides(intact.name)[1] then
				trial:fail("intact member blamed", "%s advises a repair of %s", node.name, intact.name)
			end
			return text:find "hold different data"
		end)
	end
	refuses_repair(trial, intact)
	if trial.setup.mode ~= "run" then return end
	trial.fleet:stop(intact)
	await_writes(trial, 2 * SKIPPED) -- the others' revision passes that of its database
	refuses_repair(trial, intact)
	join(trial, intact)
end

-- The operator does what `diagnose` says.
function steps.follow(trial, node)
	local text = command(trial, node, "diagnose")
	local source = text:match "revision is highest on (%l) .*move%-leader.*one at a time"
		or trial:fail("no way out", "%s", text)
	trial:log("%s", text)
	for _, name in ipairs(kept.others(ALL, source)) do
		local other = trial.fleet:node(name)
		trial.world:lead(source, ALL)
		trial.fleet:stop(other)
		assert(os.rename(other.data .. "/member", other.data .. "/member.old"))
		join(trial, other)
		other.diverged = nil
	end
end

-- Every node blames the wrong member, and it is repaired.
function steps.repair(trial, wrong)
	if trial.setup.mode ~= "repair" then
		for _, node in ipairs(trial.fleet.nodes) do
			expect(trial, node.name .. " blames " .. wrong.name, function()
				return blames(command(trial, node, "diagnose"), wrong)
			end)
		end
		if trial.setup.mode == "run" then trial.fleet:stop(wrong) end
		local text, status = command(trial, wrong, "repair", "--yes")
		if status ~= 0 then trial:fail("repair refused", "%s", text) end
	end
	expect(trial, wrong.name .. " is rebuilt", function() return trial.world:asides(wrong.name)[1] end)
	join(trial, wrong)
	wrong.diverged = nil
end

function steps.finish(trial)
	for _, node in ipairs(trial.fleet.nodes) do
		if lacks_writes(trial, node) then trial:fail("lost", "%s lacks acknowledged writes", node.name) end
	end
	steps.agree(trial)
end

return steps
