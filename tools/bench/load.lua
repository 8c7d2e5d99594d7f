-- What supervisors with every feature on cost the clients of etcd. Prints rows of label, measurement and goal.
-- Usage: etcd-bootstrap lua tools/bench/load.lua MEGABYTES SECONDS RATE
--
-- The same three members run bare, supervised and bare again, with mutual TLS and a steady writer on each. Two clusters
-- at once would share the processors, so the supervisors would slow the bare one too.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
local task = require "core.task"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local pki = require "spec.integration.pki"
local tasks = require "util.task"
local world = require "spec.integration.world"

local MEGABYTES, SECONDS = assert(tonumber(arg[1])), assert(tonumber(arg[2]))
local NAMES, RATE = maintained.NAMES, assert(tonumber(arg[3])) -- writes of 1 KB a second, on each member
local FILL_VALUE, FILL_BATCH = 8000, 100 -- bytes; values in a transaction
local WARM_UP, JOB_TIMEOUT = 2, 120 -- seconds

-- Without an Accept header, etcd does not log each request that comes with a client certificate.
local function post(w, name, path, body)
	local response, message = http.request { url = w:client(name) .. "/v3/kv/" .. path, method = "POST", body = body,
		tls = w.tls, keep = true, timeout = 60, headers = { accept = {} } }
	assert(response and response.status == 200, response and response.body or message)
end

