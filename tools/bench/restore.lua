-- Prints a backup's size in MB, and the seconds that three empty supervised nodes take to serve it.
-- Usage: etcd-bootstrap lua tools/bench/restore.lua MB
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local task = require "core.task"
local world = require "spec.integration.world"

local function measure(w, megabytes)
	local store, nodes = w.root .. "/backups", { "d", "e", "f" }
	w.policy.backup = ('{ to = directory { path = %q }, restore = "auto" }'):format(store)
	w:founded "a"
	local value = crypto.base64(crypto.random(100):rep(10000))
	for i = 1, megabytes do
		assert(cluster.call(w:client "a", "/v3/kv/put", { key = crypto.base64("key" .. i), value = value }, nil, 60))
	end
	w:must_put("a", "last", "value")
	local backup = w:beside("a", "backup")
	assert(backup:exit(120) == 0, backup:log())
	w:stop "a"
	w:wipe "a"
	w:list(nodes)
	local began = task.now()
	w:boot_all("d e f", { verb = "supervise", policy = { interval = false, keep = "{ listen = false }" } })
	for _, name in ipairs(nodes) do w:must_get(name, "last", "value") end
	local seconds = task.now() - began
	print(("%.0f %.1f"):format(assert(fs.stat(store .. "/" .. backup:stdout():match "%S+")).size / 1e6, seconds))
end

local w = world.new()
local ok, message = pcall(measure, w, tonumber((...)))
if not ok then io.stderr:write(tostring(message), "\n", w:tails(), "\n") end
w:close()
os.exit(ok)
