-- lua.lua - the `lua` command: an interactive prompt with the globals of a policy file, `testing`, sample `facts` and
-- a `policy`. src/main.c runs `lua FILE` and `test` itself.
--
--	> policy.decide(facts).action
--	> facts = testing.facts { me = "a", machines = { a = "live", b = "dead" } }
--	> policy = testing.load "own.lua"
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local modules = require "config.modules"
local proc = require "core.proc"
local replay = require "recording.replay"
local sandbox = require "config.sandbox"
local syntax_errors = require "config.syntax_errors"
local tables = require "util.tables"
local task = require "core.task"
local testing = require "testing.kit"

local DEEPEST = 8

-- A value as Lua would write it, the fields of a table below one another.
local function written(value, depth)
	if type(value) ~= "table" then return type(value) == "string" and ("%q"):format(value) or tostring(value) end
	if next(value) == nil then return getmetatable(value) == false and "a library" or "{}" end
	if depth > DEEPEST then return "{ ... }" end
	local lines, indent = {}, ("  "):rep(depth)
	for i, key in ipairs(tables.sorted(value)) do
		local name = key ~= i and ("[%s] = "):format(written(key, 1)) or ""
		if type(key) == "string" and key:find "^[%a_][%w_]*$" then name = key .. " = " end
		lines[i] = indent .. name .. written(value[key], depth + 1)
	end
	return ("{\n%s\n%s}"):format(table.concat(lines, ",\n"), ("  "):rep(depth - 1))
end

-- An expression or a statement -> function | nil, message, whether more lines may complete it
local function compiled(text, env)
	local f, unfinished = load("return " .. text, "=prompt", "t", env)
	if f then return f end
	local why
	f, why = load(text, "=prompt", "t", env)
	return f, why, why ~= nil and (why .. "\n" .. unfinished):find "<eof>%f[\n\0]" ~= nil -- external text: Lua
end

local function answer(f)
	local results = table.pack(pcall(f))
	for i = 2, results.n do
		local out = results[1] and io.stdout or io.stderr
		out:write(written(results[i], 1), "\n")
	end
	io.stdout:flush()
end

-- The last facts of a recording, and the policy that it was made with, or another one.
local function recorded(dir, path)
	local recording, why = replay.read(dir)
	if not recording then return nil, why end
	local args = recording.args
	local words = { set = args, args = { table.unpack(args) } }
	local fine, policy = pcall(testing.load, path or dir .. "/" .. recording.policy, words)
	if not fine then return nil, policy end
	return { facts = recording.turns[#recording.turns].facts, policy = policy, recording = recording }
end

---@param options cli.Options
---@return integer status
return function(_, options)
	modules.setup { path = options.path, policy = "./" }
	modules.libraries.testing = "testing.kit"
	modules.offer()
	require "config.searcher"
	local start = {
		facts = testing.facts { me = "a", machines = { a = "live", b = "live", c = "live" } },
		policy = { decide = modules.require "policies.steady".decide },
	}
	if options.replay then
		local globals, why = recorded(options.replay, options.policy)
		if not globals then return exit.usage("lua: " .. why) end
		start = globals
	end
	local env = setmetatable(start, { __index = function(_, name) return _G[name] or sandbox.find(name) end })
	local prompts = proc.isatty(0)
	local text = ""
	if prompts then io.stderr:write "Try policy.decide(facts). Press Ctrl-D to exit.\n" end
	while true do
		if prompts then io.stderr:write(text == "" and "> " or ">> ") end
		local line = io.read "L"
		if not line then break end
		text = text .. line
		local f, why, unfinished = compiled(text, env)
		if f then
			answer(f)
		elseif why and not unfinished then
			io.stderr:write(syntax_errors.reword("prompt", text, why, { typed = true }), "\n")
		end
		if not unfinished then text = "" end
		task.sleep(0)
	end
	return 0
end
