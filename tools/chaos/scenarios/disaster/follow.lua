-- Runs a `restore` or `recover` that `diagnose` has printed. Or it runs an operator's own and, for as long as that is
-- refused, the first command that each refusal prints.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local commands = require "tools.chaos.scenarios.disaster.commands"
local instructions = require "tools.chaos.oracle.instructions"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local lists = require "tools.chaos.lists"
local orders = require "tools.chaos.scenarios.disaster.orders"

local follow = {}

local MAX_COMMANDS = 4
local TIMED_OUT, REFUSED = 3, 4 -- exit statuses

-- Returns whether the command took effect, its output, and the node that printed that if it may be another one.
local function execute(trial, node, command, adviser)
	local wanted, options = command.wanted, command.options
	if wanted == "cancel" then return orders.cancel(trial, node) end
	if wanted == "rejoin" then return commands.rejoin(trial, node) end
	if lists.contains(options, "--cluster") then
		local status, output = orders.issue(trial, node, wanted, { arguments = command.arguments })
		return status == 0 or status ~= REFUSED and trial:serving()[1] ~= nil, output
	end
	if wanted == "recover" then return commands.recover(trial, node, options) end
	local others = lists.filter(trial:listed(), function(other) return other ~= node end)
	return commands.restore(trial, wanted, { nodes = lists.concat({ node }, others), options = options,
		adviser = lists.contains(options, "--aside") and adviser })
end

---Returns the backup that the operator chooses if a message leaves that open: production's newest good one.
---@param trial DisasterTrial
---@return string
function follow.own_choice(trial)
	local good = trial.store:good()
	local own = lists.filter(good, function(backup) return not (trial.origins[backup.cluster] or {}).staging end)
	return (own[1] or good[1]).name
end

local function choose_backup(trial, refused, output)
	if refused.wanted ~= "latest" or lists.contains(refused.options, "--cluster") or not output:find "%x+%-%d+%-%d+T" then
		return nil
	end
	return advice.parse(("etcd-bootstrap restore %s --aside"):format(follow.own_choice(trial)))
end

---(waits) Returns whether one of the commands took effect, and otherwise the output of the first.
---@param trial DisasterTrial
---@param node DisasterNode
---@param line string  as for advice.parse
---@return boolean, string?
function follow.run(trial, node, line)
	local command, tried, first, adviser = assert(advice.parse(line), line), {}, nil, nil
	for _ = 1, MAX_COMMANDS do
		local key = node.name .. " " .. table.concat(command.arguments, " ")
		if tried[key] then break end
		local ok, output, refuser = execute(trial, node, command, adviser)
		if ok then return true end
		tried[key], first, node = true, first or output, refuser or node
		local printed = advice.first(output)
		local advised = printed or choose_backup(trial, command, output)
		if not advised then break end
		if advice.drops_point(command, advised) then
			error(invariants.violation("12 (advice drops the point)", "the refusal of `%s` advises `%s`",
				table.concat(command.arguments, " "), table.concat(advised.arguments, " ")), 0)
		end
		trial:count("advice followed", advice.names_point(advised) and "a point" or advised.wanted)
		local own_choice = advice.names_point(command) or lists.contains(command.options, "--aside")
		adviser = printed and not own_choice and node
		command, node = advised, trial.fleet.nodes[advised.node] or node
	end
	return false, first
end

-- Returns the nodes that say to move their data away before the recommended restore.
local function to_empty(trial, step)
	local nodes = {}
	for _, view in ipairs(step.views) do
		local moves = (instructions.preparation(view.output) or ""):find "move .* away"
		nodes[#nodes + 1] = moves and trial.fleet.nodes[view.node] or nil
	end
	return nodes
end

---(waits) Runs a command of `diagnose` as printed, and confirms it with --yes. Returns its output if it is refused.
---@param trial DisasterTrial
---@param step ChaosTask
---@param command DisasterCommand
---@return string?
function follow.printed(trial, step, command)
	local wanted, options, node = command.wanted, command.options, step.targets[1]
	-- A dry run says when etcd has to be stopped.
	local how = { keep_running = lists.contains(options, "--yes") }
	local ok, output
	local stopped = step.stops and (wanted == "rejoin" or wanted == "recover") and step.targets or {}
	trial:stop(stopped)
	if wanted == "cancel" then
		ok, output = orders.cancel(trial, node)
	elseif wanted == "rejoin" then
		for _, one in ipairs(step.targets) do
			ok, output = commands.rejoin(trial, one, how)
			if not ok then break end
		end
	elseif lists.contains(options, "--cluster") then
		local status
		status, output = orders.issue(trial, node, wanted, { arguments = command.arguments, printed = true })
		ok = status == 0 or status == TIMED_OUT
	elseif wanted == "recover" then
		ok, output = commands.recover(trial, node, options, how)
	else
		local nodes = step.place == "here" and trial:listed() or step.targets
		ok, output = commands.restore(trial, wanted,
			{ nodes = nodes, options = options, adviser = step.adviser, printed = true, emptied = to_empty(trial, step),
				chosen = command.chosen })
	end
	trial:start(stopped)
	return not ok and output or nil
end

return follow
