-- Members whose WAL segments are deleted while they run.
--
-- Invariant: such a member is stopped only to be rebuilt, and while it could rejoin, whatever the overrides. A backup
-- comes first, except under CORRUPT. Under an alarm only an outvoted member is rebuilt, and it needs no operator.
-- No acknowledged write is lost, and no intact member is rebuilt.
-- SEEDS="7 8" runs other random sequences; 20 in a row meet each obstacle with each fault.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local fs = require "core.fs"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local tables = require "util.tables"
local world = require "spec.integration.world"

local NAMES = maintained.NAMES
local VALUE = "victim-value"

local function segments(w, name)
	return damage.files(w:machine(name).data .. "/member/wal", "wal")
end

local function install(w, version)
	world.succeed("sh", "-c", 'ln -sf "$(command -v "$0")" "$1"', assert(cluster.binary(version)), w.root .. "/etcd")
end

local function start(w, version, settings)
	install(w, version)
	w.policy.exec = ("{ %q, '--logger=zap' }"):format(w.root .. "/etcd")
	w.policy.backup = ("{ to = directory { path = %q }, every = '1h', before_change = false }"):format(w.root .. "/store/backups")
	maintained.start(w, settings)
	local pids = {}
	for _, name in ipairs(NAMES) do
		while not segments(w, name)[2] do damage.pad_wal(w:client "a") end
		pids[name] = kept.child(w, name)
	end
	w:must_put("a", "key", "value")
	return pids
end

local function command(w, name, verb, arguments)
	arguments.policy = { keep = ("{ listen = '%s:2382' }"):format(w:address(name)) }
	local run = w:beside(name, verb, arguments)
	return run:exit(90), run:stdout() .. run:log()
end

local function finding(w, name)
	return tables.find(assert(kept.status(w, name)).problems, "cause", "cannot-restart")
end

local function backups(w)
	return #damage.files(w.root .. "/store/backups", "db")
end

local DELETIONS = { { 1 }, { 2 }, { 1, 2 } }

local OVERRIDES = { "repair-needed", "agreement", "survivors" }

-- Restarts b with a wrong value, which only a hash shows.
local function falsify(w, pids, exec)
	w:must_put("a", "victim", VALUE)
	w:must_get("b", "victim", VALUE)
	w:stop "b"
	damage.change_value(w:machine "b".data, VALUE)
	local run = kept.keep(w, "b", { exec = exec,
		keep = ("{ interval = 0.5, restart = { 0.2, 2 }, listen = '%s:2382', repair = true, verify = '2s' }")
			:format(w:address "b") })
	if exec then return run:says("found data inconsistency", 60) end
	run:says("waiting to repair", 60)
	pids.b = kept.child(w, "b")
end

-- What else is wrong with b. The initial corruption check of etcd 3.6 needs no Raft snapshot.
local FAULTS = {
	{ name = "no other fault" },
	{ name = "an outvoted member", begin = falsify },
	{ name = "a CORRUPT alarm", alarm = true },
	{ name = "an outvoted member and a CORRUPT alarm", begin = falsify, alarm = true },
	{ name = "a failed corruption check", version = "3.6", down = true, begin = function(w, pids)
		falsify(w, pids, ("{ %q, '--feature-gates=InitialCorruptCheck=true' }"):format(cluster.binary "3.6"))
	end },
}

-- Each begins a condition under which no member with the right data may stop. It returns what the job then reports, how
-- to end it, and whether it keeps a new member from joining.
local OBSTACLES = {
	function(w)
		history.alarm(w, "c", "ACTIVATE", "NOSPACE")
		return "alarm", function() history.alarm(w, "c", "DEACTIVATE", "NOSPACE") end
	end,
	function(w)
		assert(os.rename(w.root .. "/store", w.root .. "/away"))
		world.write(w.root .. "/store", "")
		return "backup", function() assert(os.remove(w.root .. "/store") and os.rename(w.root .. "/away", w.root .. "/store")) end
	end,
	function(_, pids)
		kept.kill(pids.c, "STOP")
		return "", function() kept.kill(pids.c, "CONT") end, true
	end,
	function(w, _, version)
		install(w, version == "3.7" and "3.6" or "3." .. tonumber(version:sub(3)) + 1) -- the gate accepts the next one
		return "version", function() install(w, version) end, true
	end,
}

