-- damaged_spec.lua - a log that lost a bit is told from one that a crash cut: the first no etcd starts on,
-- the second every etcd repairs.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local datadir = require "etcd.storage.datadir"
local proc = require "core.proc"
local task = require "core.task"
local world = require "spec.integration.world"

local VALUE <const> = ("v"):rep(200)

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function log_of(w, name)
	return w:machine(name).data .. "/member/wal/0000000000000000-0000000000000000.wal"
end

-- Flip a bit amid the first such text, or flip it back.
local function flip(path, text)
	local file <close> = assert(io.open(path, "r+b"))
	local at = assert(file:read "a":find(text:sub(1, -2), 1, true)) + #text - 2
	assert(file:seek("set", at))
	local byte = file:read(1):byte()
	assert(file:seek("set", at))
	assert(file:write(string.char(byte ~ 16)))
end

-- Every file that etcd has on a machine and what is in it.
local function content(w, name)
	return world.succeed("sh", "-c", "cd " .. w:machine(name).data .. "/member && find snap wal -type f | sort | xargs cksum")
end

-- The real etcd on a copy of the data, alone -> whether it serves clients or ends, what it said
local function starts(w, name)
	local copy, log, ended = w.root .. "/copy", w.root .. "/copy.log", nil
	world.succeed("cp", "-a", w:machine(name).data, copy)
	world.write(log, "")
	local child <close> = assert(proc.spawn { world.etcd, "--name", name, "--data-dir", copy, "--listen-client-urls", w:client(name),
		"--advertise-client-urls", w:client(name), "--listen-peer-urls", (w:peer(name):gsub("%d+$", "2390")), "--force-new-cluster",
		stdout = "null", stderr = log })
	local waiting = task.spawn(function() ended = child:wait() end)
	world.wait(function()
		return ended or world.read(log):find("ready to serve client requests", 1, true)
	end, 60, "etcd serves on the copy, or has ended")
	local serves = not ended
	if serves then child:kill "KILL" end
	waiting:join()
	world.succeed("rm", "-r", copy)
	return serves, world.read(log)
end

-- D4: what is done to the log of a member that was killed, in its directory, by a shell.
local FIRST <const>, AFTER <const> = "0000000000000000-0000000000000000.wal", "0000000000000001-0000000000001000.wal"
local ODD <const> = {
	{ "an empty segment after the last", ": >" .. AFTER },
	{ "a segment of zeros after the last", "head -c 64000000 /dev/zero >" .. AFTER },
	{ "two of them", (": >%s; head -c 4096 /dev/zero >0000000000000002-0000000000001001.wal"):format(AFTER) },
	{ "a segment far from the first", ": >0000000000000007-0000000000001000.wal" },
	{ "a segment with digits left out of its name", ": >1-1000.wal" },
	{ "files that are no segments", "for f in x.wal 0-backup.wal ~.wal 0.tmp 1.tmp claim.json; do echo x >$f; done; cp " .. FIRST .. " " .. FIRST
		.. ".broken; mkdir old old.wal; ln -s /nowhere link.wal" },
	{ "a link to the segment", ("mv %s ../.. && ln -s ../../%s"):format(FIRST, FIRST) },
	{ "a record cut at the end", "truncate -s $(($(grep -obUaP '\\x01\\x02\\x03END' " .. FIRST .. " | tail -n1 | cut -d: -f1) + 4)) " .. FIRST },
	{ "segments of one number", (": >%s; : >0000000000000001-0000000000001001.wal"):format(AFTER), damaged = true },
	{ "segments with a number missing", (": >%s; : >0000000000000003-0000000000001001.wal"):format(AFTER), damaged = true },
	{ "no segment but in other files", ("mv %s x.wal"):format(FIRST), damaged = true },
	{ "zeros alone", ("head -c 64000000 /dev/zero >%s"):format(FIRST), damaged = true },
	{ "nothing", (": >%s"):format(FIRST), damaged = true },
	{ "its first segment gone", ("mv %s ../..; : >%s"):format(FIRST, AFTER), damaged = true },
	{ "a record cut before a segment", "truncate -s $(($(grep -obUaP '\\x01\\x02\\x03END' " .. FIRST .. " | tail -n1 | cut -d: -f1) + 4)) "
		.. FIRST .. "; : >" .. AFTER, damaged = true },
	{ "a directory in the place of a segment", "mkdir " .. AFTER, damaged = true },
}

