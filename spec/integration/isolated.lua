-- Runs a test against third-party servers in network and PID namespaces of its own, with an empty environment.
-- The servers can reach nothing but loopback, may use their default ports, and cannot outlive the test.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local isolated = {}

isolated.cache = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"

local INSIDE = "ETCD_BOOTSTRAP_ISOLATED"

local function run_in_namespaces(...)
	local user = proc.uid() == 0 and "" or "--map-current-user --keep-caps"
	local script = ([[exec unshare %s --net --pid --fork --kill-child --mount-proc sh -c 'ip link set lo up && "$@"; exit $?' - "$@"]]):format(user)
	return assert(proc.run { timeout = 1200, "sh", "-c", script, "-", ... })
end

---Like world.it, with the programs of a conda environment in PATH.  The spec file is run again inside the namespaces.
---@param environment string  a list in tools/conda
---@param name string
---@param body fun(w: table)
function isolated.it(environment, name, body)
	if os.getenv(INSIDE) then
		if os.getenv(INSIDE) == name then world.it(name, body) end
		return
	end
	local file, bin = debug.getinfo(body, "S").source:sub(2), ("%s/conda/%s/bin"):format(isolated.cache, environment)
	busted.it(name, function()
		if not fs.stat(bin) then return busted.pending("run tools/conda/install " .. environment) end
		if run_in_namespaces "true".status ~= 0 then return busted.pending "no permission to create namespaces" end
		local result = run_in_namespaces("env", "-i", INSIDE .. "=" .. name, "PATH=" .. bin .. ":" .. os.getenv "PATH",
			"ETCD=" .. world.etcd, "ETCD_BOOTSTRAP=" .. world.binary, "ETCD_BOOTSTRAP_CACHE=" .. isolated.cache,
			world.binary, "lua", arg[0], "--ignore-lua", "-o", "spec/support/handler.lua", file)
		assert(result.status == 0 and result.stdout:find "1 passed, 0 failed", result.stdout .. result.stderr)
	end)
end

---Returns a function that calls a JSON API and returns the decoded response, or nil and a message.
---@param base string  URL
---@param headers table<string, string>
---@param tls Tls?
---@return fun(method: string, path: string, body: (table|string)?, content_type: string?): any, string?
function isolated.client(base, headers, tls)
	return function(method, path, body, content_type)
		headers["Content-Type"] = content_type or "application/json"
		if type(body) == "table" then body = json.encode(body) end
		local response, message = http.request { url = base .. path, method = method, headers = headers, body = body, tls = tls, timeout = 60 }
		if not response then return nil, message end
		if response.status // 100 ~= 2 then return nil, ("%s %s: status %d: %s"):format(method, path, response.status, response.body) end
		return json.decode(response.body) or response.body
	end
end

return isolated
