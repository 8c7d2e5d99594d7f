-- Finds the etcd settings that void the guarantees of docs/guides/safety.md, wherever etcd would get them from.
-- SPDX-License-Identifier: MIT
local config = require "launch.config"
local program = require "launch.program"
local tables = require "util.tables"
local template = require "config.template"

local unsafe_settings = {}

-- The spellings of Go's strconv.ParseBool, and those of YAML for a configuration file, in lower case.
local SPELLINGS = { [true] = tables.set "1 t true y yes on", [false] = tables.set "0 f false n no off" }

local SETTINGS = {
	{ flag = "strict-reconfig-check", unsafe = false, risk = "etcd accepts membership changes that lose quorum" },
	{ flag = "unsafe-no-fsync", unsafe = true, risk = "a power failure can lose acknowledged writes" },
	{ flag = "force-new-cluster", unsafe = true, risk = "each start removes all other members, which causes split brain" },
}

-- Returns the last value that a command line or a file gives to a setting, as a flag, a variable or a YAML key.
local function value_in(text, flag)
	local words, value = (" " .. text):lower():gsub("%s#[^\n]*", ""):gsub("[\"']", ""), nil
	for prefix, assigned, given in words:gmatch("(%-?)" .. flag:gsub("%-", "[_-]") .. "([=:]?) *(%w*)") do
		value = assigned ~= "" and given or assigned == "" and prefix == "-" and "true" or value
	end
	return value
end

-- Returns the first place that has the unsafe value. etcd.extra replaces an inherited variable, unless it is empty.
local function source_of(policy, setting, variable)
	local unsafe, extra = SPELLINGS[setting.unsafe], policy.etcd.extra[variable] or ""
	if unsafe[extra:lower()] then return "the policy key `etcd.extra`" end
	if extra == "" and unsafe[(os.getenv(variable) or ""):lower()] then return "the environment" end
	local argv = policy.exec and program.expected(policy) or {}
	if unsafe[value_in(table.concat(argv, " "), setting.flag)] then return "the policy key `exec`" end
	for _, output in ipairs(policy.output) do
		local text = template.render(output.template, config.made_up(policy, "founder"))
		if unsafe[value_in(text or "", setting.flag)] then return "the output " .. output.path end
	end
end

---Returns one warning for each unsafe setting.
---@param policy Policy
---@return string[]
function unsafe_settings.warnings(policy)
	local warnings = {}
	for _, setting in ipairs(SETTINGS) do
		local variable = "ETCD_" .. setting.flag:upper():gsub("-", "_")
		local source = source_of(policy, setting, variable)
		warnings[#warnings + 1] = source and ("%s sets %s (--%s) to %s, which voids the safety guarantees: %s; remove that "
			.. "setting"):format(source, variable, setting.flag, setting.unsafe, setting.risk)
	end
	return warnings
end

return unsafe_settings
