-- child.lua - etcd as our child: started so that it neither waits for us nor outlives us, and watched until it ends.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local proc = require "core.proc"
local task = require "core.task"
local user_switch = require "launch.user_switch"

local child = {}

local LOOK = 0.5 -- seconds between two looks at what it has written
local LAST_WORDS = 2 -- seconds that our standard error gets for the rest once it has ended

-- The service manager hears from us alone.
local OURS = { "NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID" }

---@param argv string[]
---@param env table<string, string|false>
---@return Child|nil, string?, Code?
function child.start(argv, env)
	argv = user_switch.strip(argv)
	local o = table.move(argv, 1, #argv, 1, { kept = true, stdout = "memory", stderr = "memory", env = {} })
	for name, value in pairs(env) do o.env[name] = value end
	for _, name in ipairs(OURS) do o.env[name] = false end
	log.info("starting " .. table.concat(argv, " "))
	return proc.spawn(o)
end

-- (waits) Passes on what it writes until it has ended -> how, its last lines
---@param etcd Child
---@return {status: integer?, signal: integer?}, string
function child.watch(etcd)
	local how
	task.spawn(function() how = etcd:wait() end)
	while not how do
		etcd:pass()
		task.sleep(LOOK)
	end
	local late = task.now() + LAST_WORDS
	while not etcd:pass() and task.now() < late do task.sleep(LOOK) end
	return how, etcd:tail()
end

return child
