-- Compares what the user's templates write for a sample node with that node's configuration. The program that reads
-- an output is unknown, so each check returns its finding, and why that is a guess if some reader would make it untrue.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local config = require "launch.config"
local config_keys = require "etcd.config_keys"
local guard = require "start_guard.guard"
local guarded = require "script.guarded"
local modules = require "config.modules"
local shipped = require "config.shipped"
local standby = require "script.standby"
local tables = require "util.tables"
local template = require "config.template"

local output_values = {}

-- The nodes have agreed on these, so a template cannot choose them. It may choose where etcd listens or keeps files.
local AGREED = tables.set("NAME INITIAL_CLUSTER INITIAL_CLUSTER_STATE INITIAL_ADVERTISE_PEER_URLS", "ETCD_")

-- How shells and other template languages refer to a variable.
local PLACEHOLDERS = {
	"%${ *([%w_]+) *}", "%$([%w_]+)", "%$%(([%u_]+)%)", "%f[{]{ *([%w_]+) *}", "%%([%u_]+)%%", "@([%u_]+)@",
	"<%%?=? *([%u_]+) *%%?>", "%%%(([%w_]+)%)s",
}

local function is_builtin(output)
	local name = "templates." .. tostring(output.template)
	return shipped.names[name] and not modules.find(name)
end

local function without_comments(text)
	return (("\n" .. (text or "")):gsub("\n[ \t]*[#;][^\n]*", ""))
end

-- Returns a sample configuration and its outputs. The name is one that no template has by chance.
local function render(policy, role)
	local settings = tables.copy(policy.etcd)
	settings.name = type(settings.name) == "string" and settings.name or "sample"
	local sample, outputs = config.made_up({ etcd = settings } --[[@as any]], role), {}
	sample.exec, sample.image = type(policy.exec) == "table" and guarded.copy(policy.exec) or nil, settings.image
	for i, output in ipairs(policy.output) do
		local text = template.render(output.template, sample)
		outputs[i] = { path = output.path, text = text or "", custom = text and not is_builtin(output),
			code = without_comments(text) }
	end
	return sample, outputs
end

