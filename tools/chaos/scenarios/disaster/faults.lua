-- The faults that take more than a signal or a file operation: alarms, a diverged member and unfinished joins.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fleet = require "tools.chaos.fleet"
local world = require "spec.integration.world"

local faults = {}

local TIMEOUT = 20 -- seconds; a fault that cannot be produced in this time is left half done
local DATABASE_HEAD = 2 << 20 -- bytes that hold every page in use; etcd allocates far more

local function status(node)
	return client.call(node, "maintenance/status", {})
end

local function gateway(node)
	return function(path, body) return client.call(node, path, body) end
end

local function is_leader(node)
	local reported = status(node)
	return reported ~= nil and reported.leader == reported.header.member_id
end

---(waits) Raises an alarm that names the node's member.
---@param trial DisasterTrial
---@param node DisasterNode
---@param alarm "CORRUPT"|"NOSPACE"
function faults.alarm(trial, node, alarm)
	local timeline, reported = trial.history.timelines[node.cluster], status(node)
	if not reported then return end
	trial:scan_store()
	local raised = trial:await(function()
		return fleet.raise_alarm(node, reported.header.member_id, alarm, gateway(node))
	end, TIMEOUT)
	timeline.alarmed = true
	timeline.corrupt = timeline.corrupt or raised and alarm == "CORRUPT"
end

---(waits) Clears every alarm, as `etcdctl alarm disarm` does.
---@param trial DisasterTrial
---@param node DisasterNode
function faults.disarm(trial, node)
	local timeline = trial.history.timelines[node.cluster]
	trial:scan_store()
	fleet.disarm(trial.fleet:select(function(other) return other.holds == node.holds end), gateway(node))
	local left = client.alarms(node)
	if timeline and left and not left[1] then timeline.corrupt = false end
end

local function read_database(node)
	local file <close> = assert(io.open(node.data .. "/member/snap/db", "rb"))
	return file:read(DATABASE_HEAD)
end

-- Free pages hold earlier values, so the highest one is current.
local function consistent_index(database)
	local highest = 0
	for bytes in database:gmatch "consistent_index(\0\0\0\0....)" do
		highest = math.max(highest, ((">I8"):unpack(bytes)))
	end
	return highest
end

---(waits) Makes a member lack some writes at the same Raft index as the others: its database is replaced with an
---earlier copy that claims the current index.
---@param trial DisasterTrial
---@param node DisasterNode
function faults.diverge(trial, node)
	local earlier = trial:await(function()
		local copy = read_database(node)
		return copy == read_database(node) and copy
	end, TIMEOUT)
	local target = trial.history.next + 6
	if not earlier or not trial:await(function() return trial.history.next > target end, TIMEOUT) then return end
	trial:stop { node }
	local current, kept, skipped = read_database(node), client.writes_in(earlier), {}
	for number in pairs(client.writes_in(current)) do
		if not kept[number] then skipped[number], trial.history.excused[number] = true, true end
	end
	local field = "consistent_index" .. (">I8"):pack(consistent_index(current))
	local file = assert(io.open(node.data .. "/member/snap/db", "r+b"))
	assert(file:write((earlier:gsub("consistent_index\0\0\0\0....", function() return field end))))
	assert(file:close())
	trial:start { node }
	node.diverged, trial.skipped = true, skipped
end

-- etcd fetches the member list from a follower, but without a leader it receives no log.
local function start_blank_etcd(trial, node, others)
	local w = trial.world
	trial:stop { is_leader(others[1]) and others[1] or others[2] }
	local process = w:process(node.name, { world.etcd, "--logger=zap", env = w:env(node.name) })
	trial:await(function() return process.done or client.cluster(node) end, TIMEOUT)
end

---(waits) Wipes a node and lets it begin to join, then cuts the power of all nodes before it has received anything.
---@param trial DisasterTrial
---@param node DisasterNode
---@param stage "claim"|"blank"  whether it only holds a claim, or its etcd has started
function faults.interrupt_join(trial, node, stage)
	local others = trial.fleet:select(function(other) return other.listed and other ~= node end)
	trial:stop { node }
	trial:wipe(node)
	local joined = trial:command(node, "run", "--no-exec", "--timeout", tostring(TIMEOUT)) == 0
	if joined and stage == "blank" then start_blank_etcd(trial, node, others) end
	trial:stop(others)
	trial:stop { node }
	node.blank = true
	trial:start { node }
end

return faults
