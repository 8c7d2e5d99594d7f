-- Reads the advice of `diagnose` as an operator does: which steps it asks for, on which nodes, and on what condition.
-- The prose is what is under test, so this goes by its words. Pure.
-- SPDX-License-Identifier: MIT
local evidence = require "tools.chaos.oracle.evidence"
local lists = require "tools.chaos.lists"

local instructions = {}

---@class Instruction
---@field kind string  a command's name, or one of those in VERBS
---@field line string?  the command as printed
---@field clause string
---@field paragraph string
---@field condition string?  the clause in lower case, if it has a condition
---@field hedged boolean?  the advice allows for a service that is running already
---@field stops boolean?  the advice says to stop the service first
---@field place string  "here", "named", or one of those in PLACES
---@field nodes NodeTruth[]  if the place is "here" or "named"
---@field first boolean  it belongs to the first line with a step, or to the recommendation that ends the output

local PREPARATION = "\nFirst, ([^\n]*)"

-- A row is a name, and then the patterns that show it.
local VERBS = {
	{ "override", "start [^,]*once with `%-%-override superseded" },
	{ "launch", "start a new node", "start new nodes", "launch " },
	{ "start cluster", "start cluster %x+", "start the recovered cluster" },
	{ "start", "start etcd", "start the service", "start its service", "start their s", "start the stopped",
		"start the voters", "start the other members", "start them", "start any member", "start the supervisor" },
	{ "restart", "restart the service", "restart etcd" },
	{ "discard", "move %S+/member[^,]- away", "move `member/?` out" },
	{ "rerun", "run that again", "run that command again", "repeat it", "repeat the `" },
	{ "complete", "repeat the same `restore`" },
	{ "unmark", "remove the [%l ]*marker", "delete the marker" },
	{ "read log", "read its log and etcd's" },
	{ "disarm", "etcdctl alarm disarm" },
}

local CONDITIONS = { "condition", "if ", "unless ", "otherwise", "once [^w]", "then, ", "instead", "under `",
	"in that case" }
local HEDGES = { "hedge", "if [^,.]*running", "if [^,.]*stopped", "if [^,.]*start[ei]", "unless [^,.]*run",
	"where[^,.]* is stopped", "where[^,.]* not run" }

-- "earlier" refers to the nodes that were named last.
local PLACES = {
	{ "here", "on this node", "on this one", "on one%f[%W]", "here%f[%W]" },
	{ "own cluster", "on each of its nodes" },
	{ "earlier", "there%f[%W]", "on its nodes?", "on their nodes", "on th[ao]%l+ nodes?", "on it%f[%W]", "on them",
		"on each that", "on each of th", "start them", "start their" },
	{ "stopped", "the stopped", "start [%l ]*the voters", "start the other members", "start any member" },
	{ "others", "the other nodes", "every other node", "each other node" },
	{ "all", "every node", "all nodes", "on each" },
	{ "healthy", "a healthy voter" },
	{ "furthest", "the highest wal", "a survivor", "another member" },
	{ "diverged", "whose hash differs" },
}

local function position(text, row)
	for i = 2, #row do
		local at = text:find("%f[%w]" .. row[i])
		if at then return at end
	end
end

local function named_after_on(truth, text)
	for from in text:gmatch "%f[%w]on ()" do
		local phrase = text:sub(from):gsub("^each of ", ""):gsub("^nodes? ", ""):gsub(" %b()", "")
		local words = {}
		for word in phrase:gmatch "[%w.]*%w" do
			if word ~= "and" and not truth.nodes[word] then break end
			words[word] = true
		end
		local nodes = lists.filter(evidence.named(truth, phrase), function(node) return words[node.name] end)
		if nodes[1] then return nodes end
	end
end

-- Returns the nodes that a later "there" would refer to.
local function referents(truth, text)
	local nodes = named_after_on(truth, text) or evidence.named(truth, text)
	return nodes[1] and nodes or nil
end

local function locate(truth, text)
	if text:find "the node with the newest wal" then return "furthest", {} end
	local named = named_after_on(truth, text)
	if named then return "named", named end
	for _, row in ipairs(PLACES) do
		if position(text, row) then return row[1], {} end
	end
end