-- Returns the values that a text gives a variable, as NAME=VALUE, --name=VALUE or name: VALUE, without their quotes.
local function values_of(code, variable)
	local key, values = variable:sub(#"ETCD_" + 1):lower():gsub("_", "%%-"), {}
	local in_yaml = code:find "\ninitial%-cluster:" and "\n" .. key .. ": +()" or nil
	for _, pattern in ipairs { "%f[%w_]" .. variable .. "=()", "%-%-" .. key .. "=()", in_yaml } do
		for at in code:gmatch(pattern) do
			local doubled = code:match("^[\"']([\"'][%w/][^%s\"']*[\"'])[\"']", at)
			local alike = code:sub(at, at) == code:sub(at + 1, at + 1) -- a shell reads ''a'' as a
			table.insert(values, not alike and doubled or code:match("^[\"']*([^%s\"';<]*)", at))
		end
	end
	return values
end

local function same_entries(a, b)
	local function sorted(list) return table.concat(tables.sorted(tables.set((list:gsub(",", " ")))), ",") end
	return sorted(a) == sorted(b)
end

-- Returns whether a value comes from the sample, but with stray characters or from the other port.
local function is_garbled(sample, variable, value)
	local expected = sample.env[variable]
	if value == "$" .. expected or value == "nil" or value:sub(2, -2) == expected then return true end
	for other, its in pairs(variable:find "URLS" and sample.env or {}) do
		if its == value and (other:find "PEER" == nil) ~= (variable:find "PEER" == nil) then return true end
	end
end

local function is_wrong(sample, variable, value)
	if same_entries(value, sample.env[variable]) then return false end
	if value == variable or is_garbled(sample, variable, value) then return true end
	if value:find "[$%%`\\{@>|[&*!]" then return false end -- the reader computes it, or it has a syntax of its own
	if AGREED[variable] or variable == "ETCD_INITIAL_CLUSTER_TOKEN" and sample.state == "new" then return true end
	for other, its in pairs(sample.env) do
		if its == value and not (other:find "URLS" and variable:find "URLS") then return true end
	end
end

local function wrong_syntax(output)
	if output.code:find "table: 0x%x%x%x%x%x" or output.code:find "function: 0x%x%x%x%x%x" then
		return "contains the address of a Lua table or function; join a list with table.concat, and call a function"
	elseif output.code:find "export +ETCD_[%u_]+ +=" then
		return "has a space before =, which a shell does not accept in an assignment",
			not output.text:find "^#![^\n]*sh%s" and not output.path:find "%.sh$" and not output.path:find "%.env$"
				and "make accepts it"
	elseif output.path:find "%.service%.d/.*%.conf$" and output.code:find "^%s*Environment=" then
		return "lacks the line [Service], so systemd ignores its settings"
	end
	for key in (output.code:find "\ninitial%-cluster:" and output.code or ""):gmatch "\n(%l+_[%l_]+):" do
		local setting = config_keys["ETCD_" .. key:upper()]
		if setting then
			return ("has the key %s, which etcd ignores; write %s"):format(key, setting.key),
				output.code:find(setting.key .. ":", 1, true) and "the output has that key too"
		end
	end
end

-- A fixed name, URL or token can be right on the nodes that get this template. No joining node starts as "new".
local function doubt_about_value(sample, output, variable, value)
	if not values_of(output.code, "ETCD_INITIAL_CLUSTER")[1] then return "the output may not be for etcd" end
	local never_joins = variable == "ETCD_INITIAL_CLUSTER_STATE" and value == "new" and not output.code:find "existing"
	return not (never_joins or is_garbled(sample, variable, value)) and "that value may be right for your nodes"
end

-- If any file has the right value, that may be the one which etcd reads.
local function check_values(sample, outputs, output, report)
	for _, pair in ipairs(output.code:lower():find "initial[_-]cluster" and sample.pairs or {}) do
		local values = check.ours[pair[1]] and values_of(output.code, pair[1]) or {}
		local function is_right(value) return not is_wrong(sample, pair[1], value) end
		local function has_right_value(one) return tables.any(values_of(one.code, pair[1]), is_right) end
		if values[1] and not tables.any(outputs, has_right_value) then
			report(("sets %s to %s on a sample node that needs %s; a text template gets that from {{%s}}")
				:format(pair[1], check.shown(values[1]), check.shown(pair[2]), pair[1]),
				doubt_about_value(sample, output, pair[1], values[1]))
		end
	end
end

-- Returns whether a placeholder is the value of one of etcd's variables, in a file that is not a script.
local function is_setting(output, name)
	return not output.text:find "^#!" and output.code:find("ETCD_[%u_]+=[\"']?[${]+" .. name .. "%f[^%w_]")
end

-- Returns whether the program that reads an output may know the variable that a placeholder names.
local function is_defined(policy, outputs, output, name, value)
	local function has_value(one) return one.code:find(value, 1, true) and one.code:find(name, 1, true) end
	local function is_named(one, text) return text:find(one.path:match "[^/]*$", 1, true) end
	local for_etcd = is_setting(output, name)
	if not for_etcd and output.code:find "\nEnvironmentFile=" then return true end
	if not name:find "^ETCD_" then
		return output.code:find("%f[%w_${]" .. name .. "[= ][^${]") or not for_etcd and output.code:find "192%.0%.2%."
	end
	if tables.any(values_of(output.code, name), function(one) return not one:find(name, 1, true) end) then return true end
	if output.code:find(name .. "[^%w\n]+" .. value:gsub("%p", "%%%0")) then return true end
	local circular = output.code:gsub("\nexport ", "\n"):find("\n" .. name .. "=")
		or output.code:find "\ninitial%-cluster:"
	if policy.exec and (type(policy.exec) ~= "table" or is_named(output, table.concat(policy.exec, " ")) and not circular
		or output.text:find "^#!") then
		return true
	end
	return output.code:find("name: *[\"']?" .. name) or tables.any(outputs, function(other)
		return other ~= output and has_value(other) and (not circular or is_named(other, output.code))
	end)
end

-- Only a line that sets one of etcd's settings to its own placeholder is of no use to any reader.
local function doubt_about_placeholder(output, written, name)
	local key = name:match "^ETCD_(.+)"
	local lines = output.code:gsub("\nexport ", "\n"):gsub("[\"']", "")
	local circular = key and not output.text:find "^#!" and (lines:find(("\n%s=%s"):format(name, written), 1, true)
		or lines:find "\ninitial%-cluster:" and lines:find(("\n%s: %s"):format(key:lower():gsub("_", "-"), written), 1, true))
	return not circular and "the program that reads the output may fill it in"
end

local function check_placeholders(policy, sample, outputs, output, report)
	local values = template.values(sample)
	local braced, unexpanded = output.code:match "({{ *(ETCD_[%u_]+))"
	if unexpanded then
		report(("contains {{%s}}, which is not filled in; in Lua, use config.env.%s"):format(unexpanded, unexpanded),
			doubt_about_placeholder(output, braced, unexpanded))
	end
	for _, pattern in ipairs(PLACEHOLDERS) do
		for written, name in output.code:gmatch("(" .. pattern .. ")") do
			local meant = AGREED["ETCD_" .. name] and is_setting(output, name) and "ETCD_" .. name or name
			if values[meant] and not is_defined(policy, outputs, output, name, values[meant]) then
				report(("contains %s, which is not filled in, so every node gets the same text; write {{%s}} in a text template")
					:format(written, meant), doubt_about_placeholder(output, written, name))
			end
		end
	end
end

local function replaced(value, pattern, replacement)
	if type(value) ~= "table" then return type(value) == "string" and value:gsub(pattern, replacement) or value end
	local copy = {}
	for key, entry in pairs(value) do copy[key] = replaced(entry, pattern, replacement) end
	return copy
end

-- An output that is neither empty nor about the initial cluster may be for another program, beside `supervise`.
local function lost_members(policy, sample, outputs, output)
	local meant = output.text:find "ETCD_INITIAL_CLUSTER" or output.path ~= "-" and not output.code:find "%S"
	if not meant or policy.exec then return nil end
	local peer = sample.initial_cluster[2].peer_urls[1]:match "//([^:]*)"
	local moved = replaced(sample, peer:gsub("%p", "%%%0"), "198.51.100.1")
	for i, one in ipairs(policy.output) do
		if without_comments(template.render(one.template, moved)) ~= outputs[i].code then return nil end
	end
	return "does not list the cluster's members, so etcd cannot start from it; see its text with `etcd-bootstrap render`",
		(output.code:find "%S" or not output.text:find "ETCD_INITIAL_CLUSTER=") and "the output may not be for etcd"
end

-- The variables that guard.script exports in one command of a unit do not reach the next.
local function detached_guard(output)
	local code = output.code:gsub("\\\n", " ")
	local function runs_guard(key)
		for command in code:gmatch("\n%s*" .. key .. "=([^\n]*)") do
			if guard.has_script(command) then return true end
			for name in command:gmatch "%${?([%w_]+)" do
				if guard.has_script(code:match("\n%s*Environment=[\"']?" .. name .. "=[^\n]*")) then return true end
			end
		end
	end
	if not runs_guard "ExecStartPre" or runs_guard "ExecStart" or runs_guard "EnvironmentFile" then return nil end
	return "has guard.script only in ExecStartPre=, so etcd keeps its peers and can start without its data; use "
		.. "guard.service instead", "a drop-in may pass guard.record to etcd"
end

---Reports the first warning about each output, or else its first guess.
---@param policy Policy
---@param report Report
function output_values.check(policy, report)
	local found = {}
	for _, role in ipairs(standby.is(policy) and {} or { "founder", "joiner" }) do
		local sample, outputs = render(policy, role)
		for _, output in ipairs(tables.filter(outputs, function(one) return one.custom end)) do
			local function add(text, doubt)
				local earlier = found[output.path]
				if text and (not earlier or earlier.doubt and not doubt) then
					found[output.path] = { text = text, doubt = doubt }
				end
			end
			add(detached_guard(output))
			check_placeholders(policy, sample, outputs, output, add)
			add(wrong_syntax(output))
			check_values(sample, outputs, output, add)
			add(lost_members(policy, sample, outputs, output))
		end
	end
	for _, path in ipairs(tables.sorted(found)) do
		report(("output %s %s"):format(path, found[path].text), found[path].doubt)
	end
end

return output_values
