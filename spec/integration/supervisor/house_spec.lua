-- house_spec.lua - K1, K2, K4, K6, K11: a cluster whose machines are all supervised.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

describe("the house", function()
	world.it("K2 a dead machine's member is removed by the leader's machine, or by the next", function(w)
		local hosts = w.root .. "/hosts"
		world.write(hosts, "127.0.0.1 localhost\n")
		kept.founded(w, "a b c d e", { register = ("{ hosts { path = %q, name = \"etcd\" } }"):format(hosts) })
		local function registered(name) return world.read(hosts):find(w:address(name) .. " ", 1, true) ~= nil end
		local all = "a b c d e"
		local lost = kept.others(all, kept.keeper(w, all))[1]
		local living = kept.others(all, lost)
		local function lose(names)
			local list = { desired = 5 }
			for name in all:gmatch "%S+" do list[#list + 1] = { name, state = names:find(name) and "dead" or "live" } end
			w:list(list)
		end
		world.wait(function() return registered(lost) end, 20, lost .. " is registered")
		-- Another machine may do the housekeeping at any time, as another may lead.
		local function pause(name) return w.machines[name].data .. ".state/pause" end
		for _, name in ipairs(living) do world.write(pause(name), "") end
		w:kill(lost)
		lose(lost)
		kept.says(w, living, "[paused]")
		assert.equal(5, #w:members(living[1]).all)
		for _, name in ipairs(living) do
			w:must_work(name)
			assert(os.remove(pause(name)))
		end
		w:await_members(living[1], function(list) return #list.all == 4 end, 20, lost .. " is removed")
		world.wait(function() return not registered(lost) and registered(living[1]) end, 20, lost .. " is registered no more")
		local remover, told = kept.says(w, living, "membership changed: removed member"), 0
		for _, name in ipairs(living) do
			told = told + select(2, w.machines[name].run:log():gsub("membership changed: removed member", ""))
		end
		assert.equal(1, told)
		assert.matches("is now the coordinator.*membership changed: removed member", w.machines[remover].run:log())

		local keeper = kept.keeper(w, table.concat(living, " "))
		local left = kept.others(table.concat(living, " "), keeper)
		w:kill(keeper)
		lose(lost .. keeper)
		w:await_members(left[1], function(list) return #list.all == 3 end, 30, keeper .. " is removed by the next keeper")
		w:converge(table.concat(left, " "))
		kept.stop_all(w, table.concat(left, " "))
	end)

	world.it("K4 K6 one grows to three, and killed supervisors come back as the same cluster, with one etcd each", function(w)
		local id = kept.founded(w, "a")
		w:list { "a", "b", "c" }
		for _, name in ipairs { "b", "c" } do kept.keep(w, name) end
		world.invariant(assert.equal, id, w:converge "a b c")
		w:must_put("a", "k", "v")
		local ids = w:members("a").ids
		for _, name in ipairs { "c", "a", "b" } do
			w:crash(name)
			kept.keep(w, name) -- at once: its etcd may still be ending
		end
		world.invariant(assert.equal, id, w:converge "a b c")
		assert.equal(ids, w:members("b").ids)
		w:must_get("b", "k", "v")
		for _, name in ipairs { "a", "b", "c" } do
			world.wait(function() return kept.ready(w, name) end, 20, name .. " is ready")
		end
		-- One that has let go of its data takes another second to end.
		world.wait(function() return kept.running(w) == 3 end, 10, "each machine has one etcd")
		kept.stop_all(w, "a b c")
	end)

	-- A member that was removed joins anew, unless the provider does not want its machine any more.
	world.it("K11 a frozen keeper loses the house and not its etcd; K1 a removed member is told from a crash", function(w)
		local id = kept.founded(w, "a b c")
		local first = kept.keeper(w, "a b c")
		w:pause(first)
		world.wait(function() return #kept.keepers(w, table.concat(kept.others("a b c", first), " ")) == 1 end, 30, "another does the housekeeping")
		assert.is_true(w:health(first))
		w:resume(first)
		world.wait(function()
			local list = kept.keepers(w, "a b c")
			return #list == 1 and list[1] ~= first
		end, 10, first .. " does not do the housekeeping any more")

		local before = w:members("a").by.b.id
		world.wait(function() return cluster.remove(w:client "a", before) end, 20, "b is removed")
		world.wait(function()
			local seen = w:members "a"
			return seen and seen.names == "a b c" and seen.waiting == 0 and seen.by.b.id ~= before
		end, 60, "b is a voter again, as another member")
		world.invariant(assert.equal, id, w:converge "a b c")
		assert.equal(1, #w:asides "b")

		w:list { "a", "b", { "c", state = "leaving" }, desired = 3 }
		local leaving = w:members("a").by.c.id
		world.wait(function() return cluster.remove(w:client "a", leaving) end, 20, "c is removed")
		assert.equal(0, w.machines.c.run:exit(30))
		w.machines.c.run:says "the provider reports that the instance is being terminated"
		kept.stop_all(w, "a b")
	end)
end)
