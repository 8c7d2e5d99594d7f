-- Chooses the next step at random among those whose preconditions hold.
--
-- Each seed has a theme, and enables only a few kinds of fault, so that it meets each of them several times (swarm
-- testing). The weights favour steps that act on what earlier ones left behind, such as a second cluster.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local orders = require "tools.chaos.scenarios.disaster.orders"
local sequence = require "tools.chaos.scenarios.disaster.sequence"
local steps = require "tools.chaos.scenarios.disaster.steps"

local generator = {}

local filter, pick = lists.filter, lists.pick

local FAULTS = { "rollback", "join", "diverge", "alarm", "auth", "clock", "store" }
local FAULTS_PER_SEED = 2
local FOLLOW_STEPS = 3 -- what `follow` counts for, since it runs several commands

-- The whole sequences of the theme "emergency", which leave the rest to the advice. X, Y and Z are the nodes.
local EMERGENCIES = {
	"stop X Y Z; restore-on X 1; start Y Z", "terminate X Y", "damage X Y", "order X 1 crash written; terminate X",
	"stop Y; terminate X", "join X claim; terminate X Y",
}

-- The theme "issuer" combines each instant after the successor has begun with each way to lose the issuing node X.
local INSTANTS = {
	"order X 1 %s written", "order X 1 %s learner slow", "order X 1 %s promoted slow", "order X 1 %s joining slow",
	"stop Z; order X 1 %s promoted", "order X 1 %s learner",
}
local LOSSES = { { "crash", "; terminate X" }, { "crash", "; wipe X" }, { "crash", "; replace X" }, { "crash", "" },
	{ "abort", "" } }

