-- Reads what the nodes report: /status of their supervisors, `status --json` and `diagnose --json`.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local task = require "util.task"
local world = require "spec.integration.world"

local views = {}

local TIMEOUT = 20 -- seconds

---@class ChaosView
---@field node string
---@field source "/status"|"status"|"diagnose"
---@field problems Problem[]
---@field recover string?  the `recover` command that it recommends
---@field failure string?  what a command printed in place of a report

local function parse(node, source, text)
	local object = json.decode(text or "")
	if type(object) ~= "table" or not object.problems then return nil end
	for _, problem in ipairs(object.problems) do
		if problem.advice == json.null then problem.advice = nil end
	end
	return { node = node.name, source = source, problems = object.problems,
		recover = type(object.recover) == "string" and object.recover or nil }
end

---(waits) Returns the view of a node's supervisor, if it serves one.
---@param node ChaosNode
---@return ChaosView?
function views.page(node)
	return parse(node, "/status", fleet.page(node, "/status"))
end

-- Unlike Fleet:spawn, this neither rewrites the policy file nor adds to the logs that scenarios examine.
local function run_command(all, node, command)
	local line = node.command_line and node.command_line(command, "--json")
		or lists.concat((node.options or {}).wrap or {}, { world.binary, command, node.dir .. "/policy.lua", "--json" })
	local argv = lists.concat(all.network:wrap(node.address), line)
	argv.env, argv.timeout = line.env or (node.options or {}).env or node.env, TIMEOUT
	local result, message = proc.run(argv)
	return parse(node, command, result and result.stdout)
		or { node = node.name, source = command, problems = {}, failure = result and result.stderr or message }
end

---(waits) Returns one view of each node whose service can respond, and both commands' views of the nodes in `thorough`.
---@param all ChaosFleet
---@param thorough ChaosNode[]
---@return ChaosView[]
function views.read(all, thorough)
	local list, readers = {}, {}
	for _, node in ipairs(all.nodes) do
		local commands = lists.contains(thorough, node) and { "status", "diagnose" } or {}
		if fleet.running(node) and not fleet.is_paused(node, all.command == "supervise" and "supervisor" or nil) then
			table.insert(readers, function()
				return views.page(node) or not commands[1] and run_command(all, node, "status")
			end)
		end
		for _, command in ipairs(commands) do table.insert(readers, function() return run_command(all, node, command) end) end
	end
	for _, result in ipairs(assert(task.map(readers, function(read) return { read() } end))) do
		list[#list + 1] = result[1] or nil
	end
	return list
end

return views
