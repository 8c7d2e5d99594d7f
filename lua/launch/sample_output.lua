-- Finds out what an output's template does by rendering it for a sample node, so templates need not declare anything.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local config = lazy "launch.config"
local config_keys = lazy "etcd.config_keys"
local guard = lazy "start_guard.guard"
local missing_variables = require "launch.missing_variables"
local tables = require "util.tables"
local template = require "config.template"

local sample_output = {}

-- Returns nil if the template fails or writes nothing. Nothing is concluded about such a template.
local function render(policy, output, image, exec)
	local sample = config.made_up(policy, "founder")
	sample.exec, sample.image = exec or type(policy.exec) == "table" and policy.exec or nil, image
	local text = template.render(output.template, sample)
	return text ~= "" and text or nil
end

---Returns false if an output has no key of etcd's configuration file other than `name`, which many formats have.
---@param policy Policy
---@param output table  an entry of policy.output
---@return boolean
function sample_output.may_be_config_file(policy, output)
	local text, keys = render(policy, output, policy.etcd.image), {}
	if not text then return true end
	for key in text:gmatch "%f[%w.-]([%w.-]+)[\"']?%s*:" do keys[key] = key ~= "name" end
	return tables.any(config_keys, function(setting) return keys[setting.key] end)
end

---Returns whether an output is a whole job: it has etcd's command or a start guard.
---@param policy Policy
---@return boolean
function sample_output.has_job(policy)
	local command = "/sample/etcd"
	return tables.any(policy.output or {}, function(output)
		local text = render(policy, output, policy.etcd.image, { command }) or ""
		return text:find(command, 1, true) or guard.is_in(text)
	end)
end

---Returns policy.warnings and the warnings that depend on a template. Loading a policy does not render templates.
---@param policy Policy
---@param note Report?  gets the findings that are only guesses
---@return string[]
function sample_output.warnings(policy, note)
	local warnings, image = { table.unpack(policy.warnings or {}) }, policy.etcd.image
	local relative = not policy.exec and policy.etcd.data_dir and not policy.etcd.data_dir:find "^/"
	local image_unused = image and type(policy.exec) ~= "function"
	for _, output in ipairs((relative or image_unused) and policy.output or {}) do
		local text = render(policy, output, image)
		image_unused = image_unused and text and text == render(policy, output, nil)
		-- The pattern matches ETCD_DATA_DIR=, --data-dir= and data-dir: before a relative path.
		if relative and output.path ~= "-" and text and text:lower():find "data[_-]dir[=:] *[\"']?[^ \"'/$%%]" then
			table.insert(warnings, ("etcd.data_dir is a relative path in the output %s, so etcd and etcd-bootstrap may use "
				.. "different directories; make the path absolute"):format(output.path))
		end
	end
	if image_unused then
		table.insert(warnings, "etcd.image has no effect, because no output uses it; remove it, or add a static-pod output")
	end
	local function sample(output, exec) return render(policy, output, image, exec) end
	for _, output in ipairs(policy.output or {}) do
		local script = type(output.template) == "string" and output.template:match "([^/]*)%.lua$"
		if script and (sample(output) or ""):find "return function" then -- external text: a user's template
			table.insert(warnings, ("output %s gets the source of %s, which is read as a text template; to run it, put it in "
				.. "templates/ and name it %q"):format(output.path, output.template, script))
		end
	end
	for _, warning in ipairs(missing_variables.warnings(policy, sample, note)) do table.insert(warnings, warning) end
	return warnings
end

---Returns an error if a text template cannot be read, or uses a variable that neither a member nor a standby has.
---@param policy Policy
---@return string?
function sample_output.unfillable(policy)
	local function values()
		local all = template.values(config.made_up(policy, "standby"))
		for name, value in pairs(template.values(config.made_up(policy, "founder"))) do all[name] = value end
		return all
	end
	for _, output in ipairs(policy.output) do
		local message = template.unfillable(output.template, values)
		if message then return ("output %s: %s"):format(output.path, message) end
	end
end

return sample_output
