-- Measures the longest write pause during each maintenance operation: etcd-bootstrap lua tools/bench/pauses.lua [PATTERN]
-- Three clients write to the members in turn, every 50 ms, with a timeout of 1 s. ETCD selects the binary.
-- SPDX-License-Identifier: MIT
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local resizing = require "spec.integration.resizing"
local world = require "spec.integration.world"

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

-- Label, goal in ms, and a function of a world that returns the pause in seconds.
local SCENARIOS = {
	{ "defragmenting 105 MB to 20 MB", "< 1000", defragment },
	{ "NOSPACE, compacted at once", "", nospace },
	{ "resizing 5 to 3 to 1 to 3", "< 1000", resize("a b c d e", resizing.shrink_and_grow) },
	{ "resizing to replace all nodes", "< 1000", resize("a b c", resizing.replace_all) },
	{ "renewing a 60 s certificate 3 times", "< 1000", renew },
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
