-- Finds the variables that etcd needs and would not get from a policy's outputs.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local lazy = require "util.lazy"
local config = lazy "launch.config"
local config_keys = lazy "etcd.config_keys"
local overrides = require "etcd.overrides"
local paths = lazy "util.paths"
local standby = require "script.standby"
local tables = require "util.tables"

local missing_variables = {}

-- These are decided at each start, so a fixed setting in etcd's unit cannot replace them.
local GENERATED = {
	ETCD_INITIAL_CLUSTER_STATE = "a node could not join an existing cluster",
	ETCD_INITIAL_CLUSTER_TOKEN = "a new cluster would not get the ID that its nodes agreed on",
}

-- These start etcd without their own environment.
local ISOLATING = tables.set "ctr docker initctl nerdctl podman service systemctl systemd-run"

-- Adds the variables, flags and configuration keys that a text names outside comment lines to a set, as variables.
local function add_settings(set, text)
	for word, after in ("\n" .. text):gsub("\n[ \t]*[#;][^\n]*", ""):gmatch "([%w_-]+)[\"']? *(:?)" do
		local key = word:match "^%-%-?(.+)" or after == ":" and word:match "^%l.*"
		set[key and "ETCD_" .. key:upper():gsub("-", "_") or word] = true
	end
end

-- In a configuration file, the peer's TLS settings have the same keys as the client's, in another section.
local function has(set, variable)
	if set[variable] or not set.ETCD_PEER_TRANSPORT_SECURITY then return set[variable] end
	return (config_keys[variable] or {}).section and set[variable:gsub("PEER_", "")]
end

-- Returns whether etcd inherits all variables through `exec`. An output that contains that command is a job, which a
-- service manager runs instead.
local function inherits_variables(policy, render)
	local exec = policy.exec
	if not exec or type(exec) == "table" and ISOLATING[exec[1]:match "[^/]*$"] then return false end
	return not tables.any(policy.output, function(output) return render(output) ~= render(output, { "/bin/other" }) end)
end

-- Returns the outputs that etcd may depend on. With a configuration file, it ignores its variables and flags.
local function consumed_outputs(policy, render)
	local file = overrides.setting(policy, "config-file")
	if not file and inherits_variables(policy, render) then return {} end
	return tables.filter(policy.output, function(output)
		return not file or paths.identity(output.path) == paths.identity(file)
	end)
end

-- Returns what happens without a variable, or nil if it is optional or etcd gets it from its own environment.
local function consequence(policy, variable, value)
	if GENERATED[variable] then return GENERATED[variable] end
	if policy.inherits or os.getenv(variable) == value then return nil end
	local known = check.ours[variable] or config_keys[variable] -- any other may be meant for a wrapper
	return known and "etcd may use another value than the policy's" or nil
end

---Returns a warning for each variable that is missing beside ETCD_INITIAL_CLUSTER.
---@param policy Policy
---@param render fun(output: table, exec: string[]?): string?  returns its text for a sample node
---@param note Report?  gets the missing settings that only tune etcd
---@return string[]
function missing_variables.warnings(policy, render, note)
	local warnings, set, path = {}, {}, nil
	if policy.default_output or standby.is(policy) then return warnings end
	for _, output in ipairs(consumed_outputs(policy, render)) do
		add_settings(set, render(output) or "")
		path = path or set.ETCD_INITIAL_CLUSTER and output.path
	end
	for _, pair in ipairs(path and config.made_up(policy, "founder").pairs or {}) do
		local effect = not has(set, pair[1]) and consequence(policy, pair[1], pair[2])
		local finding = effect and ("output %s sets ETCD_INITIAL_CLUSTER but not %s, so %s; add it to the template")
			:format(path, pair[1], effect)
		if check.ours[pair[1]] or pair[1] == "ETCD_WAL_DIR" then
			warnings[#warnings + 1] = finding or nil
		elseif note then
			note(finding, "etcd's service may set it")
		end
	end
	return warnings
end

return missing_variables
