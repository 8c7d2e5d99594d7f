-- Measures the longest write pause while `restore --cluster` rolls three supervised nodes back to a snapshot.
-- Three clients write to the members in turn, every 50 ms, with a timeout of 1 s.
-- Usage: etcd-bootstrap lua tools/bench/rollback.lua MB...
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local json = require "core.json"
local kept = require "spec.integration.kept"
local task = require "core.task"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local NODES, TIMEOUT = "a b c", 1800
local KEYS_PER_MB = 100 -- etcd's start takes longer with more keys

local function fill(w, megabytes)
	local value = crypto.base64(crypto.random(100):rep(10000 // KEYS_PER_MB))
	for i = 1, megabytes do
		local puts = json.list {}
		for j = 1, KEYS_PER_MB do puts[j] = { request_put = { key = crypto.base64(("/%d/%d"):format(i, j)), value = value } } end
		world.wait(function() return cluster.call(w:client "a", "/v3/kv/txn", { success = puts }, nil, 60) end, 60, "a write")
	end
end

local function run(w, command, arguments)
	local process = w:beside("a", command, arguments)
	assert(process:exit(TIMEOUT) == 0, process:log())
	return process:stdout()
end

local function measure(w, megabytes)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
	w.policy.interval = false
	w.etcd.extra = '{ ETCD_QUOTA_BACKEND_BYTES = "8000000000" }'
	w.policy.keep = function(node) return ('{ listen = "%s:2382" }'):format(node.address) end
	w:list { "a", "b", "c" }
	w:boot_all(NODES, { verb = "supervise" })
	w:converge(NODES)
	fill(w, megabytes)
	local name = run(w, "backup"):match "(%S+)%.db"
	w:must_put("a", "discarded", "yes")

	local clients = { w:client "a", w:client "b", w:client "c" }
	local writing = writer.start(function() return clients end)
	local _ <close> = setmetatable({}, { __close = function() writing:stop() end })
	local function await_writes()
		local goal = writing.count + 20
		world.wait(function() return writing.count >= goal end, 60, "writes are acknowledged")
	end
	await_writes()
	local began = task.now()
	run(w, "restore", { name, "--cluster", "--yes", "--timeout", tostring(TIMEOUT) })
	local seconds = task.now() - began
	await_writes()
	assert(w:get("b", "/1/1") and not w:get("b", "discarded"), "the cluster was not rolled back")
	print(("rollback of %d MB: longest write pause, s\t%.1f\t< 5"):format(megabytes, writing:longest_pause()))
	print(("rollback of %d MB: until three voters and a backup, s\t%.0f"):format(megabytes, seconds))
	kept.stop_all(w, NODES)
end

for _, megabytes in ipairs { ... } do
	local w = world.new()
	local ok, message = pcall(measure, w, math.tointeger(tonumber(megabytes)))
	if not ok then io.stderr:write(w:tails(), "\n") end
	w:close()
	if not ok then error(message, 0) end
end
