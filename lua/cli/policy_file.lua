-- policy_file.lua - finds and loads the policy that a command runs with.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local guarded = require "script.guarded"
local lazy = require "util.lazy"
local guard = lazy "standing.guard"
local sample_output = lazy "launch.sample_output"
local log = require "core.log"
local modules = require "config.modules"
local policies = require "config.load"
local sandbox = require "config.sandbox"

local policy_file = {}

-- Loads the overrides that would otherwise be read only when they are needed, perhaps during an outage.
-- Returns the first error.
local function load_overrides()
	for _, name in ipairs(modules.nested_overrides()) do
		local ok, raised = pcall(modules.require, name)
		if not ok then
			return ("cannot load %s: %s; fix this edited script, or move it away to use the built-in one")
				:format(name, guarded.raised(raised))
		end
	end
end

---Loads `options.policy`. A broken text template must not stop a node with intact data, so on such a node it is only
---logged, unless the mode is "strict".
---@param options cli.Options
---@param mode? string
---@return Policy?, string?
function policy_file.load(options, mode)
	local policy, why = policies.load(options.policy, options)
	if not policy then return nil, why end
	if policy.backup then guard.protect(policy.backup) end
	local script_error = load_overrides()
	if script_error and (mode == "strict" or mode == "reload") then return nil, script_error end
	if script_error then log.error(script_error) end
	local broken = sample_output.unfillable(policy)
	if broken then
		broken = options.policy .. ": " .. broken
		if mode == "strict" or datadir.read(datadir.of(policy)).state ~= "member" then return nil, broken end
		log.error(broken .. " (etcd can still start, because this node's data is intact)")
	end
	if options.replayed and options.replayed.other_policy then return policy end -- the recorded --set is not meant for it
	for _, text in ipairs(sandbox.unread()) do log.warn(text) end
	return policy
end

---Loads the policy again. If that fails, the scripts of the running policy stay in use.
---@param options cli.Options
---@return Policy? policy, string? message, function? undo  to call if the new policy is rejected after all
function policy_file.reload(options)
	local undo = modules.checkpoint()
	local policy, message = policy_file.load(options, "reload")
	if policy then return policy, nil, undo end
	undo()
	return nil, message
end

return policy_file
