-- Chooses the next step at random among those whose preconditions hold.
--
-- Each seed enables only a few kinds of fault, so that it meets each of them several times (swarm testing). The weights
-- favour steps that act on what earlier ones left behind, such as a stale node or a second cluster.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.disaster.fleet"
local steps = require "tools.chaos.disaster.steps"

local generator = {}

local FAULTS = { "replace", "rollback", "join", "diverge", "alarm", "auth", "clock", "store" }
local FAULTS_PER_SEED = 2

local function pick(list)
	return list[math.random(#list)]
end

-- Returns up to `count` of the items, in their order.
local function sample(list, count)
	local chosen = table.move(list, 1, #list, 1, {})
	while #chosen > count do table.remove(chosen, math.random(#chosen)) end
	return chosen
end

local function filter(nodes, test)
	local kept = {}
	for _, node in ipairs(nodes) do kept[#kept + 1] = test(node) and node or nil end
	return kept
end

-- Returns a random non-empty subset. If some nodes are `preferred`, it is usually taken from them.
local function subset(nodes, count, preferred)
	local favourites = preferred and filter(nodes, preferred) or {}
	return sample(favourites[1] and math.random(5) > 1 and favourites or nodes, count)
end

local function situation(trial)
	local nodes, s = trial.fleet, {}
	for _, node in ipairs(trial:serving()) do
		s.current = node.listed and node.cluster or s.current
		s.stray = s.stray or not node.listed
	end
	s.stale = function(node) return s.current and node.holds and node.holds ~= s.current end
	s.stale_stopped = nodes:select(function(node) return s.stale(node) and not fleet.running(node) end)[1]
	s.stale_waiting = nodes:select(function(node) return s.stale(node) and fleet.running(node) and not node.serving end)[1]
	s.degraded = nodes:select(function(node) return node.listed and not fleet.running(node) end)[1]
	s.unusual = s.stray or s.degraded or s.current and trial.history.timelines[s.current].corrupt
		or nodes:select(function(node) return node.clock or node.diverged end)[1]
	return s
end

-- Returns the candidates: a name, a weight, and how to choose the nodes and the argument.
local function choices(trial, s, previous)
	local quorum, backed_up = s.current ~= nil, previous:find "^backup"
	local function serves(node) return node.serving and node.listed end
	local function has_data(node) return node.holds and fleet.running(node) end
	local loss = not quorum and 1.5 or backed_up and 4 or 1
	return {
		{ "stop", s.stale_waiting and 10 or quorum and 4 or 0.5, count = pick { 1, 1, 2, 2, 3 }, prefer = serves },
		{ "start", s.stale_stopped and 8 or 1, count = pick { 1, 2, 2, 3, 3 }, prefer = s.stale },
		{ "return", s.stale_stopped and 5 or 0.5, count = pick { 1, 2, 2, 3 } },
		{ "wipe", loss, count = pick { 1, 2, 2, 2, 3 }, prefer = quorum and serves or has_data },
		{ "replace", s.stale_stopped and 1 or 4, count = pick { 1, 2, 3, 3, 3 } },
		{ "rollback", 3 },
		{ "join", 5, argument = pick { "claim", "blank" } },
		{ "diverge", 5 },
		{ "alarm", s.unusual and 1 or 4, argument = pick { "CORRUPT", "CORRUPT", "NOSPACE" } },
		{ "auth", trial.auth and 0 or 4 },
		{ "clock", s.unusual and 1 or 5, argument = pick { "+2d", "+400d", "-2d" } },
		{ "store", trial.store.down and 4 or 2, argument = trial.store.down and "up" or "down" },
		{ "backup", s.unusual and (backed_up and 5 or 10) or backed_up and 0.5 or 3,
			prefer = function(node) return not node.listed or node.clock and not backed_up end },
		{ "restore", (backed_up or not quorum) and 3 or 0.7,
			argument = pick { "latest", "latest", "latest", "1", "2", "3" } },
		{ "recover", (quorum or previous:find "^recover") and 0.2 or 8 },
		{ "rejoin", s.stale_waiting and 3 or 0.1, prefer = s.stale },
	}
end

-- Returns the text of the step, or nil if no node meets its precondition.
local function instantiate(trial, choice)
	local requires, words = steps[choice[1]].requires, {}
	if requires then
		local eligible = trial.fleet:select(function(node) return requires(node, trial) end)
		if not eligible[1] then return nil end
		words = fleet.names(subset(eligible, choice.count or 1, choice.prefer))
	end
	table.insert(words, 1, choice[1])
	table.insert(words, choice.argument)
	return table.concat(words, " ")
end

local function draw(list)
	local total = 0
	for _, choice in ipairs(list) do total = total + choice[2] end
	local point = math.random() * total
	for _, choice in ipairs(list) do
		point = point - choice[2]
		if point < 0 then return choice end
	end
	return list[#list]
end

---Returns an iterator over `length` steps. Each depends on the seed and on the state that the trial is in by then.
---@param trial DisasterTrial
---@param seed integer
---@param length integer
---@return fun(): string?
function generator.steps(trial, seed, length)
	local disabled, count, previous = {}, 0, ""
	math.randomseed(seed)
	for _, name in ipairs(sample(FAULTS, #FAULTS - FAULTS_PER_SEED)) do disabled[name] = true end
	return function()
		count = count + 1
		if count > length then return nil end
		math.randomseed(seed, count) -- a difference in timing must not shift the choices of all later steps
		local enabled = filter(choices(trial, situation(trial), previous), function(choice)
			return not disabled[choice[1]]
		end)
		repeat previous = instantiate(trial, draw(enabled)) until previous
		return previous
	end
end

return generator
