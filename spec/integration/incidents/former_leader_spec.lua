-- A longer log is not the newer one if a later leader has replaced its end.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local datadir = require "etcd.storage.datadir"
local history = require "spec.integration.history"
local kept = require "spec.integration.kept"
local task = require "core.task"
local world = require "spec.integration.world"

describe("a former leader with uncommitted entries", function()
	for _, version in ipairs { "3.4", "3.5", "3.6", "3.7" } do
		world.it("yields to the commits of a member without its last segment #invariant, etcd " .. version, function(w)
			w.policy.exec = ("{ %q }"):format(assert(cluster.binary(version)))
			w.etcd.probe_timeout = "2"
			kept.founded(w, "a b c")
			local place = datadir.at(w:machine "a".data)
			while not damage.files(place.wal, "wal")[2] do assert(damage.pad_wal(w:client "a")) end
			w:lead("b", "a b c")
			history.kill(w, "a c")
			local puts = {}
			for i = 1, 40 do
				puts[i] = task.spawn(cluster.call, w:client "b", "/v3/kv/put", { key = "eA==" }, nil, 1)
			end
			for _, put in ipairs(puts) do put:join() end
			w:kill "b"
			local service = kept.keep(w, "a")
			kept.keep(w, "c")
			w:must_put("a", "k", "newer")
			local term = math.tointeger(tonumber(cluster.status(w:client "a").raftTerm))
			w:kill "c" -- first, or a would hand its leadership over in a new term
			w:stop "a"
			w:wipe "c"
			local logged_term = service:log():match ".*ed leader [%w ]+ at term (%d+)" -- elected or changed
			assert(os.remove(damage.files(place.wal, "wal")[2]))
			assert.equal(version ~= "3.4" and term or nil, datadir.read(place).applied_term)
			kept.keep(w, "a"):says "Waiting for an operator"
			kept.keep(w, "b"):says "starting etcd"
			kept.keep(w, "c"):says "waiting"
			local refusal = history.command(w, "b", 4, "recover", "--yes")
			if version == "3.4" then
				assert.matches("node a may each have", refusal)
				assert.matches("node b may each have", history.command(w, "a", 4, "recover", "--cluster", "--yes"))
				assert.is_true(datadir.extent(datadir.at(w:machine "b".data)).term < tonumber(logged_term))
				history.command(w, "a", 0, "recover", "--cluster", "--yes", "--override", "survivors")
			else
				assert.matches("node a is further ahead", refusal)
				history.command(w, "a", 0, "recover", "--cluster", "--yes")
			end
			w:converge "a b c"
			w:must_get("b", "k", "newer")
		end)
	end
end)
