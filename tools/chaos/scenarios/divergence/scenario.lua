-- One member of three drops writes, before or after another is replaced.
--
-- Invariant: a copy is no second witness. If the new member has copied the wrong one, no node blames the intact member,
-- nothing rebuilds it, and the advice restores every acknowledged write. If the new member had agreed with the others
-- before, the wrong member is outvoted and can be repaired.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"
local steps = require "tools.chaos.scenarios.divergence.steps"

local MODES = { "supervise", "repair", "run", "verify" }

---@class DivergenceSetup: ChaosSetup
---@field mode "run"|"supervise"|"verify"|"repair"  the last two are supervisors with that key of `keep`
---@field origin "bootstrapped"|"grown"  the latter from one member

---@type ChaosScenario
local scenario = { start = steps.start, finish = steps.finish, tmpfs = true }

---@return DivergenceSetup
function scenario.parse(text)
	local mode, origin, version = text:match "^(%l+) (%l+) (%S+)$"
	assert(lists.contains(MODES, mode), "a sequence begins like this: supervise grown 3.5")
	return { mode = mode, origin = origin, version = version, command = mode == "run" and "run" or "supervise" }
end

---@param setup DivergenceSetup
function scenario.describe(setup)
	return ("%s %s %s"):format(setup.mode, setup.origin, setup.version)
end

function scenario.setup(seed)
	return scenario.parse(("%s %s %s"):format(MODES[seed % #MODES + 1], lists.pick { "bootstrapped", "grown" },
		lists.pick { "3.4", "3.5", "3.6", "3.7" }))
end

-- Under keep.repair, a wrong member that is outvoted first would be rebuilt before anyone could copy it.
local function copied(mode, intact, wrong, replaced)
	local noticed = mode ~= "repair" and math.random(2) == 1
	local event = lists.pick(mode == "run" and { "reboot", "forget" } or { "reboot", "forget", "check" })
	local absent = mode ~= "run" and math.random(2) == 1
	return {
		"drop " .. wrong .. (noticed and "" or " " .. replaced),
		("replace %s %s"):format(replaced, wrong) .. (absent and " " .. intact or ""),
		"spare " .. intact, event .. " " .. intact, "spare " .. intact, "follow " .. intact,
	}
end

local function witnessed(_, intact, wrong, replaced)
	return { ("replace %s %s"):format(replaced, intact), "agree", lists.pick { "reboot ", "forget " } .. wrong,
		"drop " .. wrong, "repair " .. wrong }
end

-- Any 12 consecutive seeds play both courses in every mode.
function scenario.generate(trial, step)
	math.randomseed(trial.seed, 1)
	local names = { "a", "b", "c" }
	local function draw() return table.remove(names, math.random(#names)) end
	local course = trial.seed % 3 == 0 and witnessed or copied
	local setup = trial.setup --[[@as DivergenceSetup]]
	for _, text in ipairs(course(setup.mode, draw(), draw(), draw())) do step(text) end
end

function scenario.play(trial, text)
	local name, nodes = text:match "^(%l+)(.*)$"
	assert(steps[name], "no such step")(trial, table.unpack(trial.fleet:list(nodes)))
end

return scenario
