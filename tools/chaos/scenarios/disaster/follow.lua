-- Runs an operator's command and, for as long as it is refused, the first command that each refusal prints.
-- SPDX-License-Identifier: MIT
local advice = require "tools.chaos.scenarios.disaster.advice"
local commands = require "tools.chaos.scenarios.disaster.commands"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local lists = require "tools.chaos.lists"
local orders = require "tools.chaos.scenarios.disaster.orders"

local follow = {}

local MAX_COMMANDS = 4
local REFUSED = 4 -- exit status

-- Returns whether the command took effect, its output, and the node that printed that if it may be another one.
local function execute(trial, node, command, adviser)
	local wanted, options = command.wanted, command.options
	if wanted == "cancel" then return orders.cancel(trial, node) end
	if wanted == "rejoin" then return commands.rejoin(trial, node) end
	if lists.contains(options, "--cluster") then
		local status, output = orders.issue(trial, node, wanted, { arguments = command.arguments })
		return status == 0 or status ~= REFUSED and trial:serving()[1] ~= nil, output
	end
	if wanted == "recover" then return commands.recover(trial, node, table.unpack(options)) end
	local others = lists.filter(trial:listed(), function(other) return other ~= node end)
	return commands.restore(trial, wanted, { nodes = lists.concat({ node }, others), options = options,
		adviser = lists.contains(options, "--aside") and adviser })
end

-- If a refusal of `latest` leaves the choice to the operator, that is production's newest good backup.
local function choose_backup(trial, refused, output)
	if refused.wanted ~= "latest" or lists.contains(refused.options, "--cluster") or not output:find "%x+%-%d+%-%d+T" then
		return nil
	end
	local good = trial.store:good()
	local own = lists.filter(good, function(backup) return not (trial.origins[backup.cluster] or {}).staging end)
	return advice.parse(("etcd-bootstrap restore %s --aside"):format((own[1] or good[1]).name))
end

---(waits) Returns whether one of the commands took effect, and otherwise the output of the first.
---@param trial DisasterTrial
---@param node DisasterNode
---@param line string  as for advice.parse
---@param adviser DisasterNode|false|nil  the node that has printed it
---@return boolean, string?
function follow.run(trial, node, line, adviser)
	local command, tried, first = assert(advice.parse(line), line), {}, nil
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

return follow
