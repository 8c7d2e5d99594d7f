-- Five members lose power, and only one of the two survivors has the last acknowledged write. The operator begins on
-- the other one, and does what the messages say.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local datadir = require "etcd.storage.datadir"
local operator = require "tools.chaos.operator"
local world = require "spec.integration.world"

local uneven_logs = {}

local REFUSED = 4 -- exit status

local function boot(fleet, names)
	fleet:start(names)
	for _, node in ipairs(fleet:list(names)) do
		world.wait(function() return datadir.read(datadir.at(node.data, node.wal)).locked end, 30, "etcd has restarted")
	end
end

---(waits) Leaves a and b running without quorum. The power fails before either records that the last write is
---committed, so they usually report the same revision.
---@param trial QuorumLossTrial
---@return integer  the number of acknowledged writes
function uneven_logs.lose_quorum(trial)
	local w, fleet, count = trial.world, trial.fleet, math.random(5, 30)
	local behind = math.random(2) == 1 and "a" or "b"
	w:lead("c", "a b c d e")
	for i = 1, count - 1 do w:must_put("c", "key" .. i, "v") end
	fleet:pause("a b c d e", "supervisor")
	-- This entry raises no revision, and makes the members record that the writes before it are committed.
	assert(cluster.change(w:client(behind), "/v3/lease/grant", { TTL = "3600" }))
	fleet:power_off(behind .. " e")
	assert(w:put("c", "key" .. count, "v"))
	fleet:power_off "a b c d"
	w:list { "a", "b", { "c", state = "dead" }, { "d", state = "dead" }, { "e", state = "dead" }, desired = 2 }
	boot(fleet, "a b")
	return count
end

local function command(fleet, name, ...)
	local run = fleet:spawn(fleet:node(name), ...)
	return run:exit(120), run:stdout() .. run:log()
end

local function newest_wal(fleet)
	local views = {}
	for i, name in ipairs { "a", "b" } do
		views[i] = { node = name, output = select(2, command(fleet, name, "diagnose")) }
	end
	return operator.furthest(views)
end

---(waits) Stops one or both survivors, and recovers where `diagnose` says.
---@param fleet ChaosFleet
---@param behind string  the survivor that lacks the write
---@return boolean  whether that one was recovered
function uneven_logs.diagnose(fleet, _, behind)
	fleet:power_off(math.random(2) == 1 and behind or "a b")
	local name = select(2, command(fleet, behind, "diagnose")):match "the command below on (%l)%." or newest_wal(fleet)
	fleet:power_off(name)
	local status, output = command(fleet, name, "recover", "--yes")
	assert(status == 0, output)
	return name == behind
end

---(waits) Runs `recover --cluster` on the wrong survivor, and at once the command of its refusal.
---@param fleet ChaosFleet
---@param behind string  the survivor that lacks the write
---@return boolean  whether that one was recovered
function uneven_logs.order(fleet, _, behind)
	local status, output = command(fleet, behind, "recover", "--cluster", "--yes")
	local name = status == REFUSED and output:match "node (%l) is further ahead"
	if name then status, output = command(fleet, name, "recover", "--cluster", "--yes") end
	assert(status == 0, output)
	return not name
end

return uneven_logs
