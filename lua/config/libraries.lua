-- The libraries and sdk modules that scripts may require, as read-only proxies.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local sealed = require "util.sealed"

local libraries = {}

---Libraries that are also globals, and the module behind each.
---@type table<string, string>
libraries.globals = {
	task = "util.task", log = "core.log", http = "core.http", json = "core.json", net = "core.net",
	xml = "core.xml", fs = "core.fs", inventory = "sdk.inventory", template = "config.template",
	flags = "config.flags", ids = "etcd.ids", inherited = "config.inherited", options = "sdk.options",
}

---Libraries that are reached with `require`. Of lua/sdk, only the top-level files are public.
---@type table<string, string>
libraries.modules = {}
for _, name in ipairs { "cjson", "cjson.safe", "string", "table", "math", "utf8" } do
	libraries.modules[name] = name
end
for _, name in ipairs(embed.names "sdk.") do
	if name:find "^sdk%.[^.]+$" then libraries.modules[name] = name end
end

local INTERNAL = "it is internal"

---Functions that scripts cannot call, by library, with the advice that the error gives.
---@type table<string, table<string, string>>
libraries.hidden = {
	task = { guard = INTERNAL, pure = INTERNAL, signal = INTERNAL, pending = INTERNAL },
	http = { open = "use http.request", lead = "put the address in the URL" },
	inventory = { read = "use inventory { ... }" },
	log = { setup = "use --log-level and --log-format" },
	-- Nodes that share a seed would back off in lockstep.
	math = { randomseed = "remove the call; each node seeds its own generator" },
	os = {
		exit = "call error(), or return a plan with action = \"fail\"", execute = "use sdk.subprocess",
		remove = "use fs.remove", rename = "use fs.rename", tmpname = "use fs.write, which is atomic",
		setlocale = "it would change the locale of the whole process",
	},
}
libraries.hidden["sdk.inventory"] = libraries.hidden.inventory

---Returns the read-only proxy of a library, or nil if there is no such library.
---@param name string
---@return any
function libraries.get(name)
	local module = libraries.globals[name] or libraries.modules[name]
	return module and sealed.of(require(module), name, libraries.hidden[name])
end

return libraries
