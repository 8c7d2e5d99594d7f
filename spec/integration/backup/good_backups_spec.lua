-- Backups stay useful on real etcd despite alarms, diverged members, wrong clocks and a failing or full store.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local crypto = require "core.crypto"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local world = require "spec.integration.world"

local command, back_up = history.command, history.back_up

local function metric(w, name)
	local response = kept.get(w, "a", "/metrics")
	return response and tonumber(response.body:match("\netcd_bootstrap_" .. name .. " (%S+)"))
end

describe("under a CORRUPT alarm", function()
	world.it("no backup is taken or pruned", function(w)
		history.configure(w, "keep = 1, every = 1")
		kept.founded(w, "a")
		w.machines.a.run:says "saved backup"
		history.alarm(w, "a", "ACTIVATE", "CORRUPT")
		world.wait(function() return (metric(w, "backup_failures_total") or 0) > 0 end, 20, "a backup has failed")
		local before, failures = history.listed(w, "a"), metric(w, "backup_failures_total")
		local run = w:beside("a", "backup", { "--timeout", "1" })
		assert.not_equal(0, run:exit())
		assert.matches("CORRUPT", run:log())
		world.wait(function() return metric(w, "backup_failures_total") > failures end, 20, "the next one has failed too")
		assert.same(before, (history.listed(w, "a")))
		kept.stop_all(w, "a")
	end)

	-- Stores a snapshot with the alarm after a good backup, as an earlier release did. Returns both names.
	local function store_corrupt(w, more)
		local store = history.configure(w, more)
		w:founded "a"
		local good = back_up(w, "a", "good")
		w:must_put("a", "k", "suspect")
		history.alarm(w, "a", "ACTIVATE", "CORRUPT")
		local meta = json.decode(world.read(("%s/%s.json"):format(store, good)))
		meta.revision, meta.sequence = meta.revision + 1, nil
		local bad = require "history.backups".name(meta)
		local path = store .. "/" .. bad
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", path .. ".db")
		local bytes = world.read(path .. ".db")
		meta.size, meta.sha256 = #bytes, crypto.hex(crypto.sha256(bytes))
		world.write(path .. ".json", json.encode(meta))
		w:kill "a"
		return good, bad
	end

	world.it("an earlier release's backup is skipped by latest, and accepts writes if it is named", function(w)
		local good, bad = store_corrupt(w)
		assert.matches(good .. " was restored", command(w, "a", 0, "restore", "latest", "--aside"), 1, true)
		assert.matches(", CORRUPT", command(w, "a", 0, "backup", "--list"), 1, true)
		assert.matches("cleared the CORRUPT alarm", command(w, "a", 0, "restore", bad, "--aside"), 1, true)
		history.start(w, "a")
		w:must_get("a", "k", "suspect")
		w:must_put("a", "k", "accepted")
	end)

	world.it("an earlier release's backup is skipped by an automatic restore", function(w)
		store_corrupt(w, 'restore = "auto"')
		w:list { "d", "e", "f" }
		history.start(w, "d e f")
		w:must_get("e", "k", "good")
	end)
end)

describe("a backup", function()
	world.it("is never taken from a member that lacks writes at the same Raft index", function(w)
		history.configure(w)
		w:founded "a b c"
		-- The last follower is the first choice.
		local stale = w:leader "a b c" == "c" and "b" or "c"
		local path = w:machine(stale).data .. "/member/snap/db"
		local function restart(edit)
			w:must_get(stale, "k", w:get("a", "k"))
			w:stop(stale)
			local bytes = edit(world.read(path))
			world.write(path, bytes)
			history.start(w, "a b c", stale)
			return bytes
		end
		w:must_put("a", "k", "0")
		local earlier = restart(function(bytes) return bytes end)
		for i = 1, 51 do w:must_put("a", "k", tostring(i)) end
		restart(function()
			local index = (">I8"):pack(require "etcd.storage.database".applied(path))
			return (earlier:gsub("consistent_index\0\0\0\0....", function() return "consistent_index" .. index end))
		end)
		w:must_get(stale, "k", "0")
		assert.equal(history.revision(w, "a"), tonumber(back_up(w, stale):match "%-(%d+)%-"))
	end)

	world.it("that is dated in the future is not the newest, and does not hide that backups fail", function(w)
		local store = history.configure(w, "keep = 2")
		w:founded "a"
		local future = history.redate(w, back_up(w, "a", "old"), os.time() + 400 * 86400)
		w:stop "a"
		assert(fs.remove(w:machine "a".data .. ".state/last-backup.json")) -- it has the real date
		local read_only = ([[{ to = (function(store)
			store.put = function() return nil, "read-only", "denied" end
			return store
		end)(directory { path = %q }) }]]):format(store)
		kept.keep(w, "a", { backup = read_only })
		world.wait(function() return (metric(w, "backup_failures_total") or 0) >= 2 end, 10, "the backup is retried")
		assert.equal(0, metric(w, "last_backup_timestamp_seconds"))
		local newest = back_up(w, "a", "new")
		assert.same({ future, newest }, (history.listed(w, "a")))
		kept.stop_all(w, "a")
		assert.matches(newest .. " was restored", command(w, "a", 0, "restore", "latest", "--aside"), 1, true)
	end)

	world.it("makes room in a full store, but never by deleting the last one", function(w)
		local store = history.configure(w, "keep = 10")
		assert(fs.mkdir(store))
		if assert(proc.run { "mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", store }).status ~= 0 then
			return busted.pending "no rights to mount a file system"
		end
		local _ <close> = setmetatable({}, { __close = function() world.succeed("umount", "--lazy", store) end })
		-- Leaves too little for a backup, but enough for the pages by which the database may have grown.
		local function fill()
			proc.run { "sh", "-c", 'cat /dev/zero >>"$0"; truncate --size=-16K "$0"', store .. "/filler" }
		end
		w:founded "a"
		local names = {}
		for i = 1, 4 do names[i] = back_up(w, "a", tostring(i)) end
		for i = 5, 6 do
			fill()
			history.configure(w, "keep = 2")
			names[i] = back_up(w, "a", tostring(i))
			assert.is_true(fs.stat(("%s/%s.db"):format(store, names[i])).size > 16 << 10)
			assert.same({ names[i - 1], names[i] }, (history.listed(w, "a")))
		end
		history.configure(w, "keep = 1")
		w:must_put("a", "k", ("x"):rep(500000))
		fill()
		assert.matches("No space left", command(w, "a", 1, "backup"), 1, true)
		assert.same({ names[6] }, (history.listed(w, "a")))
	end)
end)
