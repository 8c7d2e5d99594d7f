-- The faults during a recovery, one per seed. Each takes the fleet, the best survivor and the other one, and runs
-- `recover` until that succeeds.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local uneven_logs = require "tools.chaos.scenarios.quorum_loss.uneven_logs"
local world = require "spec.integration.world"

local generator = {}

local VERSIONS = { "3.6", "3.5", "3.7", "3.4" }

local function place(fleet, name)
	local node = fleet:node(name)
	return datadir.at(node.data, node.wal)
end

local function start_recover(fleet, name, options)
	if fleet.command == "run" then fleet:power_off(name) end
	return fleet.world:beside(name, "recover", options or { "--yes" })
end

local function expect(run, status, text)
	assert(run:exit() == status and run:log():find(text or "", 1, true), run:log())
end

local function recover(fleet, name)
	expect(start_recover(fleet, name), 0)
end

local function killed_at(text)
	return function(fleet, name)
		local run = start_recover(fleet, name)
		fleet:power_off_at(name, text, function() return run:log():find(text, 1, true) end)
		recover(fleet, name)
	end
end

-- Kills the command as it is about to rename this path.
local function killed_renaming(select_path)
	return function(fleet, name)
		local calls = "?rename,?renameat,renameat2"
		fleet:power_off(name)
		local run = start_recover(fleet, name, { "--yes", wrap = { "strace", "-o", "/dev/null", "-P",
			select_path(place(fleet, name)), "-e", "trace=" .. calls, "-e", "inject=" .. calls .. ":signal=KILL" } })
		expect(run, 137)
		assert(datadir.read(place(fleet, name)).state == "unknown", "a half-moved data directory looks usable")
		if fleet.command == "supervise" then
			fleet:start(name)
			world.wait(function() return datadir.read(place(fleet, name)).locked end, 30, "the old data starts again")
		end
		recover(fleet, name)
	end
end

local function killed_replaying(fleet, name)
	local staged = place(fleet, name).path .. "/member.staged"
	start_recover(fleet, name)
	fleet:power_off_at(name, "a copy exists", function() return (fs.list(staged) or {})[1] end)
	recover(fleet, name)
end

local function full_disk(fleet, name)
	local used = tonumber(world.succeed("du", "-sk", place(fleet, name).path):match "%d+")
	fleet:limit_disk(name, used + math.random(1000, 60000) .. "k")
	expect(start_recover(fleet, name), 1, "no space left")
	fleet:limit_disk(name, nil)
	recover(fleet, name)
end

local function marker_outage(fleet, name)
	fleet:set_store("a b", "down")
	expect(start_recover(fleet, name), 4, "[marker]")
	fleet:set_store("a b", "up")
	recover(fleet, name)
end

-- Returns true if the other survivor won.
local function two_operators(fleet, name, other)
	fleet.world.policy.marker = nil
	fleet:power_off "a b"
	local first, second = start_recover(fleet, name), start_recover(fleet, other)
	local won, other_won = first:exit() == 0, second:exit() == 0
	assert(not (won and other_won), "both recoveries succeeded")
	if other_won then return true end
	if not won then recover(fleet, name) end
end

local function second_recovery(fleet, name, other)
	fleet:power_off "a b"
	recover(fleet, name)
	expect(start_recover(fleet, other), 4, "[marker]")
end

local function ensure_started(fleet, name)
	fleet:start(name)
	fleet.world:must_work(name)
end

local function majority_returns(fleet, name)
	recover(fleet, name)
	ensure_started(fleet, name)
	fleet:start "c d"
	for old in ("c d"):gmatch "%S" do fleet.world:machine(old).run:says "--rejoin --yes" end
	fleet:power_off "c d"
end

local FAULTS = {
	{ "killed before the copy", killed_at "copying the database" },
	{ "killed during the replay", killed_replaying },
	{ "killed after updating the marker", killed_renaming(function(at) return at.wal end) },
	{ "killed between two renames", killed_renaming(function(at) return at.path .. "/member" end) },
	{ "killed after the last rename", killed_at "the old data is kept" },
	{ "a full disk", full_disk },
	{ "the old majority returns", majority_returns },
	{ "the marker's store is down", marker_outage },
	{ "two operators at once", two_operators },
	{ "a second recovery before the first has started", second_recovery },
	{ "diagnose on the shorter WAL", uneven_logs.diagnose, uneven = true },
	{ "--cluster on the shorter WAL", uneven_logs.order, uneven = true, command = "supervise" },
}

---@param seed integer
---@return ChaosSetup
function generator.setup(seed)
	local fault, command = lists.by_seed(FAULTS, seed)
	local version = fault.uneven and VERSIONS[(seed - 1) // #FAULTS % #VERSIONS + 1]
	return { command = fault.command or command, version = version, fault = fault, own_disks = fault[2] == full_disk }
end

---(waits) Adds the emptied node c and the other survivor to the recovered cluster, as the runbook says.
---@param fleet ChaosFleet
---@param name string  the survivor that was recovered
---@param other string
function generator.rejoin(fleet, name, other)
	ensure_started(fleet, name)
	fleet:wipe(fleet:node "c")
	ensure_started(fleet, "c")
	if not fleet.world:asides(other)[1] then expect(start_recover(fleet, other, { "--rejoin", "--yes" }), 0) end
	ensure_started(fleet, other)
end

generator.place = place

return generator
