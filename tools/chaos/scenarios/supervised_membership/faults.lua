-- Adds the acts and conditions that need a supervisor to those of membership/faults.lua.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local membership = require "tools.chaos.scenarios.membership.faults"
local tables = require "util.tables"
local task = require "core.task"
local world = require "spec.integration.world"

local faults = {}

local acts, conditions = membership.acts, membership.conditions

local GARBAGE = { key = crypto.base64 "garbage", value = crypto.base64(("x"):rep(250000)) }
local NOTICE = [[function()
	local at = fs.read(%q)
	return at and { at = tonumber(at), why = "it is replaced", done = function() return fs.write(%q, "yes") end }
end]]

-- Returns what the supervisors store in etcd: the coordinator ("keeper"), or the change that it is about to make.
local function stored(trial, key)
	local response = trial.call("kv/range", { key = crypto.base64("/etcd-bootstrap/" .. key) })
	local pair = response and response.kvs and response.kvs[1]
	return pair and json.decode(crypto.unbase64(pair.value))
end

function conditions.intended(trial)
	return function() return stored(trial, "change") end
end

function acts.orphan(_, node)
	return fleet.crash(node, "supervisor")
end

-- Pauses the node that has announced a change before it completes that, or else the coordinator.
function acts.freeze(trial, node, act)
	local announced = stored(trial, "change")
	local name = announced and announced.by or (stored(trial, "keeper") or {}).name
	local coordinator = lists.filter(trial.slots, function(other) return other.name == name end)[1]
	local done = acts.pause(trial, coordinator or node, { lasts = act.lasts, alone = not act.whole }) and coordinator
	if done and announced and stored(trial, "change") then trial:count("faults", "freeze during a change") end
	return done
end

---Returns the Lua source of a node's policy key `notice`, which reads the time of the termination from a file.
---@param node MembershipNode
---@return string
function faults.notice(node)
	return NOTICE:format(node.dir .. "/notice", node.dir .. "/farewell")
end

-- A supervisor that has seen the notice may be about to leave until it has seen the withdrawal.
local function withdraw_notice(trial, node)
	local run = node.service
	os.remove(node.dir .. "/notice")
	while run and not run.done and run:log():find "this node will try to leave the etcd cluster"
		and not run:log():find "termination notice was withdrawn" do
		task.sleep(0.05)
	end
	os.remove(node.dir .. "/farewell")
	trial.destroyed, node.ending = trial:lost_with(node), nil
end

-- Waits until the node has left, its time is up, or the notice is withdrawn. It is also withdrawn if too many disks
-- have been lost meanwhile, or this one has been promised a vote.
function acts.notice(trial, node, act)
	if not node.service or not trial:may_destroy(node) then return false end
	local function has_left() return fs.stat(node.dir .. "/farewell") end
	node.ending = true
	world.write(node.dir .. "/notice", tostring(os.time() + math.ceil(act.lasts)))
	trial:await(function() return has_left() or node.gone end, act.withdrawn or act.lasts, 0.05)
	trial:log("%s got a termination notice, and %s", node.name, has_left() and "has left" or "has not left yet")
	if node.gone then return false end
	if act.withdrawn or not trial:may_destroy(node) then
		withdraw_notice(trial, node)
		return true
	end
	trial.destroyed = trial:lost_with(node) -- a node that has left has no WAL to show that it was a voter
	return trial:replace(node, act)
end

-- Leaves most of the database unused.
function acts.fragment(trial)
	local response
	for _ = 1, 10 do
		response = trial.call("kv/put", GARBAGE)
		if not response then return false end
	end
	return trial.call("kv/compaction", { revision = response.header.revision }) ~= nil
end

-- Stops etcd until its supervisor replaces it, but at most for `act.lasts` seconds, since that needs quorum.
function acts.hang(trial, node, act)
	local pid = fleet.etcd(node)
	if not pid then return false end
	local paused = trial.fleet:pause(node, "etcd")
	trial:await(function() return fleet.etcd(node) ~= pid end, act.lasts, 0.1)
	trial.fleet:resume(node, paused)
	return true
end

-- A supervisor that is starting may have read the old value already, and not handle SIGHUP yet.
local function reload_once_started(trial, node, service)
	trial:await(function() return service.done or service:log():find ": info: " end, math.huge, 0.1)
	if node.service == service then trial.fleet:reload(node) end
end