-- A machine whose member was killed after some writes; restore() brings its data back to that.
local function killed(w, flags)
	w.policy.exec = ("{ %q, \"--logger=zap\"%s }"):format(world.etcd, flags or "")
	w:founded "a"
	for i = 1, 20 do w:must_put("a", "k" .. i, "\1\2\3END") end
	w:kill "a"
	local data = w:machine "a".data
	world.succeed("cp", "-a", data, w.root .. "/kept")
	return function()
		world.succeed("rm", "-rf", data)
		world.succeed("cp", "-a", w.root .. "/kept", data)
	end
end

local function in_log(w, command)
	world.succeed("sh", "-ec", "cd " .. w:machine "a".data .. "/member/wal; " .. command)
end

-- The run starts etcd on it, which works and goes on, and does so again.
local function goes_on(w, odd)
	for round = 1, 2 do
		w:boot "a"
		w:converge("a", 30)
		w:must_get("a", "k19", "\1\2\3END")
		if round == 2 then w:must_get("a", odd, "1") end
		w:must_put("a", odd, tostring(round))
		w:kill "a"
	end
end

describe("damaged", function()
	for where, wal in pairs { ["in the data directory"] = "data/member/wal", ["in a directory of its own"] = "logs/wal" } do
		world.it(("a log %s that vanished from a used disk is damage, whatever claim was left beside it"):format(where), function(w)
			local m = w:machine "a"
			local log, apart = m.dir .. "/" .. wal, wal:find "logs"
			w.policy.exec = ("{ %q }"):format(world.etcd)
			local o = { env = apart and { ETCD_WAL_DIR = log } or nil }
			w:list { "a" }
			assert.equal(0, (w:ends("a", { "--no-exec", env = o.env })))
			local claim = assert(world.read(log .. "/claim.json"))
			w:boot("a", o)
			w:converge "a"
			assert.is_nil(world.read(log .. "/claim.json"))
			w:must_put("a", "k", "v")
			w:stop "a"
			world.succeed("rm", "-r", log)
			for _, stale in ipairs { "", apart and log .. ".claim.json" or m.data .. "/member/claim.json", log .. "/claim.json" } do
				if stale ~= "" then
					world.succeed("mkdir", "-p", stale:match "^(.*)/")
					world.write(stale, claim)
				end
				local code, run = w:ends("a", o)
				assert.equal(4, code, run:log())
				has(run:log(), "/member/snap/db exists, but there is no WAL")
			end
		end)
	end

	world.it("a database that vanished from beside its log: etcd is started, and what may keep it from starting is said", function(w)
		local m = w:machine "a"
		local o = { env = { ETCD_WAL_DIR = m.dir .. "/logs/wal" } }
		w.policy.exec = ("{ %q, \"--logger=zap\", \"--snapshot-count=5\" }"):format(cluster.binary "3.7" or world.etcd)
		w:list { "a" }
		w:boot("a", o)
		for i = 1, 10 do w:must_put("a", "k" .. i, "v") end
		w:stop "a"
		world.succeed("rm", "-r", m.data .. "/member")
		local run = w:boot("a", o)
		run:says "is older than the WAL's snapshot at entry"
		run:says "info: starting "
	end)

	world.it("D4 a log with oddities: run starts what etcd starts, and calls damaged what etcd refuses", function(w)
		local restore = killed(w)
		for _, odd in ipairs(ODD) do
			local what, command = table.unpack(odd)
			io.write("  ", what, "\n")
			in_log(w, command)
			if odd.damaged then
				local kept = content(w, "a")
				local code, run = w:ends "a"
				assert.equal(4, code, what .. "\n" .. run:log())
				has(run:log(), "is damaged")
				assert.equal(kept, content(w, "a"))
				assert.is_false(starts(w, "a"), what)
			else
				goes_on(w, what)
			end
			restore()
		end
	end)

	world.it("D4 etcd goes on in a segment of zeros until a snapshot makes it the first that is read", function(w)
		local restore = killed(w, ", \"--snapshot-count=10\"")
		in_log(w, ("head -c 64000000 /dev/zero >%s"):format "0000000000000001-0000000000000040.wal")
		local told = w:beside("a", "diagnose")
		told:exit(60)
		has(told:stdout(), "0000000000000001-0000000000000040.wal is empty, probably after a power failure")
		goes_on(w, "before")
		w:boot("a"):says "0000000000000001-0000000000000040.wal has no WAL header"
		w:converge "a"
		for i = 1, 100 do w:must_put("a", "n" .. i, "w") end
		w:kill "a"
		local runs = starts(w, "a")
		local code, run = w:ends("a", { "--no-exec" })
		assert.equal(runs and 0 or 4, code, run:log())
		io.write("  etcd starts on it: ", tostring(runs), "\n")
		restore()
		goes_on(w, "restored")
	end)

	world.it("a flipped bit in the log: the run fails and changes nothing, a person moves it away, the machine joins anew", function(w)
		w:founded "a b c"
		for i = 1, 20 do w:must_put("a", "k" .. i, VALUE) end
		w:converge "a b c"
		local before = w:members "a"
		w:kill "c"
		for _, text in ipairs { "peerURLs", VALUE } do
			assert.is_true(starts(w, "c"))
			flip(log_of(w, "c"), text)
			local ran, said = starts(w, "c")
			assert.is_false(ran, said)
			local kept = content(w, "c")
			local code, run = w:ends "c"
			assert.equal(4, code)
			has(run:log(), log_of(w, "c") .. ": the record at byte ")
			has(run:log(), "does not match its checksum (see the runbook damaged-data.md)")
			assert.equal(kept, content(w, "c"))
			flip(log_of(w, "c"), text)
		end
		assert.equal(before.ids, w:members("a").ids)
		flip(log_of(w, "c"), VALUE)
		local told = w:beside("c", "diagnose")
		assert.equal(0, told:exit(60))
		has(told:stdout(), ": damaged, ")
		has(told:stdout(), "/member away (do not delete it)")
		assert.is_nil(told:stdout():find("nothing blocks this node", 1, true))
		assert.is_nil(told:stdout():find("\nWAL ", 1, true))
		world.succeed("mv", w:machine("c").data .. "/member", w:machine("c").data .. "/member.lost")
		w:boot "c"
		w:converge "a b c"
		assert.are_not.equal(before.by.c.id, w:members("a").by.c.id)
	end)

	world.it("a damaged log is ranked with none, and says so, when its cluster has lost its quorum", function(w)
		w:founded "a b c"
		for i = 1, 20 do w:must_put("c", "k" .. i, VALUE) end -- a and b would not wait for c's WAL
		w:kill "b"
		w:kill "c"
		flip(log_of(w, "c"), VALUE)
		local told = w:beside("c", "diagnose")
		assert.equal(3, told:exit(60))
		has(told:stdout(), ": damaged, ")
		has(told:stdout(), "run `etcd-bootstrap recover` on another member or restore a backup")
		assert.is_nil(told:stdout():find("; WAL: ", 1, true))
	end)

	world.it("a log whose etcd was killed again and again while it wrote is never called damaged", function(w)
		w:founded "a"
		local place = datadir.at(w:machine("a").data)
		for round = 1, 20 do
			local acknowledged, writers = 0, {}
			for n = 1, 8 do
				writers[n] = task.spawn(function()
					while w:put("a", ("%d.%d.%d"):format(round, n, acknowledged), ("x"):rep(math.random(1, 9000))) do
						acknowledged = acknowledged + 1
					end
				end)
			end
			world.wait(function()
				return acknowledged > math.random(10, 60)
			end, 30, "etcd takes writes in round " .. round)
			w:kill "a"
			for _, writer in ipairs(writers) do writer:join() end
			local data = datadir.read(place)
			world.invariant(assert.equal, "member", data.state, data.why)
			w:boot "a"
			w:converge "a"
		end
	end)
end)