-- Returns the steps of a clause in their order, each with its position.
local function find_steps(clause)
	local found, lower = {}, clause:lower()
	for at, line, name in clause:gmatch "()`(etcd%-bootstrap (%l+)[^`]*)`" do
		table.insert(found, { at = at, kind = name, line = line })
	end
	for _, row in ipairs(VERBS) do
		local at = position(lower, row)
		local described = at and lower:sub(1, at - 1):find "%f[%w]to $" or at and lower:sub(1, at - 1):find "not $"
		if at and not described and not lists.any(found, function(step) return step.at == at end) then
			table.insert(found, { at = at, kind = row[1] })
		end
	end
	table.sort(found, function(a, b) return a.at < b.at end)
	-- A start that follows another step only completes it.
	return lists.filter(found, function(step) return step == found[1] or not step.kind:find "start$" end)
end

-- The place follows the step, or else precedes it.
local function place_step(truth, me, step, following, earlier)
	local lower = step.clause:lower()
	local before, after = lower:sub(1, step.at - 1):match "[^:]*$", lower:sub(step.at, following and following.at - 1)
	local place, nodes = locate(truth, (after:gsub("[,(] ?or%f[%W].*", ""):gsub(": .*", "")))
	if (place or "earlier") == "earlier" and locate(truth, before) then place, nodes = locate(truth, before) end
	if place == "earlier" then
		nodes = referents(truth, lower:sub(1, step.at - 1)) or earlier
		place = nodes[1] and "named" or "unnamed"
	end
	step.place = place or "here"
	step.nodes = step.place == "here" and { me } or nodes
end

local function read_line(truth, me, line, first, preparation)
	local steps, earlier, read = {}, {}, preparation or ""
	local hedged = position(line:lower(), HEDGES)
	for sentence in (line .. ". "):gmatch "(.-)%. " do
		for clause in sentence:gmatch "[^;]+" do
			local found = find_steps(clause)
			read = read .. clause:lower()
			for i, step in ipairs(found) do
				step.clause, step.first, step.hedged = clause:match "^%s*(.*)", first, hedged ~= nil
				step.paragraph = line
				step.condition = position(clause:lower(), CONDITIONS) and clause:lower() or nil
				step.stops = position(read, { "stop", "stop etcd", "stop the service", "stop its" }) ~= nil
				step.at = step.at - (#clause - #step.clause)
				place_step(truth, me, step, found[i + 1], earlier)
				table.insert(steps, step)
			end
			earlier = referents(truth, clause) or earlier
		end
	end
	return steps
end

-- Puts every command into backquotes, at the place where the text refers to it.
local function inline_commands(text)
	return (text:gsub("([^\n]*)\n    (etcd%-bootstrap [^\n]*)", function(line, command)
		local before, after = line:match "^(.*)the command below(.*)$"
		return ("%s`%s`%s"):format(before or line .. " ", command, after or "")
	end):gsub("([Rr]un) (etcd%-bootstrap %l+)", "%1 `%2`")
		:gsub("use (`etcd%-bootstrap [^`]*`)([^\n]-)the first command", "use%2%1")
		:gsub("(`(etcd%-bootstrap evict)`( on [%l ]+)%.[^.`]*)add `([^`]*)`", "%1run `%2 %4`%3"))
end

-- Returns one line for each problem, without numbers. A step with a capital letter continues the last one.
local function join_steps(text)
	local commands = {}
	for number, step in ("\n" .. text):gmatch "\n  (%d+)%. ([^\n]*)" do
		commands[number] = step:match "`etcd%-bootstrap [^`]*`"
	end
	return (("\n" .. text):gsub("the command of step (%d+)", commands):gsub("(%S)\n  %d+%. (%u%l)", "%1. %2")
		:gsub("(\n *)%d+%. ", "%1"):sub(2))
end

---Returns what the output of `diagnose` says to do before its recommended command.
---@param output string
---@return string?
function instructions.preparation(output)
	return output:match(PREPARATION)
end

---Returns the steps that the output of `diagnose` on a node asks for, in their order.
---@param truth Truth
---@param me NodeTruth
---@param output string  whatever precedes "what to do:" is ignored
---@return Instruction[]
function instructions.read(truth, me, output)
	local steps, advice = {}, join_steps(output:match "what to do:\n(.*)" or ""):gsub(PREPARATION, "")
	for line in inline_commands(advice):gmatch "[^\n]+" do
		local recommends = not line:find "^ "
		steps = lists.concat(steps,
			read_line(truth, me, line, recommends or not steps[1], recommends and instructions.preparation(output)))
	end
	return steps
end

return instructions