local function put_request(key, size)
	return ('{"key":"%s","value":"%s"}'):format(crypto.base64(key), crypto.base64(crypto.hex(crypto.random(size // 2))))
end

local function database_size(w)
	return tonumber(assert(cluster.status(w:client "a", w.tls)).dbSize) / 1e6
end

-- Frequent Raft snapshots keep the later starts from reading all this from the WAL.
local function fill(w)
	w:list(NAMES)
	w:boot_all("a b c", { policy = { exec = ("{ %q, '--logger=zap', '--snapshot-count=20' }"):format(world.etcd) } })
	w:converge "a b c"
	local leader, count = w:leader "a b c", 0
	assert(tasks.map(NAMES, function()
		while database_size(w) < MEGABYTES do
			local puts = {}
			for i = 1, FILL_BATCH do
				count = count + 1
				puts[i] = ('{"request_put":%s}'):format(put_request(("/fill/%08d"):format(count), FILL_VALUE))
			end
			post(w, leader, "txn", ('{"success":[%s]}'):format(table.concat(puts, ",")))
		end
		return true
	end))
end

local function stop(w)
	for _, name in ipairs(NAMES) do w.machines[name].run:kill "TERM" end
	for _, name in ipairs(NAMES) do w.machines[name].run:exit(60) end
end

-- Measuring ---------------------------------------------------------------------------------------

-- Includes the children that have exited.
local function cpu_seconds(pid)
	local stat, ticks = assert(world.read(("/proc/%d/stat"):format(pid))), 0
	for field in stat:match("%)" .. (" %S+"):rep(11) .. " (%d+ %d+ %d+ %d+)"):gmatch "%d+" do ticks = ticks + tonumber(field) end
	return ticks / 100
end

local function counters(w)
	local sum = { seconds = task.now(), etcd = 0, supervisors = 0, requests = 0, hashes = 0 }
	for _, name in ipairs(NAMES) do
		local pid, child = w.machines[name].run.pid, kept.child(w, name)
		local body = assert(http.request { url = w:client(name) .. "/metrics", tls = w.tls, timeout = 60 }).body
		sum.etcd, sum.supervisors = sum.etcd + cpu_seconds(child or pid), sum.supervisors + (child and cpu_seconds(pid) or 0)
		sum.hashes = sum.hashes + tonumber(body:match "\netcd_mvcc_hash_rev_duration_seconds_count (%d+)")
		for method, count in body:gmatch '\ngrpc_server_started_total{grpc_method="(%a+)"[^}]*} (%S+)' do
			sum.requests = sum.requests + (method == "Put" and 0 or tonumber(count))
		end
	end
	return sum
end

-- A write's latency counts from when it was due, so a member that blocks is charged for each write that it delays.
local function write_steadily(w, index, phase)
	local due, body = task.now() + index / #NAMES / RATE, put_request("/steady/" .. index, 1000)
	while not phase.ended do
		task.sleep(math.max(0, due - task.now()))
		post(w, NAMES[index], "put", body)
		local now = task.now()
		if phase.last then
			table.insert(phase.latencies, now - due)
			phase.pause, phase.last = math.max(phase.pause, now - phase.last), now
		end
		due = due + 1 / RATE
	end
	for unsent = due, phase.ended, 1 / RATE do table.insert(phase.latencies, phase.ended - unsent) end
	return true
end

-- Writes for as long as `body` runs. Returns the latencies, the longest pause and the counters' increases.
local function measure(w, body)
	local phase, before = { latencies = {}, pause = 0 }, counters(w)
	local writers = task.spawn(tasks.map, { 1, 2, 3 }, function(index) return write_steadily(w, index, phase) end)
	task.sleep(WARM_UP)
	phase.last = task.now()
	body()
	phase.ended = task.now()
	assert(writers:join())
	for key, value in pairs(counters(w)) do phase[key] = value - before[key] end
	return phase
end

local function merge(...)
	local sum = { latencies = {}, pause = 0, seconds = 0, etcd = 0, supervisors = 0, requests = 0, hashes = 0 }
	for _, phase in ipairs { ... } do
		table.move(phase.latencies, 1, #phase.latencies, #sum.latencies + 1, sum.latencies)
		sum.pause = math.max(sum.pause, phase.pause)
		for key in ("seconds etcd supervisors requests hashes"):gmatch "%S+" do sum[key] = sum[key] + phase[key] end
	end
	return sum
end

-- The phases --------------------------------------------------------------------------------------

local function bare(w)
	w:boot_all "a b c"
	w:converge "a b c"
	world.succeed("sync", "-f", w.root)
	local phase = measure(w, function() task.sleep(SECONDS / 2) end)
	stop(w)
	return phase
end

local function await(what, holds)
	world.wait(holds, JOB_TIMEOUT, what, 0.5)
end

local function total(w, operation)
	local sum = 0
	for _, name in ipairs(NAMES) do sum = sum + (maintained.done(w, name, operation) or 0) end
	return sum
end

local function snapshots(w)
	local count = 0
	for _, name in ipairs(fs.list(w.root .. "/store") or {}) do count = count + (name:find "Z%.json$" and 1 or 0) end
	return count
end

local function edit(w, name, old, new)
	local path = w.machines[name].dir .. "/policy.lua"
	world.write(path, (world.read(path):gsub(old, new)))
	w.machines[name].run:kill "HUP"
end

local function supervised(w)
	for _, name in ipairs(NAMES) do
		kept.keep(w, name, {
			keep = ("{ listen = '%s:2382', defrag = true, rollout = true, restart_hung = '2m', resize = true, repair = true, "
				.. "verify = '100d' }"):format(w:address(name)),
			backup = ("{ to = directory { path = %q }, every = '1d', compress = 'zstd', continuous = true, restore = 'auto', "
				.. "test_restore = '1d' }"):format(w.root .. "/store"),
		})
	end
	w:converge "a b c"
	await("the jobs of the start are done", function()
		for _, name in ipairs(NAMES) do
			local log = w.machines[name].run:log()
			assert(not log:find "restore test failed", log)
			if log:find "the restore test passed" then return total(w, "verify") >= 3 end
		end
	end)
	world.succeed("sync", "-f", w.root)
	local coordinator, phases = kept.keeper(w, "a b c"), {}
	phases.steady = measure(w, function() task.sleep(SECONDS) end)
	phases.comparison = measure(w, function() -- a period that begins now makes one due
		local period = ("verify = %d"):format(task.time() // 1)
		for _, name in ipairs(NAMES) do edit(w, name, "verify = '100d'", period) end
		await("a comparison is done", function() return total(w, "verify") > 3 end)
	end)
	phases.backup = measure(w, function()
		local before, age = snapshots(w), task.time() - kept.status(w, coordinator).supervise.last_backup
		edit(w, coordinator, "every = '1d'", ("every = %d"):format(age // 1))
		await("a backup is done", function() return snapshots(w) > before end)
	end)
	stop(w)
	return phases
end

-- Reporting ---------------------------------------------------------------------------------------

local function percentile(phase, share)
	table.sort(phase.latencies)
	return phase.latencies[math.ceil(#phase.latencies * share)]
end

local function report(label, phase, base, goal)
	local p99 = percentile(phase, 0.99)
	print(("%s (%.0f s): median; p99; longest pause, ms"):format(label, phase.seconds),
		("%.1f; %.1f; %.0f"):format(1000 * percentile(phase, 0.5), 1000 * p99, 1000 * phase.pause), "")
	if not base then return end
	print("  p99; longest pause, against bare",
		("%.2f; %.2f"):format(p99 / percentile(base, 0.99), phase.pause / base.pause), goal or "")
end

local function report_cost(phase)
	print("  percent of a core: three etcds; three supervisors",
		("%.1f; %.1f"):format(100 * phase.etcd / phase.seconds, 100 * phase.supervisors / phase.seconds), "")
	print("  other gRPC requests a second; hashes", ("%.1f; %d"):format(phase.requests / phase.seconds, phase.hashes), "")
end

local function run(w)
	pki.self_issuing(w)
	w.etcd.extra = "{ ETCD_QUOTA_BACKEND_BYTES = '8000000000' }"
	local _ <close> = http.hold()
	fill(w)
	print("etcd version; database, MB; writes a second", ("%s; %.0f; %d"):format(world.etcd_version(), database_size(w),
		#NAMES * RATE), "")
	stop(w)
	local before, phases, after = bare(w), supervised(w), bare(w)
	local base = merge(before, after)
	report("bare", base)
	report_cost(base)
	report("bare, the first half alone", before, base, "the noise")
	report("supervised, steady", phases.steady, base, "<= 1.1")
	report_cost(phases.steady)
	report("supervised, a comparison", phases.comparison, base)
	report_cost(phases.comparison)
	report("supervised, a backup", phases.backup, base)
	report_cost(phases.backup)
	report("supervised, all three", merge(phases.steady, phases.comparison, phases.backup), base, "<= 1.1")
	print("load average", (assert(fs.read "/proc/loadavg"):match "%S+"), "")
end

local w = world.new()
local ok, message = xpcall(run, debug.traceback, w)
if not ok then io.stderr:write(w:tails(), "\n") end
w:close()
if not ok then error(message, 0) end