local function await_refusal(w, name, text)
	world.wait(function()
		assert.not_matches("stopping etcd to repair", w:machine(name).run:log())
		local job = tables.find(assert(kept.status(w, name)).supervise.jobs, "name", "repair")
		return job.condition == "waiting" and not job.detail:find "paused" and job.detail:find(text, 1, true), job.detail
	end, 60, name .. " postpones its repair")
end

local function await_repairs(w, victims, pids, earlier_backups)
	world.wait(function()
		local stopped = tables.filter(NAMES, function(name) return not fs.stat("/proc/" .. pids[name]) end)
		local busy = tables.filter(stopped, function(name) return maintained.done(w, name, "repair") == 0 end)
		assert.is_true(#busy <= 1, "out of service at once: " .. table.concat(busy, " "))
		assert.is_true(backups(w) >= earlier_backups + #stopped, "a member was stopped without a backup")
		return #stopped == #victims and not busy[1]
	end, 180, "the members are rebuilt")
end

describe("a member that could not restart", function()
	for seed in (os.getenv "SEEDS" or "1 2 3 4 15 16"):gmatch "%d+" do
		local fault, obstacle = FAULTS[seed % #FAULTS + 1], OBSTACLES[seed % #OBSTACLES + 1]
		world.it(("is rebuilt in its turn, with %s and seed %d"):format(fault.name, seed), function(w)
			math.randomseed(tonumber(seed))
			local victims, deletions = { table.unpack(NAMES, 1, math.min(3, math.random(2, 5))) }, {}
			for _, name in ipairs(victims) do deletions[name] = DELETIONS[math.random(#DELETIONS)] end
			local version, override = fault.version or "3." .. math.random(4, 7), OVERRIDES[math.random(#OVERRIDES)]
			local pids = start(w, version, "repair = true")
			local earlier_backups = backups(w) - ((fault.down or fault.alarm and fault.begin) and 1 or 0) -- b then gets none
			assert.equal(0, command(w, "b", "pause", {})) -- until it has all of its faults
			if fault.begin then fault.begin(w, pids) end
			maintained.while_writing(w, function()
				if fault.alarm then history.alarm(w, "b", "ACTIVATE", "CORRUPT") end
				local text, lift, prevents_join = obstacle(w, pids, version)
				for name, positions in pairs(deletions) do
					local paths = segments(w, name)
					for _, i in ipairs(fault.down and name == "b" and {} or positions) do assert(os.remove(paths[i])) end
				end
				await_refusal(w, "a", (fault.begin or fault.alarm) and "" or text)
				local goes_ahead = fault.begin and (fault.alarm and not prevents_join or text == "alarm")
				local false_alarm = fault.alarm and not fault.begin
				if not fault.down then
					world.wait(function() return finding(w, "b") end, 90, "b has noticed the deletion")
					assert.equal(0, command(w, "b", "resume", {}))
					if goes_ahead then
						world.wait(function() return maintained.done(w, "b", "repair") == 1 end, 120, "b is rebuilt")
					end
					await_refusal(w, goes_ahead and "a" or "b", false_alarm and "" or text)
				end
				if prevents_join then
					local status, output = command(w, fault.down and "a" or "b", "repair",
						{ "--yes", "--override", "one-repair", "--override", override })
					assert.equal(4, status, output)
				end
				for _, name in ipairs((fault.down or goes_ahead) and { "a", "c" } or NAMES) do
					assert.equal(pids[name], kept.child(w, name))
				end
				lift()
				if fault.down then assert.equal(0, command(w, "b", "resume", {})) end
				if false_alarm then
					await_refusal(w, "b", "resolve the alarm")
					history.alarm(w, "b", "DEACTIVATE", "CORRUPT")
				end
				await_repairs(w, victims, pids, earlier_backups)
			end)
			for _, name in ipairs(NAMES) do
				assert.equal(deletions[name] and 1 or 0, #w:asides(name))
				assert.is_nil(finding(w, name))
				if fault.begin then world.invariant(assert.equal, VALUE, w:get(name, "victim")) end
			end
		end)
	end

	world.it("stays ready, closes its own gate and refuses a restart, until the advice is followed", function(w)
		local pids = start(w, "3.6", "")
		assert(os.remove(segments(w, "c")[1]))
		local status, text = command(w, "c", "finish", { "--gate", "--timeout", "3" })
		assert.equal(3, status)
		assert.matches("could not start again", text)
		assert.equal(0, command(w, "c", "finish", {}))
		assert.equal(0, command(w, "a", "finish", { "--gate" }))
		assert.matches("could not start again.*etcd%-bootstrap repair", (select(2, command(w, "c", "diagnose", {}))))
		assert.equal("critical", world.wait(function() return finding(w, "c") end, 20, "c reports it").severity)
		assert.is_true(kept.ready(w, "c"))

		status, text = command(w, "c", "restart", {})
		assert.same({ 1, pids.c }, { status, kept.child(w, "c") })
		assert.matches("could not start again", text)
		assert.equal(0, command(w, "c", "repair", { "--yes" }))
		assert.equal(0, command(w, "c", "restart", {}))
		world.invariant(assert.equal, "value", w:get("c", "key"))
	end)

	world.it("is not started without its last segment, if it stopped before the repair", function(w)
		start(w, "3.4", "")
		w:must_get("c", "key", "value")
		w:stop "c"
		assert(os.remove(segments(w, "c")[2]))
		local run = kept.keep(w, "c", { keep = "{ interval = 0.5, repair = true }" })
		run:says "starting etcd"
		assert.matches("Moved it to", run:log():match "^.-starting etcd")
		w:must_get("c", "key", "value")
	end)

	for _, files in ipairs { "wal/*.wal", "snap/db", "wal/*.wal snap/db", "wal/* snap/*" } do
		world.it(("is stopped neither for a rollout nor for a hang without %s"):format(files), function(w)
			w.policy.exec = ("{ %q, '--snapshot-count=1' }"):format(world.etcd)
			local keep = "{ interval = 0.5, listen = '%s:2382', rollout = true, restart_hung = 10 }"
			kept.founded(w, "a", { keep = keep:format(w:address "a") })
			local node, pid = w:machine "a", kept.child(w, "a")
			world.succeed("sh", "-c", 'cd "$0/member" && rm ' .. files, node.data)
			local policy = node.dir .. "/policy.lua"
			world.write(policy, (world.read(policy):gsub("count=1", "count=2")))
			node.run:kill "HUP"
			for _, job in ipairs { "rollout", "hung" } do
				world.wait(function()
					local detail = tables.find(kept.status(w, "a").supervise.jobs, "name", job).detail or ""
					assert.equal(pid, kept.child(w, "a"))
					return detail:find "could not start again" or detail:find "directory is empty", detail
				end, 15, job .. " waits")
				kept.kill(pid, "STOP")
			end
		end)
	end

	world.it("keeps running as the only voter, until a backup is taken and restored", function(w)
		w.policy.backup = ("{ to = directory { path = %q } }"):format(w.root .. "/store")
		kept.founded(w, "a", { keep = ("{ interval = 0.5, listen = '%s:2382', repair = true }"):format(w:address "a") })
		w:must_put("a", "key", "value")
		assert(os.remove(segments(w, "a")[1]))
		await_refusal(w, "a", "three voters")
		local _, text = command(w, "a", "diagnose", {})
		assert.matches("what to do:\n[^\n]*could not start again[^\n]*damaged%-data%.md", text)
		local status, name = command(w, "a", "backup", {})
		assert.equal(0, status, name)
		w:stop "a"
		assert.equal(0, command(w, "a", "restore", { name:match "%S+", "--aside" }))
		kept.keep(w, "a")
		w:must_get("a", "key", "value")
		world.wait(function() return kept.ready(w, "a") and not finding(w, "a") end, 20, "a is healthy")
	end)
end)
