-- Intact data always starts: members of a restored cluster are killed at random instants, above all while their files
-- look as if a part were lost. SEED= chooses the instants, and ROUNDS= how often each kind is tried.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local core = require "core.wal"
local damage = require "spec.integration.damage"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local tables = require "util.tables"
local task = require "core.task"
local wal = require "etcd.storage.wal"
local world = require "spec.integration.world"

local NAMES, ROUNDS, POLL = { "a", "b", "c" }, tonumber(os.getenv "ROUNDS") or 1, 0.0005
local SNAPSHOT_COUNT = 50
-- Saving the database often makes it likelier to be beyond the WAL.
local EXEC = '{ %q, "--logger=zap", "--snapshot-count=%d", "--backend-batch-interval=2ms", "--heartbeat-interval=50", '
	.. '"--election-timeout=500", "--max-wals=2" }'

local function place_of(w, name) return datadir.at(w:machine(name).data) end
local function last_segment(place) return table.remove(damage.files(place.wal, "wal")) end
local function is_full(path) return fs.stat(path).size > wal.SEGMENT_SIZE end
local function others(name) return tables.filter(NAMES, function(other) return other ~= name end) end

local function receives_snapshot(place)
	return tables.any(assert(fs.list(place.snap)), function(file) return file:find "%.snap%.db$" end)
end

-- Delays each write to a segment by 0.1 s, as a slow disk does. With -D, etcd keeps the process ID.
local function slow_writes(segment)
	return { "strace", "-Df", "--seccomp-bpf", "-o", "/dev/null", "-P", segment, "-e", "trace=write", "-e",
		"inject=write:delay_enter=100000" }
end

local function start(w, name, wrap)
	local run = w:boot(name, { wrap = wrap })
	local function started() return run:log():find("starting an etcd server", 1, true) end
	world.wait(function() return started() or run.done end, 30, name .. " starts etcd or exits", 0.005)
	assert.is_truthy(started(), run:log())
end

-- Kills a member within `seconds`, and counts the signs of a loss that its files show.
local function kill(w, name, seconds)
	task.sleep(math.random() ^ 2 * seconds)
	w:machine(name).run:kill "KILL"
	w:machine(name).run:exit()
	local place = place_of(w, name)
	local data, last_entry = datadir.read(place), assert(core.sound(damage.files(place.wal, "wal"))).index or 0
	assert.same({ "member", "" }, { data.state, data.incomplete or data.why })
	for sign, shown in pairs { kills = true, ["database beyond the last entry"] = data.applied > last_entry,
		["full last segment"] = is_full(last_segment(place)), ["snapshot pending"] = receives_snapshot(place),
		["blank database"] = data.applied == 0 } do
		w.counts[sign] = (w.counts[sign] or 0) + (shown and 1 or 0)
	end
end

local function keep_calling(body)
	local running = task.spawn(function()
		while true do
			if not body() then task.sleep(0.05) end
		end
	end)
	return setmetatable({}, { __close = function() running:cancel() end })
end

local function fall_behind(w, name)
	kill(w, name, 0.2)
	for i = 1, 2 * SNAPSHOT_COUNT do w:must_put(others(name)[1], "missed", ("x"):rep(100 * i)) end
end

local function kill_catching_up(w, name, seconds)
	local place = place_of(w, name)
	local applied = math.max((datadir.extent(place) or {}).index or 0, database.applied(place.database) or 0)
	local pending = fs.stat(place.snap) and receives_snapshot(place)
	local slow = w:has_log(name) and slow_writes(last_segment(place)) or nil
	start(w, name, slow)
	world.wait(function()
		return (database.applied(place.database) or 0) > applied
			or not pending and fs.stat(place.snap) and receives_snapshot(place)
	end, 30, name .. " catches up", POLL)
	kill(w, name, seconds)
end

local INSTANTS = {}

function INSTANTS.cut(w, name)
	local segment = last_segment(place_of(w, name))
	local _ <close> = keep_calling(function() return damage.pad_wal(w:client(others(name)[1])) end)
	world.wait(function() return is_full(segment) end, 60, name .. " cuts its segment", POLL)
	kill(w, name, 0.005)
end

function INSTANTS.entries(w, name)
	fall_behind(w, name)
	kill_catching_up(w, name, 0.05)
end

-- A restarted leader has no entries before its last snapshot, so it sends that.
function INSTANTS.snapshot(w, name)
	fall_behind(w, name)
	for _, other in ipairs(others(name)) do
		kill(w, other, 0.1)
		start(w, other)
	end
	kill_catching_up(w, name, 0.5)
end

function INSTANTS.join(w, name)
	kill(w, name, 0.1)
	w:wipe(name)
	kill_catching_up(w, name, 0.01)
end

local function restore(w)
	w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups")
	w:founded "a b c"
	w:must_put("a", "restored", "yes")
	assert.equal(0, w:beside("a", "backup"):exit())
	for _, name in ipairs(NAMES) do w:kill(name) end
	for _, name in ipairs(NAMES) do
		w:wipe(name)
		assert.equal(0, w:beside(name, "restore", { "latest" }):exit())
	end
	for _, name in ipairs(NAMES) do
		start(w, name)
		kill(w, name, 0.3)
		start(w, name)
	end
end

describe("intact data #invariant", function()
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
		world.it(("starts after every kill of etcd %s"):format(version), function(w)
			w.policy.exec, w.counts = EXEC:format(assert(cluster.binary(version)), SNAPSHOT_COUNT), {}
			restore(w)
			local writes = 0
			local _ <close> = keep_calling(function()
				writes = writes + 1
				return w:put(NAMES[writes % #NAMES + 1], "load", "x")
			end)
			for _ = 1, ROUNDS do
				for _, instant in ipairs(tables.sorted(INSTANTS)) do
					w:converge "a b c"
					local name = NAMES[math.random(#NAMES)]
					INSTANTS[instant](w, name)
					start(w, name)
				end
			end
			for _, name in ipairs(NAMES) do w:must_get(name, "restored", "yes") end
			for _, sign in ipairs(tables.sorted(w.counts)) do io.write(("etcd %s, %s: %d\n"):format(version, sign, w.counts[sign])) end
		end)
	end
end)