local function change_setting(trial, value)
	world.write(trial.setting, value)
	for _, node in ipairs(lists.filter(trial.slots, fleet.running)) do
		trial:background(reload_once_started, trial, node, node.service)
	end
end

-- Changes a setting of etcd on every node. With `act.bad`, it first has a value that etcd rejects.
function acts.roll(trial, _, act)
	if act.bad then
		change_setting(trial, "many")
		task.sleep(act.lasts)
	end
	trial.rolls = (trial.rolls or 0) + 1
	change_setting(trial, tostring(128 + trial.rolls))
	return true
end

local function was_repaired(node)
	local memory = json.decode(world.read(node.data .. ".state/memory.json") or "{}")
	return type(memory) == "table" and memory.repair ~= nil
end

-- A second repair of one node, and two members that are down with damaged data, are left to an operator.
local function needs_operator(trial, node)
	local last = trial.corrupted
	return was_repaired(node) or last and not last.gone and not was_repaired(last) and trial.destroyed[last.name]
end

-- A member that joined late got the early keys in a snapshot, so its WAL lacks them. Damage to the very last entries
-- would look like a torn write.
local function key_to_damage(trial, how)
	local keys = tables.sorted(trial.writer.acked)
	return keys[how == "wal" and math.max(1, #keys - 50) or 1]
end

-- A power cut that damages a member's data, for keep.repair to mend.
function acts.corrupt(trial, node, act)
	if node.unmounted or not node.service or not membership.voter(trial, node) then return false end
	return trial:while_off(node, act.off, function()
		local done = not needs_operator(trial, node) and trial:may_destroy(node)
			and pcall(fleet.corrupt, node, act.how, key_to_damage(trial, act.how)) -- the disk may lack the key
		trial.corrupted = done and node or trial.corrupted
		return done
	end)
end

---Returns whether a node has removed its own member in a resize.
---@param trial MembershipTrial
---@param node MembershipNode
---@return boolean
function faults.has_retired(trial, node)
	return lists.any(trial.world.runs, function(run)
		return run.name == node.name and run:log():find "removed outgoing local member"
	end)
end

-- A leaving node counts as a lost disk, because it is terminated whether or not its member has retired.
local function mark_leaving(trial, node)
	local eligible = not (trial.growing or node.ending or node.gone) and trial.world:has_log(node.name)
	if not eligible or not trial:may_destroy(node) then return false end
	node.ending, node.leaving = true, true
	return true
end

local function await_retirement(trial, node, seconds, operation)
	trial:publish()
	trial:await(function() return faults.has_retired(trial, node) or node.gone end, seconds, 0.3)
	local retired = faults.has_retired(trial, node)
	if retired then trial.reached[operation] = (trial.reached[operation] or 0) + 1 end
	trial:log("%s is leaving, and %s", node.name, retired and "has retired" or "has not retired in time")
	trial.destroyed = trial:lost_with(node)
end

-- An alarm that could not be cleared for lack of quorum would hold up every resize, so that is retried.
function conditions.resizable(trial, act)
	local whole, retry = conditions.whole(trial, act), task.now() + 10
	return function()
		if task.now() > retry then
			trial:disarm()
			retry = task.now() + 10
		end
		return not trial.growing and trial.world:has_log(trial.slots[act.slot].name) and whole()
	end
end

function conditions.resizing(trial)
	return function() return trial.resize_began end
end

-- Replaces a node launch-first.
function acts.succeed(trial, node, act)
	trial.resize_began = true
	if not mark_leaving(trial, node) then return false end
	node.has_successor = true -- it keeps its slot while `add` waits
	trial:add(node.slot, { off = act.off })
	trial.outgoing = node
	await_retirement(trial, node, act.lasts, "replacement")
	node.gone, trial.outgoing = true, nil
	trial.fleet:power_off(node)
	table.insert(trial.dead, node)
	trial:publish()
	return true
end

-- The desired size drops by one, at first with no node leaving. In the end a new node restores the size.
function acts.shrink(trial, node, act)
	trial.resize_began = true
	if trial.growing or trial.writer.count == 0 then return false end
	trial.desired = trial.listed - 1
	trial:publish()
	task.sleep(act.early)
	local leaving = mark_leaving(trial, node)
	if leaving then await_retirement(trial, node, act.lasts, "shrink") end
	trial.desired = nil
	trial:publish()
	return leaving and trial:replace(node, act)
end

return faults
