-- Module names of earlier releases, and what stands in for each.
-- SPDX-License-Identifier: MIT
local legacy = {}

---Old names of public libraries.
---@type table<string, string>
legacy.aliases = {
	["core.fs"] = "fs", ["core.http"] = "http", ["core.json"] = "json", ["core.log"] = "log", ["core.net"] = "net",
	["core.task"] = "task", ["core.xml"] = "xml",
}

---Primitives that remain available under their own name, with the functions that they expose.
---@type table<string, string[]>
legacy.primitives = {
	["core.crypto"] = { "base64", "certificate", "digest", "hex", "hmac", "matches", "random", "sha1", "sha256", "sign",
		"unbase64" },
	["core.proc"] = { "pid", "run", "spawn", "uid", "version" },
}

---Returns the current name of a script: "stores.s3" for "markers.s3".
---@param name string
---@return string
function legacy.current_name(name)
	return (name:gsub("^markers%.", "stores."))
end

---Returns all names of a script, the current one first.
---@param name string
---@return string[]
function legacy.names(name)
	local store = legacy.current_name(name):match "^stores%.(.*)"
	return store and { "stores." .. store, "markers." .. store } or { name }
end

local PLAN = "to change the cluster, use sdk.plan in the policy's `decide` function"

local REPLACEMENTS = {
	["core.etcd"] = "that module is private; " .. PLAN .. ", and to format a member ID, call `ids.hex`",
	["core.gate"] = "that module is private; " .. PLAN .. ", and to test that, call `testing.judge`",
	["core.serve"] = "for health and metrics endpoints, use the policy key keep.listen",
	["core.sigv4"] = "use sdk.aws, or the `sign` option of http.request",
	act = PLAN, members = PLAN, plan = "use sdk.plan", facts = "use sdk.facts", check = "use sdk.options",
	nearest = "use sdk.options", records = "use sdk.dns",
	coroutine = "for concurrency, use `task.spawn` or `task.all`", io = "use the modules `fs` and `sdk.subprocess`",
}

---Returns what to do instead of requiring a private module; nil if the name is not known as one.
---@param name string
---@return string?
function legacy.replacement(name)
	return REPLACEMENTS[name] or name:find "^aws%." and "use sdk.aws" or name:find "^rows%." and "use policies.rules.*"
		or nil
end

return legacy
