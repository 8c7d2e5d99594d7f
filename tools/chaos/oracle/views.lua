-- Reads what the nodes report: /status of their supervisors, `status --json` and `diagnose`.
-- SPDX-License-Identifier: MIT
local fleet = require "tools.chaos.fleet"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local task = require "util.task"
local world = require "spec.integration.world"

local views = {}

local TIMEOUT = 20 -- seconds
-- Linux may share out the CPU by session, and a command that is starved would see healthy members time out.
local OWN_SESSION = { "setsid", "--wait", "setpriv", "--pdeathsig=KILL" }

---@class ChaosView
---@field node string
---@field source "/status"|"status"|"diagnose"
---@field problems Problem[]
---@field recover string?  the `recover` command that it recommends
---@field output string?  the text of `diagnose`, or as much of it as its JSON has
---@field failure string?  what a command printed in place of a report

local function parse(node, source, text)
	local object = json.decode(text or "")
	if type(object) ~= "table" or not object.problems then return nil end
	for _, problem in ipairs(object.problems) do
		if problem.advice == json.null then problem.advice = nil end
	end
	return { node = node.name, source = source, problems = object.problems,
		output = source == "diagnose" and "what to do:\n  " .. table.concat(object.advice, "\n  ") or nil,
		recover = type(object.recover) == "string" and object.recover or nil }
end

---(waits) Returns the view of a node's supervisor, if it serves one.
---@param node ChaosNode
---@return ChaosView?
function views.page(node)
	return parse(node, "/status", fleet.page(node, "/status"))
end

-- Unlike Fleet:spawn, this neither rewrites the policy file nor adds to the logs that scenarios examine.
local function execute(all, node, command, ...)
	local line = node.command_line and node.command_line(command, ...)
		or lists.concat((node.options or {}).wrap or {}, { world.binary, command, node.dir .. "/policy.lua", ... })
	local argv = lists.concat(OWN_SESSION, lists.concat(all.network:wrap(node.address), line))
	argv.env, argv.timeout = line.env or (node.options or {}).env or node.env, TIMEOUT
	local result, message = proc.run(argv)
	if result then all.world:scan(node.name, result.stdout .. result.stderr) end
	return result, message
end

local function run_command(all, node, command)
	local result, message = execute(all, node, command, "--json")
	return parse(node, command, result and result.stdout)
		or { node = node.name, source = command, problems = {}, failure = result and result.stderr or message }
end

---(waits) Returns a view of each node whose service can respond: /status, or else `status`.
---@param all ChaosFleet
---@return ChaosView[]
function views.of_services(all)
	local nodes = all:select(function(node)
		return fleet.running(node) and not fleet.is_paused(node, all.command == "supervise" and "supervisor" or nil)
	end)
	return (assert(task.map(nodes, function(node) return views.page(node) or run_command(all, node, "status") end)))
end

---(waits) Runs a command on each of the nodes, and returns their views.
---@param all ChaosFleet
---@param nodes ChaosNode[]
---@param command "status"|"diagnose"
---@return ChaosView[]
function views.of_command(all, nodes, command)
	return (assert(task.map(nodes, function(node) return run_command(all, node, command) end)))
end

---(waits) Runs `diagnose` on each of the nodes, and returns views that have only its text.
---@param all ChaosFleet
---@param nodes ChaosNode[]
---@return ChaosView[]
function views.of_advice(all, nodes)
	return (assert(task.map(nodes, function(node)
		local result = execute(all, node, "diagnose")
		return { node = node.name, source = "diagnose", problems = {}, output = result and result.stdout or "" }
	end)))
end

return views
