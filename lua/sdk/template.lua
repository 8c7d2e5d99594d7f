-- sdk.template: building blocks for output templates, which turn a node's etcd configuration into a file.
-- SPDX-License-Identifier: MIT
local lazy = require "util.lazy"
local guard = lazy "start_guard.guard"
local quote = lazy "script.template.quote"
local shell = lazy "util.shell"
local text_template = lazy "script.template.text"

---@alias Template fun(config: Config): string?, string?, Code?

---Quotes a value as one word, or returns nil and the reason if the format cannot represent it.
---@alias Quote fun(value: string): string?, string?, Code?

---@class sdk.template
---@field quote {sh: Quote, docker: Quote, systemd: Quote, systemd_unquoted: Quote, upstart: Quote, yaml: Quote}
local template = { quote = quote }

---Returns the variables that a text template can use.
---@param config Config
---@return table<string, string>
function template.values(config)
	return text_template.values(config)
end

---Compiles a text with {{NAME}} and {{NAME|QUOTING}} placeholders. Raises on a syntax error.
---@param text string
---@param path string?  for messages
---@return Template
function template.text(text, path)
	local compiled, message = text_template.compile(text, path or "text")
	if not compiled then error(message, 2) end
	return compiled
end

---Returns the value if systemd, Docker and shells all read it unquoted in the same way.
---@param key string  for messages
---@param value string
---@return string? value, string? message, Code? code
function template.plain(key, value)
	local byte = shell.special_character(value)
	if byte then
		return nil, ("%s contains the character %q, which this output format cannot quote; "
			.. "use the shell, systemd or docker template"):format(key, byte), "usage"
	end
	local _, message, code = quote.docker(key .. "=" .. value)
	if message then return nil, ("%s: %s"):format(key, message), code end
	return value
end

---Concatenates format(key, value) over the ETCD_* variables, in order. An error is prefixed with its key.
---@param config Config
---@param format fun(key: string, value: string): string?, string?, Code?
---@return string? text, string? message, Code? code
function template.each(config, format)
	local lines = {}
	for i, pair in ipairs(config.pairs) do
		local line, message, code = format(pair[1], pair[2])
		if not line then return nil, ("%s: %s"):format(pair[1], message), code end
		lines[i] = line
	end
	return table.concat(lines)
end

---Returns the policy's `exec` command (default: etcd) with each argument passed through `format`.
---@param config Config
---@param format fun(argument: string, index: integer): string?, string?, Code?
---@return string[]? arguments, string? message, Code? code
function template.exec(config, format)
	if config.exec_why then return nil, config.exec_why, "usage" end
	local arguments = {}
	for i, argument in ipairs(config.exec or { "etcd" }) do
		local quoted, message, code = format(argument, i)
		if not quoted then return nil, "policy key exec: " .. message, code end
		arguments[i] = quoted
	end
	return arguments
end

---Returns the ETCD_INITIAL_CLUSTER_TOKEN line when bootstrapping, otherwise "". etcd derives the cluster ID from the
---token, so without this line the ID would not match the node's claim.
---@param config Config
---@return string
function template.founding(config)
	local token = config.state == "new" and config.env.ETCD_INITIAL_CLUSTER_TOKEN
	return token and "ETCD_INITIAL_CLUSTER_TOKEN=" .. token .. "\n" or ""
end

---Returns a template that writes KEY=value for each of `keys` that is set, followed by template.founding.
---@param keys string[]
---@param header string?  written first, unless no key is set
---@return Template
function template.lines(keys, header)
	return function(config)
		local lines = {}
		for _, key in ipairs(keys) do
			local value, message, code = template.plain(key, config.env[key] or "")
			if not value then return nil, message, code end
			if value ~= "" then lines[#lines + 1] = key .. "=" .. value .. "\n" end
		end
		return (lines[1] and header or "") .. table.concat(lines) .. template.founding(config)
	end
end

---Wraps a template so that it sees absolute paths in the variables and in `exec`. Use it when etcd will start in
---another working directory, as it does under systemd and upstart.
---@param render Template
---@return Template
function template.with_absolute_paths(render)
	return function(config)
		local absolute, message, code = require "script.template.absolute"(config)
		if not absolute then return nil, message, code end
		return render(absolute)
	end
end

---Wraps the template of a whole job, which a service manager may start without `run`. The template sees absolute
---paths, and gets the start guard as its second argument unless etcd.data_dir is false.
---@param render fun(config: Config, guard: StartGuard?): string?, string?, Code?
---@return Template
function template.with_guard(render)
	return template.with_absolute_paths(function(config) return guard.render(config, render) end)
end

---Returns the key, type and section that an ETCD_* variable has in etcd's configuration file, or nil if it has none.
---`since` is set if the configuration's etcd is too old to know the key.
---@param variable string
---@param config Config?
---@return Setting?
function template.config_key(variable, config)
	local setting = require("etcd.config_keys")[variable]
	if not setting then return nil end
	local version = config and not config.assumed_version and config.version or nil
	local too_old = setting.since and require("etcd.version").at_least(version, setting.since) == false
	return { key = setting.key, kind = setting.kind, section = setting.section, since = too_old and setting.since or nil }
end

return template