-- Returns up to `count` of the items, in their order.
local function sample(list, count)
	local chosen = table.move(list, 1, #list, 1, {})
	while #chosen > count do table.remove(chosen, math.random(#chosen)) end
	return chosen
end

-- Returns a random non-empty subset. If some nodes are `preferred`, it is usually taken from them.
local function subset(nodes, count, preferred)
	local favourites = preferred and filter(nodes, preferred) or {}
	return sample(favourites[1] and math.random(10) > 1 and favourites or nodes, count)
end

local function situation(trial, previous)
	local s = { backed_up = previous:find "^backup", previous = previous:match "^%l*" }
	local function any(test) return lists.any(trial.fleet.nodes, test) end
	for _, node in ipairs(trial:serving()) do
		s.current = node.listed and node.cluster or s.current
		s.stray = s.stray or not node.listed and not node.staging
	end
	function s.stale(node) return s.current and not node.staging and node.holds and node.holds ~= s.current end
	s.stale_stopped = any(function(node) return s.stale(node) and not fleet.running(node) end)
	s.stale_waiting = any(function(node) return s.stale(node) and next(node.superseded) end)
	s.degraded = s.current and any(function(node) return node.listed and not fleet.running(node) end)
	s.survivor = any(function(node) return node.listed and node.holds end)
	s.joiner = any(function(node) return node.blank end)
	-- A backup that is taken now may mislead a later restore.
	s.misleading = s.stray or s.current and trial.history.timelines[s.current].corrupt
		or any(function(node) return node.listed and (node.clock or node.diverged) end)
	return s
end

-- Returns the candidates: a name, a weight, and how to choose the nodes and the argument.
local function disk_choices(trial, s)
	local quorum, calm = s.current ~= nil, not s.misleading and not s.stale_stopped and not s.degraded
	local function serves(node) return node.serving and node.listed end
	local function matters(node) return serves(node) or not quorum and node.holds and not node.blank end
	local function misleads(node) return not node.listed or (node.clock ~= nil) == not s.backed_up end
	local restore = s.backed_up and s.misleading and 10 or not quorum and not s.survivor and 10 or not quorum and 2
		or s.previous == "restore" and 2 or s.backed_up and 3 or 0.5
	local outage = trial.store_state ~= "up"
	local earlier = trial.store.chunks[1] and { "1", "earlier", "earlier" } or { "1", "2", "3" }
	return {
		{ "stop", s.stale_waiting and 10 or quorum and calm and 4 or 0.5, count = pick { 1, 1, 1, 2, 2 }, prefer = serves },
		{ "start", s.stale_stopped and 8 or 1, count = pick { 1, 2, 3, 3, 3 }, prefer = s.stale },
		{ "return", s.stale_stopped and 6 or 0.5, count = pick { 1, 2, 3, 3 } },
		{ "wipe", s.degraded and s.backed_up and 15 or s.previous == "join" and 10 or 1, count = pick { 1, 2, 3, 3, 3 },
			prefer = matters },
		{ "replace", calm and 5 or 0.5, count = pick { 1, 2, 3, 3, 3, 3 } },
		{ "rollback", 4 },
		{ "join", 6, argument = pick { "claim", "blank" } },
		{ "diverge", 6 },
		{ "alarm", calm and 6 or 1, argument = pick { "CORRUPT", "CORRUPT", "NOSPACE" } },
		{ "auth", trial.auth and 0 or 4 },
		{ "clock", calm and 6 or 0.5, argument = pick { "+2d", "+400d", "-2d" } },
		{ "store", outage and 4 or 2, argument = outage and "up" or "down" },
		{ "backup", s.misleading and 10 or s.backed_up and 0.5 or s.degraded and 8 or 2, prefer = misleads },
		{ "restore", restore, argument = (s.misleading or math.random(2) == 1) and "latest" or pick(earlier) },
		{ "recover", (quorum or s.previous == "recover") and 0.1 or 8,
			prefer = s.joiner and math.random(2) == 1 and function(node) return node.blank end or nil },
		{ "follow", not quorum and s.survivor and 4 or 0, argument = "latest", prefer = matters },
		{ "rejoin", s.stale_waiting and 3 or 0.1, prefer = s.stale },
	}
end

local function network_situation(trial, s)
	local nodes = trial.fleet
	local function alone(node)
		return node.listed and #nodes:select(function(other) return other.listed and nodes:reaches(node, other) end) == 1
	end
	local cut_off = trial.size > 1 and nodes:select(alone)[1]
	function s.apart(node)
		return node.listed and fleet.running(node) and (alone(node) or not cut_off and not node.serving)
	end
	s.faulty = nodes:select(function(node) return node.paused or not nodes:has_store(node) end)[1]
	for cut in pairs(nodes.network.cuts) do s.faulty = s.faulty or not cut.permanent end
	s.minority = s.faulty and nodes:select(s.apart)[1]
	s.staging = nodes:select(function(node) return node.staging and not node.retired end)[1]
	s.down = nodes:select(function(node) return node.listed and not fleet.running(node) end)[1]
	for _, node in ipairs(trial:serving()) do s.forked = s.forked or s.current and node.cluster ~= s.current end
end

local function random_cut()
	return pick(pick {
		{ "drop store", "drop store", "reject store", "drop store dns", "drop hung" },
		{ "drop", "reject", "outbound", "outbound store", "inbound", "peer", "peer store", "client", "store", "hung", "dns" },
	})
end

local function partition_choices(trial, s)
	local function apart(node) return s.apart(node) and not fleet.is_paused(node) end
	local function can_restore(node) return not node.serving and trial.fleet:has_store(node) end
	local wrong_side = s.minority and not s.forked and not s.previous:find "^re"
	local blind = wrong_side and not trial.fleet:has_store(s.minority)
	return {
		{ "cut", s.minority and 0.5 or s.faulty and 5 or 14, count = pick { 1, 1, 1, 1, 2 }, argument = random_cut() },
		{ "split", s.faulty and 0.5 or 2, count = 2 },
		{ "pause", s.faulty and 0.7 or 3, count = pick { 1, 2, 2 }, argument = pick { "etcd", "supervisor", "all", "all" } },
		{ "store", 0.4, argument = pick { "down", "hung" } },
		{ "heal", not s.faulty and 0 or s.forked and 16 or wrong_side and 1 or 4 },
		{ "recover", wrong_side and 20 or 0.3, prefer = apart, argument = trial.setup.marker and blind and "marker" or nil },
		{ "restore-on", blind and 0 or wrong_side and 10 or 0.3, count = pick { 1, 2, 2 }, prefer = can_restore },
		{ "reboot", s.forked and 4 or 0.5, count = pick { 1, 2, 3 } },
		{ "stop", s.forked and 2 or 0.5, count = pick { 1, 2 } },
		{ "start", s.down and 5 or 0.5, count = 3 },
		{ "wipe", 0.3, count = pick { 1, 3 } },
		{ "replace", 0.3, count = pick { 1, 3 } },
		{ "backup", s.forked and 2 or 0.3 },
		{ "rejoin", s.forked and not s.faulty and 1.5 or 0.2 },
		{ "wait", s.faulty and trial.history.count > 1 and 2 or 0 },
	}
end

local function staging_choices(trial, s)
	local function staging(node) return node.staging end
	local function production(node) return node.listed end
	local how = pick { "restore", "restore", "restore", "drill", "auto", "clone", trial.setup.single and "clone" or "auto",
		trial.setup.single and "clone" or "drill" }
	local where = how == "auto" and pick { " firewall", " firewall", " firewall listed", "" }
		or pick { "", "", " listed", " listed", " listed", " firewall", " firewall listed" }
	local cut_off = s.staging and s.faulty and s.previous ~= "reboot"
	return {
		{ "staging", s.staging and 0 or 24, argument = how .. where },
		{ "cut", s.staging and not s.faulty and 6 or 0, prefer = staging,
			argument = pick { "drop", "drop store", "reject" } },
		{ "cut", s.faulty and 0 or 2, count = 3, prefer = production,
			argument = pick { "store", "hung", "dns", "store dns" } },
		{ "pause", s.faulty and 0 or 1, count = 3, prefer = production, argument = pick { "supervisor", "all" } },
		{ "heal", s.faulty and 3 or 0 },
		{ "wait", cut_off and 4 or 0 },
		{ "reboot", cut_off and 6 or s.staging and 1 or 0, prefer = staging },
		{ "reboot", s.staging and 2 or 0, count = pick { 1, 3, 3 }, prefer = production },
		{ "stop", s.down and 0 or 2, count = 3, prefer = production },
		{ "start", s.down and 5 or 0.2, count = 3 },
		{ "retire", 1.5 },
		{ "recover", s.staging and s.staging.clone and not s.staging.serving and 10 or 0, prefer = staging },
		{ "backup", s.staging and 1.5 or 0, prefer = math.random(2) == 1 and staging or production },
		{ "wipe", 0.7, count = 3 },
		{ "replace", 0.7, count = 3 },
		{ "restore", s.current and 0.5 or 3, argument = "latest" },
	}
end

local function order_argument(trial, s)
	local named = pick { "1", "1", "2", "file", trial.store.chunks[1] and "earlier" or "1" }
	local which = s.current and (math.random(20) > 1 and named or pick { "latest", "recover" })
		or pick { named, "latest", s.survivor and "recover" or "latest", s.survivor and "recover" or named }
	return which, ("%s %s %s"):format(which, pick(orders.FAULTS), pick(orders.STAGES))
end

local function order_choices(trial, s)
	local open, size = orders.open(trial), trial.size
	local function issuer(node) return node == open end
	local function bystander(node) return node.listed and node ~= open end
	local function fit(node) return s.current and node.serving or not s.current and node.holds end
	local plain, faulty = order_argument(trial, s)
	local due, calm = open and 0.1 or s.previous == "order" and 0.3 or s.current and 1 or 3, not open and s.current
	return {
		{ "order", 4 * due, argument = plain, prefer = fit },
		{ "order", 12 * due, argument = faulty, prefer = fit },
		{ "order", 3 * due, argument = plain, prefer = fit, count = 2 },
		{ "order", open and 2 or 0, argument = plain, prefer = bystander },
		{ "follow", (open or not s.current) and 4 or 0, argument = open and "cancel" or "latest", prefer = fit },
		{ "rerun", 8 },
		{ "cancel", open and 6 or 0.2, prefer = issuer },
		{ "cancel", open and 3 or 0, prefer = bystander },
		{ "wipe", open and 1.5 or 0, prefer = issuer },
		{ "replace", open and 1.5 or 0, prefer = issuer },
		{ "reboot", open and 2 or 0.3, count = pick { 1, size } },
		{ "start", s.down and (s.previous == "stop" and 0 or 8) or 0, count = size },
		{ "heal", s.faulty and s.previous ~= "cut" and 8 or 0 },
		{ "stop", calm and not s.down and 5 or 0.2, count = pick { 1, size // 2, size // 2 + 1 } },
		{ "cut", calm and not s.faulty and 2 or 0.5, count = pick { 1, size // 2 }, argument = random_cut() },
		{ "pause", calm and not s.faulty and 1 or 0, argument = pick { "etcd", "supervisor", "all" } },
		{ "wipe", calm and 3 or 0, count = pick { size // 2 + 1, size // 2 + 1, size } },
		{ "replace", calm and 2 or 0, count = pick { size // 2 + 1, size } },
		{ "return", s.stale_stopped and 1.5 or 0, count = size },
		{ "auth", calm and not trial.auth and 10 or 0 },
		{ "alarm", calm and 2 or 0, argument = pick { "CORRUPT", "NOSPACE" } },
		{ "backup", calm and 1.5 or 0 },
	}
end

-- One step in six of a seed about the network comes from the faults of disks.
local function choices(trial, s, theme)
	if theme == "disks" or theme ~= "orders" and math.random(6) == 1 and s.previous ~= "" then
		return disk_choices(trial, s)
	end
	network_situation(trial, s)
	if theme == "orders" then return order_choices(trial, s) end
	return (theme == "staging" and staging_choices or partition_choices)(trial, s)
end

-- Returns the text of the step, or nil if no node meets its precondition.
local function instantiate(trial, choice)
	local requires, words = steps[choice[1]].requires, {}
	if requires then
		local eligible = trial.fleet:select(function(node) return not node.retired and requires(node, trial) end)
		if not eligible[1] then return nil end
		words = fleet.names(subset(eligible, choice.count or 1, choice.prefer))
	end
	table.insert(words, 1, choice[1])
	table.insert(words, choice.argument)
	return table.concat(words, " ")
end

-- Returns the first steps of a seed about orders: an emergency that the weights seldom produce. A lone survivor is
-- sure to have newer writes than the store only if there is no archive.
local function opening(trial, seed)
	local names = lists.shuffled(fleet.names(trial:listed()), trial.size)
	local node, rest = names[1], table.concat(names, " ", 2)
	if not trial.setup.archive then return { "stop " .. rest, ("follow %s latest"):format(node) } end
	local openings = {
		{ ("stop %s %s"):format(node, rest), ("follow %s %s"):format(node, pick { "earlier", "earlier", "2" }) },
		{ ("alarm %s NOSPACE"):format(node), ("order %s 1 crash ordered"):format(node), "start " .. node },
		{ ("order %s 1 crash %s"):format(node, pick { "installed", "serving" }), pick { "wipe ", "replace " } .. node,
			("follow %s cancel"):format(names[2]) },
	}
	return openings[seed % #openings + 1]
end

local function scripted(trial, script)
	local names = lists.shuffled(fleet.names(trial:listed()), trial.size)
	return script:gsub("%u", { X = names[1], Y = names[2], Z = names[3] }):gmatch " ?([^;]+)"
end

local function lost_issuer(number)
	local fault, afterwards = table.unpack(LOSSES[number % #LOSSES + 1])
	return INSTANTS[number // #LOSSES % #INSTANTS + 1]:format(fault) .. afterwards
end

---Returns an iterator over `length` steps. Each depends on the seed and on the state that the trial is in by then.
---@param trial DisasterTrial
---@param seed integer
---@param length integer
---@return fun(): string?
function generator.steps(trial, seed, length)
	local disabled, count, previous = {}, 0, ""
	math.randomseed(seed)
	if sequence.theme(seed) == "emergency" then return scripted(trial, EMERGENCIES[seed // 5 % #EMERGENCIES + 1]) end
	if sequence.theme(seed) == "issuer" then return scripted(trial, lost_issuer(seed // 15)) end
	for _, name in ipairs(sample(FAULTS, #FAULTS - FAULTS_PER_SEED)) do disabled[name] = true end
	if sequence.theme(seed) == "orders" then disabled.auth = math.random(2) == 1 end
	disabled.replace = math.random(2) == 1
	local first = sequence.theme(seed) == "orders" and opening(trial, seed) or {}
	return function()
		count = count + (previous:find "^follow" and FOLLOW_STEPS or 1)
		if count > length then return nil end
		math.randomseed(seed, count) -- a difference in timing must not shift the choices of all later steps
		local enabled = filter(choices(trial, situation(trial, previous), sequence.theme(seed)), function(choice)
			return not disabled[choice[1]]
		end)
		repeat previous = first[count] or instantiate(trial, lists.weighted(enabled, 2)) until previous
		disabled.wait = disabled.wait or previous == "wait"
		return previous
	end
end

return generator
