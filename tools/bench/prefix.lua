-- Measures `restore --prefix` from a snapshot into a cluster of three on etcd 3.6, after a delete of keys of 1 KB.
-- Usage: etcd-bootstrap lua tools/bench/prefix.lua TURNS COUNT...
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local history = require "spec.integration.history"
local json = require "core.json"
local task = require "core.task"
local world = require "spec.integration.world"

local BATCH = 100
local RANGE = { key = crypto.base64 "/app/", range_end = crypto.base64 "/app0" }

local turns = ...

local function measure(w, count)
	local function call(path, body) return assert(cluster.call(w:client "a", "/v3/kv/" .. path, body, nil, 120)) end
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
	w.policy.exec = ("{ %q }"):format(assert(cluster.binary "3.6"))
	w:founded "a b c"
	for first = 1, count, BATCH do
		local puts = json.list {}
		for i = first, math.min(count, first + BATCH - 1) do
			table.insert(puts, { request_put = { key = crypto.base64(("/app/%08x-%d"):format(math.random(1 << 31), i)),
				value = crypto.base64(crypto.random(100):rep(10)) } })
		end
		call("txn", { success = puts })
	end
	history.back_up(w, "a")
	call("deleterange", RANGE)
	local began = task.now()
	local run = w:beside("a", "restore", { "latest", "--prefix", "/app/", "--yes", wrap = { turns, "1" } })
	assert(run:exit(600) == 0, run:log())
	local seconds, cpu, memory = task.now() - began, run:stdout():match "(%S+) (%S+)"
	local restored = call("range", { key = RANGE.key, range_end = RANGE.range_end, count_only = true }).count
	assert(tonumber(restored) == count, ("%s keys were restored"):format(restored))
	print(("copying back %d keys of 1 KB, s\t%.1f"):format(count, seconds))
	print(("copying back %d keys: own CPU time, s\t%.1f"):format(count, cpu / 1000))
	print(("copying back %d keys: peak memory, MB\t%s\tthe same for all"):format(count, memory))
end

for _, count in ipairs { select(2, ...) } do
	local w = world.new()
	local ok, message = pcall(measure, w, math.tointeger(tonumber(count)))
	if not ok then io.stderr:write(w:tails(), "\n") end
	w:close()
	if not ok then error(message, 0) end
end
