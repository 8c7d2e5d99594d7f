-- Finds the scenarios. Each is a folder in tools/chaos/scenarios whose scenario.lua returns a ChaosScenario.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local scenarios = {}

local DIRECTORY = "tools/chaos/scenarios"

---@class ChaosSetup  what a seed decides before any node exists; a scenario adds its own fields
---@field command "run"|"supervise"|nil  the nodes' service; by default `supervise`
---@field version string?  of etcd, unless ETCD is set; by default that of the program `etcd`

---@alias ChaosStep fun(text: string, data: any)  (waits) plays one step through `play`, and checks the invariants

---play.lua calls `start`, `generate` and `finish`. Any of them fails the seed by raising a Violation or an error.
---@class ChaosScenario
---@field setup fun(seed: integer): ChaosSetup
---@field describe (fun(setup: ChaosSetup): string)?  by default its command
---@field parse (fun(text: string): ChaosSetup)?  inverts `describe`; only if a step can be replayed from its text
---@field methods table?  further methods of the trial
---@field start fun(trial: ChaosTrial)  creates the nodes, and brings them to the state before the first step
---@field generate fun(trial: ChaosTrial, step: ChaosStep)  calls `step` for each step of the seed
---@field play fun(trial: ChaosTrial, text: string, data: any): "skipped"?  returns once the nodes have settled
---@field finish fun(trial: ChaosTrial)?  ends the faults, and checks what must hold in the end
---@field steps integer?  the default of STEPS
---@field shrink integer?  the default of SHRINK
---@field losses table<string, true>?  the kinds of violation that BREAK looks for
---@field tmpfs boolean?  the nodes' files are in memory if there is enough, so that fsync does not depend on other load
---@field needs_namespaces string?  why it must not run without them

---@return string[] names  sorted
function scenarios.names()
	local names = {}
	for _, name in ipairs(assert(fs.list(DIRECTORY))) do
		if fs.stat(("%s/%s/scenario.lua"):format(DIRECTORY, name)) then table.insert(names, name) end
	end
	table.sort(names)
	return names
end

---@param name string
---@return ChaosScenario
function scenarios.load(name)
	return (require(("tools.chaos.scenarios.%s.scenario"):format(name)))
end

---Splits a sequence, "SETUP; STEP; STEP", into the description of its setup and its steps.
---@param sequence string
---@return string setup, string[] steps
function scenarios.split(sequence)
	local steps = {}
	for step in sequence:gmatch "[^;%s][^;]*" do table.insert(steps, (step:gsub("%s+$", ""))) end
	return table.remove(steps, 1) or "", steps
end

---@param setup string
---@param steps string[]
---@return string sequence
function scenarios.join(setup, steps)
	return table.concat({ setup, table.unpack(steps) }, "; ")
end

return scenarios
