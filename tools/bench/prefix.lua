-- Measures `restore --prefix` from a snapshot into a cluster of three on etcd 3.6, after a delete of keys of 1 KB.
-- It compares the CPU time with that of prefix_puts.lua, and measures another client's latency in a separate copy.
-- Usage: etcd-bootstrap lua tools/bench/prefix.lua TURNS COUNT...
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fs = require "core.fs"
local history = require "spec.integration.history"
local http = require "core.http"
local json = require "core.json"
local task = require "core.task"
local world = require "spec.integration.world"

local BATCH = 100
local RANGE = { key = crypto.base64 "/app/", range_end = crypto.base64 "/app0" }
local WRITE_INTERVAL, IDLE_SECONDS = 0.02, 4

local turns = ...

local function call(w, path, body)
	return assert(cluster.call(w:client "a", "/v3/kv/" .. path, body, nil, 120))
end

-- Creates the keys, and lists them for prefix_puts.lua in the order in which `restore` copies them.
local function fill(w, count)
	local keys, lines, sorted = {}, {}, {}
	for first = 1, count, BATCH do
		local puts = json.list {}
		for i = first, math.min(count, first + BATCH - 1) do
			keys[i] = ("/app/%08x-%d"):format(math.random(1 << 31), i)
			local put = { key = crypto.base64(keys[i]), value = crypto.base64(crypto.random(100):rep(10)) }
			lines[keys[i]] = put.key .. " " .. put.value
			table.insert(puts, { request_put = put })
		end
		call(w, "txn", { success = puts })
	end
	table.sort(keys)
	for i, key in ipairs(keys) do sorted[i] = lines[key] end
	assert(fs.write(w.root .. "/keys", table.concat(sorted, "\n")))
end

local function etcd_cpu_seconds(w)
	local ticks = 0
	for _, name in ipairs { "a", "b", "c" } do
		local stat = assert(fs.read(("/proc/%d/stat"):format(w.machines[name].run.pid)))
		local user, system = stat:match("%)" .. (" %S+"):rep(11) .. " (%d+) (%d+)")
		ticks = ticks + user + system
	end
	return ticks / 100
end

local function start_restore(w)
	return w:beside("a", "restore", { "latest", "--prefix", "/app/", "--yes", wrap = { turns, "1" } })
end

local function start_script(w)
	return w:process("script",
		{ turns, "1", world.binary, "lua", "tools/bench/prefix_puts.lua", w:client "a", w.root .. "/keys" })
end

-- Writes at a fixed rate, without waiting for earlier writes, so that a stall counts for each write that it delays.
---@param is_over fun(): any
---@return string  the median and the 99th percentile, in milliseconds
local function write_latency(w, is_over)
	local _ <close> = http.hold()
	local latencies, sent = {}, 0
	repeat
		sent = sent + 1
		task.spawn(function()
			local began = task.now()
			local response = http.request { url = w:client "a" .. "/v3/kv/put", method = "POST", keep = true,
				timeout = 30, body = json.encode { key = crypto.base64 "/other", value = crypto.base64 "v" } }
			table.insert(latencies, response and response.status == 200 and 1000 * (task.now() - began) or math.huge)
		end)
		task.sleep(WRITE_INTERVAL)
	until is_over()
	world.wait(function() return #latencies == sent end, 60, "the writes have finished")
	table.sort(latencies)
	return ("%.1f; %.1f"):format(latencies[math.ceil(sent * 0.5)], latencies[math.ceil(sent * 0.99)])
end

-- Deletes the keys, and measures the process that copies them back. `cpu` includes etcd's.
---@param options {writer: boolean}?  writer: another client writes meanwhile, which adds to `cpu`
---@return {seconds: number, own_cpu: number, cpu: number, memory: string, latency: string?}
local function sample(w, count, start, options)
	call(w, "compaction", { revision = call(w, "deleterange", RANGE).header.revision, physical = true })
	local began, etcd = task.now(), etcd_cpu_seconds(w)
	local run = start(w)
	local latency = options and options.writer and write_latency(w, function() return run.done end) or nil
	assert(run:exit(600) == 0, run:log())
	local milliseconds, memory = run:stdout():match "(%S+) (%S+)"
	local result = { seconds = task.now() - began, own_cpu = milliseconds / 1000, memory = memory, latency = latency,
		cpu = milliseconds / 1000 + etcd_cpu_seconds(w) - etcd }
	local restored = call(w, "range", { key = RANGE.key, range_end = RANGE.range_end, count_only = true }).count
	assert(tonumber(restored) == count, ("%s keys were restored"):format(restored))
	return result
end

local function measure(w, count)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
	w.policy.exec = ("{ %q }"):format(assert(cluster.binary "3.6"))
	w:founded "a b c"
	fill(w, count)
	history.back_up(w, "a")
	local before = sample(w, count, start_script)
	local copy = sample(w, count, start_restore)
	local baseline = (before.cpu + sample(w, count, start_script).cpu) / 2
	print(("copying back %d keys of 1 KB, s\t%.1f"):format(count, copy.seconds))
	print(("copying back %d keys: own CPU time, s\t%.1f"):format(count, copy.own_cpu))
	print(("copying back %d keys: peak memory, MB\t%s\tthe same for all"):format(count, copy.memory))
	print(("  CPU time with etcd's; that of a script of puts, s\t%.1f; %.1f"):format(copy.cpu, baseline))
	print(("  CPU time with etcd's, against that script\t%.2f\t<= 1.5"):format(copy.cpu / baseline))
	local idle_until = task.now() + IDLE_SECONDS
	print("  another client's writes, idle: median; p99, ms", write_latency(w, function() return task.now() > idle_until end))
	print("  the same during the copy", sample(w, count, start_restore, { writer = true }).latency)
end

for _, count in ipairs { select(2, ...) } do
	local w = world.new()
	local ok, message = pcall(measure, w, math.tointeger(tonumber(count)))
	if not ok then io.stderr:write(w:tails(), "\n") end
	w:close()
	if not ok then error(message, 0) end
end
