-- What `backup.continuous` costs under load, and how fast `backup --export` replays. Prints rows of label, measurement
-- and goal.
-- Usage: etcd-bootstrap lua tools/bench/archive.lua ROUNDS SECONDS ENTRIES...
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local archived = require "spec.integration.archived"
local chunk = require "backup.archive.chunk"
local crypto = require "core.crypto"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local protobuf = require "etcd.protobuf"
local task = require "core.task"
local world = require "spec.integration.world"

local RATE = 1000 -- writes of 1 KB a second
local WARM_UP = 2 -- seconds
local TICKS = 100 -- per second, in /proc
local PUT, COMPACTION, HEADER = 4, 7, 100 -- fields of etcdserverpb.InternalRaftRequest
local CHUNK_ENTRIES, KEYS = 4000, 10000

-- Includes the children that have exited.
local function cpu_seconds(pid)
	local stat, ticks = assert(world.read(("/proc/%s/stat"):format(pid))), 0
	for field in stat:match("%)" .. (" %S+"):rep(11) .. " (%d+ %d+ %d+ %d+)"):gmatch "%d+" do
		ticks = ticks + tonumber(field)
	end
	return ticks / TICKS
end

local function megabytes(pid, field)
	return tonumber((world.read(("/proc/%s/status"):format(pid)) or ""):match(field .. ":%s*(%d+)") or 0) / 1000
end

local function store_policy(w, name, continuous)
	return ("{ to = directory { path = %q }, continuous = %s }"):format(("%s/%s/store"):format(w.root, name), continuous)
end

-- Starts a cluster of one node.
local function start(w, name, continuous)
	w:list({ name }, name)
	kept.keep(w, name, { backup = store_policy(w, name, continuous),
		keep = ("{ interval = 1, listen = '%s:2382' }"):format(w:address(name)) })
	w:must_work(name)
	archived.await_base(w, name)
end

local function counters(w, name)
	return { time = task.now(), writes = history.revision(w, name), etcd = cpu_seconds(kept.child(w, name)),
		supervisor = cpu_seconds(w.machines[name].run.pid) }
end

-- Two clusters take the same load at the same time, so that noise affects both. Returns what each used.
local function round(w, seconds, archiving)
	local names, used = { "a", "b" }, {}
	for i, name in ipairs(names) do start(w, name, i == archiving) end
	for _, name in ipairs(names) do -- its medium load is RATE, over gRPC
		w:process("load-" .. name, { "etcdctl", "--endpoints", w:client(name), "check", "perf", "--load=m" })
	end
	task.sleep(WARM_UP)
	for i, name in ipairs(names) do used[i] = counters(w, name) end
	task.sleep(seconds)
	for i, name in ipairs(names) do
		for key, value in pairs(counters(w, name)) do used[i][key] = value - used[i][key] end
		used[i].memory = megabytes(w.machines[name].run.pid, "VmHWM")
	end
	local stored = 0
	for _, name in ipairs(assert(fs.list(w:machine(names[archiving]).dir .. "/store"))) do
		stored = math.max(stored, (archive.parse(name) or { revision = 0 }).revision)
	end
	assert(stored > used[archiving].writes / 2, "the archive has fallen behind")
	kept.stop_all(w, "a b")
	return used[archiving], used[3 - archiving]
end

local function in_world(measure, ...)
	local w = world.new()
	local results = table.pack(pcall(measure, w, ...))
	if not results[1] then io.stderr:write(w:tails(), "\n") end
	w:close()
	assert(results[1], results[2])
	return table.unpack(results, 2)
end

-- Returns the median, and the range.
local function summary(values)
	table.sort(values)
	local median = (values[(#values + 1) // 2] + values[#values // 2 + 1]) / 2
	return ("%.1f (%.1f to %.1f)"):format(median, values[1], values[#values])
end

local function archiving(rounds, seconds)
	local rates, shares, increases, memory = {}, {}, {}, {}
	for i = 1, rounds do
		local with, without = in_world(round, seconds, i % 2 + 1)
		rates[i], memory[i] = with.writes / with.time, with.memory
		shares[i] = (with.supervisor - without.supervisor) / with.writes * RATE * 100
		increases[i] = (with.etcd / with.writes / (without.etcd / without.writes) - 1) * 100
	end
	print("archiving: writes of 1 KB a second", summary(rates), RATE)
	print(("archiving: percent of a core for %d a second"):format(RATE), summary(shares), "< 5")
	print("archiving: percent more CPU per write in etcd", summary(increases), "< 2")
	print("archiving: the supervisor's peak memory, MB", summary(memory), "")
end

local function request(kind, ...)
	return protobuf.field(kind, protobuf.encode(...)) .. protobuf.field(HEADER, protobuf.encode(1))
end

-- Continues a snapshot with the chunks that this load gives. Every key is overwritten and compacted repeatedly, so that
-- the database does not grow with the log.
local function write_archive(store, meta, count)
	local value, index, revision = crypto.random(1024), meta.archive.index_limit, meta.revision
	local first = meta.archive.index + 1
	for _ = 1, count // CHUNK_ENTRIES do
		local entries, marks = {}, {}
		local function add(data)
			index = index + 1
			table.insert(entries, { index = index, data = data })
		end
		for i = 1, CHUNK_ENTRIES do
			revision = revision + 1
			add(request(PUT, ("/bench/%08d"):format(revision % KEYS), value))
			if revision % KEYS == 0 then add(request(COMPACTION, revision)) end
			if i % RATE == 0 then table.insert(marks, { index = index, time = meta.taken * 1000, revision = revision }) end
		end
		local file = { cluster_id = meta.cluster_id, series = meta.archive.series, first = first, last = index }
		local bytes = assert(chunk.encode({}, { cluster_id = file.cluster_id, series = file.series, first = first,
			last = index, version = meta.archive.version, term = 2, digest = "0", marks = marks }, entries))
		file.revision, file.at, file.kind = revision, meta.taken, "wal"
		world.write(store .. "/" .. archive.name(file), bytes)
		first = index + 1
	end
	return revision
end

local function replay(w, count)
	local store = w:machine("a").dir .. "/store"
	w.policy.backup = store_policy(w, "a", true)
	w:founded "a"
	local meta = json.decode(world.read(("%s/%s.json"):format(store, history.back_up(w, "a", "value"))))
	w:stop "a"
	local revision, before, own, heap = write_archive(store, meta, count), cpu_seconds "self", 0, 0
	local polling = os.clock()
	local run = w:boot("a", { verb = "backup", "--export", w.root .. "/export.db" })
	while not run.done do
		own, heap = math.max(own, megabytes(run.pid, "VmHWM")), math.max(heap, megabytes(kept.child(w, "a"), "RssAnon"))
		task.sleep(0.05)
	end
	local seconds = cpu_seconds "self" - before - (os.clock() - polling)
	assert(run:exit() == 0 and database.revision(w.root .. "/export.db") == revision, run:log())
	print(("export of %d entries of 1 KB: per CPU second"):format(count), ("%.0f"):format(count / seconds), ">= 20000")
	print(("export of %d entries: peak memory; etcd's heap, MB"):format(count), ("%.0f; %.0f"):format(own, heap),
		"independent of the log")
end

if arg[1] ~= "0" then archiving(tonumber(arg[1]), tonumber(arg[2])) end
for i = 3, #arg do in_world(replay, math.tointeger(arg[i])) end
print("etcd version; load average", world.etcd_version() .. "; " .. assert(fs.read "/proc/loadavg"):match "%S+", "")
