-- Members whose WAL segments are deleted while they run.
--
-- Invariant: such a member is stopped only to be rebuilt, after a backup, and while both other members serve. No
-- acknowledged write is lost, and no intact member is rebuilt. SEEDS="4 5" runs other random sequences.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local tables = require "util.tables"
local world = require "spec.integration.world"

local NAMES = maintained.NAMES

local function segments(w, name)
	return damage.files(w:machine(name).data .. "/member/wal", "wal")
end

local function start(w, version, settings)
	w.policy.exec = ("{ %q, '--logger=zap' }"):format(assert(cluster.binary(version)))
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

-- Each begins a condition under which no member may stop. It returns what the job then reports, and how to end it.
local OBSTACLES = {
	function(w)
		local function alarm(action)
			assert(cluster.change(w:client "a", "/v3/maintenance/alarm", { action = action, alarm = "NOSPACE" }))
		end
		alarm "ACTIVATE"
		return "alarm", function() alarm "DEACTIVATE" end
	end,
	function(w)
		assert(os.rename(w.root .. "/store", w.root .. "/away"))
		world.write(w.root .. "/store", "")
		return "backup", function() assert(os.remove(w.root .. "/store") and os.rename(w.root .. "/away", w.root .. "/store")) end
	end,
	function(_, pids)
		kept.kill(pids.c, "STOP")
		return "", function() kept.kill(pids.c, "CONT") end
	end,
}

local function await_refusal(w, name, text)
	world.wait(function()
		local job = tables.find(assert(kept.status(w, name)).supervise.jobs, "name", "repair")
		return job.condition == "waiting" and job.detail:find(text, 1, true), job.detail
	end, 30, name .. " postpones its repair")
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
	for seed in (os.getenv "SEEDS" or "1 2 3"):gmatch "%d+" do
		world.it("is rebuilt after a backup and in its turn, with seed " .. seed, function(w)
			math.randomseed(tonumber(seed))
			local victims, deletions = { table.unpack(NAMES, 1, math.min(3, math.random(2, 5))) }, {}
			for _, name in ipairs(victims) do deletions[name] = DELETIONS[math.random(#DELETIONS)] end
			local pids = start(w, "3." .. math.random(4, 7), "repair = true")
			local earlier_backups = backups(w)
			maintained.while_writing(w, function()
				local text, lift = OBSTACLES[seed % #OBSTACLES + 1](w, pids)
				for name, positions in pairs(deletions) do
					local paths = segments(w, name)
					for _, i in ipairs(positions) do assert(os.remove(paths[i])) end
				end
				for _, name in ipairs { "a", "b" } do await_refusal(w, name, text) end
				for name, pid in pairs(pids) do assert.equal(pid, kept.child(w, name)) end
				lift()
				await_repairs(w, victims, pids, earlier_backups)
			end)
			for _, name in ipairs(NAMES) do
				assert.equal(deletions[name] and 1 or 0, #w:asides(name))
				assert.is_nil(finding(w, name))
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
