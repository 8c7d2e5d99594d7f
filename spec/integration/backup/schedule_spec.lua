-- schedule_spec.lua - scheduled backups under reloads and alarms, and what the supervisor reports about them.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local fs = require "core.fs"
local json = require "core.json"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local function policy(w, every, keep)
	return {
		backup = ("{ to = directory { path = %q }, every = %d }"):format(w.root .. "/backups", every),
		keep = keep and ("{ listen = %q, %s }"):format(w:address "a" .. ":2382", keep),
	}
end

local function count(w)
	return select(2, table.concat(fs.list(w.root .. "/backups") or {}, " "):gsub("Z%.json", ""))
end

local function last_backup(w, name)
	local status = kept.status(w, name)
	return status and status.supervise.last_backup ~= json.null and status.supervise.last_backup or 0
end

describe("scheduled backups", function()
	world.it("continue while reloads come faster than keep.interval and backup.every", function(w)
		w:list { "a" }
		kept.keep(w, "a", policy(w, 3, "interval = 60")) -- it would take several intervals to settle
		world.wait(function() return kept.ready(w, "a") end, 20, "a is ready")
		world.wait(function()
			w.machines.a.run:kill "HUP"
			return count(w) >= 3
		end, 10, "three backups", 2) -- a busy machine must still finish a pass between two reloads
		kept.stop_all(w, "a")
	end)

	world.it("continue without the lease under NOSPACE, which the metrics show", function(w)
		w.etcd.extra = '{ ETCD_QUOTA_BACKEND_BYTES = "1000000" }'
		kept.founded(w, "a b", policy(w, 1))
		local leader = kept.keeper(w, "a b")
		world.wait(function()
			w:put("a", "k", ("x"):rep(100000))
			return (cluster.call(w:client "a", "/v3/maintenance/alarm", { action = "GET" }) or {}).alarms
		end, 20, "the quota is full")
		w:stop(leader)
		local restarted = os.time()
		kept.keep(w, leader, policy(w, 1))
		for name in ("a b"):gmatch "%S+" do
			world.wait(function() return last_backup(w, name) > restarted + 1 end, 15, name .. " reports a new backup")
			assert.matches('\netcd_bootstrap_alarm{type="CORRUPT"} 0\netcd_bootstrap_alarm{type="NOSPACE"} 1\n',
				kept.get(w, name, "/metrics").body, 1, true)
		end
		assert.same({}, kept.keepers(w, "a b"))
		kept.stop_all(w, "a b")
	end)

	world.it("count a manual backup as the last one, on every node", function(w)
		kept.founded(w, "a b", policy(w, 3600))
		local follower = kept.others("a b", kept.keeper(w, "a b"))[1]
		local first = world.wait(function()
			local taken = last_backup(w, follower)
			return taken > 0 and taken < os.time() and taken
		end, 20, "the first backup is a second old")
		assert.equal(0, w:beside(follower, "backup", { policy = policy(w, 3600) }):exit())
		for name in ("a b"):gmatch "%S+" do
			world.wait(function() return last_backup(w, name) > first end, 10, name .. " reports the manual backup")
			assert.matches("Last backup: %d", kept.get(w, name, "/").body)
			world.wait(function()
				local stored = json.decode(world.read(w.machines[name].data .. ".state/memory.json")).last_backup
				return stored and stored.taken > first
			end, 10, name .. " has stored it")
		end
		kept.stop_all(w, "a b")
	end)
end)
