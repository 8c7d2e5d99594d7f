-- Measures the longest write pause during each maintenance operation: etcd-bootstrap lua tools/bench/pauses.lua [PATTERN]
-- Three clients write to the members in turn, every 50 ms, with a timeout of 1 s. ETCD selects the binary.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

maintained.WRITE_INTERVAL = 0.05

local pattern = ...

local function defragment(w)
	maintained.start(w, "defrag = true", 1 << 31)
	local value = ("x"):rep(250000)
	for i = 1, 80 do w:must_put("a", "data" .. i, value) end
	maintained.fill(w, 340)
	local pause = maintained.while_writing(w, function()
		maintained.compact(w)
		for _, name in ipairs(maintained.NAMES) do maintained.await(w, name, "defrag") end
	end)
	kept.stop_all(w, "a b c")
	return pause
end

local function nospace(w)
	maintained.start(w, "defrag = true")
	local pause = maintained.while_writing(w, function()
		maintained.fill(w)
		maintained.compact(w)
		kept.says(w, maintained.NAMES, "cleared alarm NOSPACE")
	end)
	kept.stop_all(w, "a b c")
	return pause
end

local function resize(names, change)
	return function(w)
		resizing.bootstrap(w, names)
		return resizing.observe(w, function() return change(w) end).pause
	end
end

local function renew(w)
	local pause = maintained.renew_three_times(w, 60)
	kept.stop_all(w, "a b c")
	return pause
end

local function roll_out(w)
	maintained.start(w, "rollout = true", 90000000)
	local pause = maintained.while_writing(w, function()
		for _, name in ipairs(maintained.NAMES) do
			local path = w.machines[name].dir .. "/policy.lua"
			world.write(path, (world.read(path):gsub("90000000", "80000000")))
			w.machines[name].run:kill "HUP"
		end
		for _, name in ipairs(maintained.NAMES) do maintained.await(w, name, "rollout") end
	end)
	kept.stop_all(w, "a b c")
	return pause
end

-- Damages the stopped member c, and writes to the others until it is repaired. With `leads`, c becomes the leader first.
local function repair(harm, leads)
	return function(w)
		maintained.start(w, "repair = true")
		for i = 1, 40 do w:must_put("c", "victim" .. i, ("x"):rep(200)) end
		w:must_put("c", "last", "unique-value")
		w:stop "c"
		w:must_put("a", "later", "v")
		harm(w:machine "c".data)
		local pause_file = w:machine "c".data .. ".state/pause"
		world.write(pause_file, "")
		kept.keep(w, "c", { keep = ("{ interval = 0.5, listen = '%s:2382', repair = true, verify = '1h' }"):format(w:address "c") })
		world.wait(function()
			local leader = w:leader "a b c"
			if not leads or leader == "c" then return true end
			cluster.call(w:client(leader), "/v3/maintenance/transfer-leadership", { targetID = w:members("a").by.c.id })
		end, 30, "c leads")
		local pause = maintained.while_writing(w, function()
			os.remove(pause_file)
			kept.says(w, { "c" }, "the local member was rebuilt")
		end, { w:client "a", w:client "b" })
		kept.stop_all(w, "a b c")
		return pause
	end
end

-- Label, goal in ms, and a function of a world that returns the pause in seconds.
local SCENARIOS = {
	{ "defragmenting 105 MB to 20 MB", "< 1000", defragment },
	{ "rolling out a changed quota", "< 1000", roll_out },
	{ "NOSPACE, compacted at once", "", nospace },
	{ "resizing 5 to 3 to 1 to 3", "< 1000", resize("a b c d e", resizing.shrink_and_grow) },
	{ "resizing to replace all nodes", "< 1000", resize("a b c", resizing.replace_all) },
	{ "renewing a 60 s certificate 3 times", "< 1000", renew },
	{ "repairing a zeroed page", "< 1000", repair(function(dir) damage.zero_page(dir, "victim20") end) },
	{ "repairing a truncated WAL", "< 1000", repair(function(dir) damage.truncate_wal(dir .. "/member/wal", "victim20") end) },
	{ "repairing a diverged leader", "< 1000", repair(function(dir) damage.change_value(dir, "unique-value") end, true) },
}

for _, scenario in ipairs(SCENARIOS) do
	local label, goal, measure = table.unpack(scenario)
	if label:find(pattern or "") then
		local w = world.new()
		local ok, result = pcall(measure, w)
		if not ok then io.stderr:write(w:tails(), "\n") end
		w:close()
		if not ok then error(result, 0) end
		print(("%s\t%.0f\t%s"):format(label, 1000 * result, goal))
	end
end
