-- The acts of a schedule, and the conditions that an act can wait for. An act takes the trial, a node and its entry in
-- the schedule, and returns whether it took place. A condition returns a function that tells whether it holds.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local fleet = require "tools.chaos.fleet"
local grace = require "tools.chaos.scenarios.membership.grace"
local json = require "core.json"
local operator = require "tools.chaos.scenarios.membership.operator"
local task = require "core.task"
local world = require "spec.integration.world"

local acts = { adopt = operator.adopt, reboot = operator.reboot, evict = operator.evict, scale_in = operator.scale_in,
	unlisted_reboot = grace.unlisted_reboot, slow_clock = grace.slow_clock }
local conditions = {}

---(waits) Returns the member of a node, if that is a voter.
---@param trial MembershipTrial
---@param node MembershipNode
---@return table?
local function voter(trial, node)
	for _, url in ipairs(trial.fleet:clients(trial.slots)) do
		local members = cluster.members(url, trial.world.tls)
		local member = members and members.by[node.name]
		if member then return not member.learner and member or nil end
	end
end

local function set_peer_urls(trial, member, urls)
	return trial.call("cluster/member/update", { ID = member.id, peerURLs = json.list(urls) }) ~= nil
end

function acts.nothing() return true end

function acts.boot(trial, node, act)
	trial:power_off(node, act.off)
	return true
end

-- A supervisor has no `finish`, so it is the target of that variant, and its etcd that of the other.
function acts.kill(trial, node, act)
	if act.what == "finish" then return fleet.crash(node, trial.supervised and "service" or "finish") end
	return fleet.crash(node, trial.supervised and "children" or "service")
end

function acts.wipe(trial, node, act)
	return trial:while_off(node, act.off, function()
		if not trial:may_destroy(node) then return false end
		trial.fleet:wipe(node)
		return true
	end)
end

-- With `act.alone`, a supervised etcd keeps running.
function acts.pause(trial, node, act)
	if not fleet.running(node) then return false end
	local paused = trial.fleet:pause(node, act.alone and "supervisor" or "service")
	trial:later(act.lasts, function() trial.fleet:resume(node, paused) end)
	return true
end

function acts.partition(trial, node, act)
	if not trial.fleet.network.private then
		trial:count("faults left out", "partitions without network namespaces")
		return false
	end
	local nodes = {}
	for i, slot in ipairs(act.slots) do nodes[i] = trial.slots[slot] end
	local cut = trial.fleet:partition(nodes)
	node.cut = cut
	if act.lasts ~= "rest" then trial:later(act.lasts, function() trial.fleet:mend(cut) end) end
	return true
end

function acts.mend(trial, node)
	trial.fleet:mend(node.cut)
	return true
end

function acts.replace(trial, node, act)
	if trial:may_destroy(node) then return trial:replace(node, act) end
	trial:power_off(node, act.off)
	return false
end

-- A successor is added, but its etcd never starts. It is replaced in turn, after `act.lasts` seconds at the latest.
function acts.failed_launch(trial, node, act)
	if trial.writer.count == 0 then return false end -- no cluster can add it yet
	if not acts.replace(trial, node, { off = act.off, listed = true, no_etcd = true }) then return false end
	local successor = trial.slots[node.slot]
	local added = trial:await(function() return successor.configured end, act.lasts)
	return trial:replace(successor, act) and added
end

local function withhold_list(trial, node, fault, seconds)
	if node.stale or node.partial then return false end
	node[fault] = true
	trial:later(seconds, function()
		node[fault] = nil
		trial:publish()
	end)
	return true
end

function acts.stale(trial, node, act)
	return withhold_list(trial, node, "stale", act.lasts)
end

function acts.partial(trial, node, act)
	if not withhold_list(trial, node, "partial", act.lasts) then return false end
	local list, all = json.list {}, trial:instances()
	for i = 1, math.min(act.keep, #all) do list[i] = all[(i + node.slot) % #all + 1] end
	local text = trial:encode(list, { complete = false })
	world.write(node.list, act.cut and text:sub(1, #text // 2) or text)
	return true
end

function acts.unmount(trial, node, act)
	if not node.volume or node.unmounted or not trial.world:has_log(node.name) then return false end
	trial:power_off(node, math.huge)
	fleet.unmount(node, { bare = act.bare })
	node.off_until = task.now() + act.off
	trial:later(act.off + act.lasts, function()
		world.wait(function() return node.off_until < math.huge end, 20, node.name .. " is not being wiped")
		trial:remount(node)
	end)
	return true
end

-- One alarm at a time. When one of two kinds is disarmed, a running etcd (seen with 3.4) accepts all writes again, and
-- an etcd that starts then does not. Their data would differ, through no fault of etcd-bootstrap.
function acts.alarm(trial, node, act)
	local member = voter(trial, node)
	local active = member and trial.call("maintenance/alarm", { action = "GET" })
	if not active or active.alarms and active.alarms[1] then return false end
	local repaired = trial.supervised and act.alarm == "CORRUPT" -- keep.repair moves that member's data aside
	if repaired and not trial:may_destroy(node) then return false end
	trial.alarmed = true
	local response = fleet.raise_alarm(node, member.id, act.alarm, trial.call)
	trial:later(act.lasts, function() trial:disarm() end)
	return response ~= nil
end

-- One member at a time: no etcd joins a cluster in which two members advertise the same URL. An update that seemed to
-- fail may still take effect, so it is undone in any case.
function acts.odd(trial, node, act)
	local member = not trial.odd and voter(trial, node)
	if not member then return false end
	trial.odd = true
	local done = set_peer_urls(trial, member, { member.peer, "http://127.0.0.1:0" })
	if act.lasts ~= "rest" then
		trial:later(act.lasts, function() trial.odd = not set_peer_urls(trial, member, { member.peer }) end)
	end
	return done
end

function acts.name(trial, node)
	local member = node.host and voter(trial, node)
	return member and set_peer_urls(trial, member, { ("%s://%s:2380"):format(trial.world.scheme, node.host) })
end

function acts.grow(trial)
	trial.listed = #trial.slots
	trial:publish()
	return true
end

-- Two further nodes boot at the same instant, with the default interval.
function acts.scale_out(trial)
	local added = {}
	for i = 1, 2 do added[i] = trial:add(#trial.slots + 1, { off = math.huge }) end
	for _, node in ipairs(added) do node.options.policy.interval, node.off_until = false, 0 end
	return acts.grow(trial)
end

function conditions.begun(trial, act)
	return function() return trial.world:has_log(trial.slots[act.of or act.slot].name) end
end

-- The node has a claim, and its etcd has never run.
function conditions.added(trial, act)
	return function()
		local name = trial.slots[act.slot].name
		return trial.world:claimed(name) and not trial.world:has_log(name)
	end
end

function conditions.written(trial)
	local before = trial.writer.count
	return function() return trial.writer.count > before + 3 end
end

function conditions.whole(trial, act)
	return function() return trial:is_minority(trial:lost_with(trial.slots[act.slot])) end
end

return { acts = acts, conditions = conditions, voter = voter }
