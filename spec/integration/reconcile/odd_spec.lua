-- odd_spec.lua - D8: members with names and URLs that etcd accepts and nobody here would write are read,
-- told, and in nobody's way.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local etcd = require "core.etcd"
local json = require "core.json"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local NAMES <const> = "function(i) return i.id == \"b\" and \"node one\" or i.id end"

-- The peer URLs of a member become these.
local function advertise(w, name, ...)
	local id = w:members("a").by[name].id
	assert(cluster.change(w:client "a", "/v3/cluster/member/update", { ID = id, peerURLs = json.list { ... } }))
end

-- A disk is lost, and its machine comes back as a new member that `finish` calls a voter.
local function comes_back(w, name, via)
	w:must_put(via, "k", "v")
	w:kill(name)
	w:wipe(name)
	local run = w:boot(name)
	w:converge "a b c"
	w:must_get(name, "k", "v")
	local finish = w:beside(name, "finish")
	assert.equal(0, finish:exit(30), finish:log())
	return run, finish
end

describe("odd members", function()
	world.it("another member's URL of port 0 is told, and a lost disk comes back beside it", function(w)
		w:founded "a b c"
		advertise(w, "b", w:peer "b", "http://127.0.0.1:0")
		local run, finish = comes_back(w, "c", "a")
		for _, one in ipairs { run, finish } do
			assert.matches("%(b%) advertises the peer URL http://127.0.0.1:0, which is invalid", one:log())
		end
		assert.truthy(w:env("c").ETCD_INITIAL_CLUSTER:find("b=http://127.0.0.1:0", 1, true))
	end)

	world.it("a member that can nowhere be asked counts among the voters", function(w)
		w:founded "a b c"
		advertise(w, "b", "http://127.0.0.1:0")
		local status = w:beside("a", "status", { "--json" })
		assert.equal(0, status:exit(20), status:log())
		assert.equal(3, #json.decode(status:stdout()).clusters[1].members)
		local finish = w:beside("a", "finish")
		assert.equal(0, finish:exit(30), finish:log())
	end)

	world.it("members whose clients are served elsewhere alone are healthy voters to themselves", function(w)
		w:list { "a", "b", "c" }
		local function elsewhere(i) return { etcd = { listen = ("{ client = { \"http://%s.%d:2379\" } }"):format(w.net, 100 + i) } } end
		for i, name in ipairs { "a", "b", "c" } do w:boot(name, elsewhere(i)) end
		for i, name in ipairs { "a", "b", "c" } do
			local finish = w:beside(name, "finish", elsewhere(i))
			assert.equal(0, finish:exit(60), finish:log())
		end
	end)

	world.it("only changes of two members at one URL are refused", function(w)
		w:founded "a b c"
		advertise(w, "b", w:peer "b", "http://localhost:3999")
		advertise(w, "c", w:peer "c", "http://LOCALHOST:3999")
		local run = comes_back(w, "a", "b")
		assert.matches("have the same peer URL http://localhost:3999", run:log())
		w:kill "c"
		w:wipe "c"
		for _, name in ipairs { "a", "b" } do w:must_work(name) end -- c may have been the leader
		local ids = w:members("a").ids
		local code, refused = w:ends("c", { "--timeout", "3" })
		assert.equal(4, code, refused:log())
		assert.matches("have the same peer URL; remove the one that no longer exists .*%[not%-proven%-dead%]", refused:log())
		assert.equal(ids, w:members("a").ids)
	end)

	world.it("another member's name that the output cannot hold is in nobody's way", function(w)
		local json_output = { output = ("{ [%q] = \"json\" }"):format(w.root .. "/out.json") }
		w:list { "a", "b", "c" }
		w:boot_all("a b c", { etcd = { name = NAMES }, policy = json_output })
		local function whole()
			local seen = w:health "c" and w:members "c"
			return seen and seen.names == "a c node one"
		end
		world.wait(whole, 60, "one healthy cluster of a, c and node one")
		w:stop "c"
		local o = { etcd = { name = "function(i) return i.id end" } }
		w:boot("c", o) -- its output is lines of KEY=value
		world.wait(whole, 60, "c with its data")
		local id = w:members("a").by["node one"].id
		local by_id = "id-" .. etcd.hex(id) .. "="
		assert.truthy(w:env("c").ETCD_INITIAL_CLUSTER:find(by_id, 1, true), w:output "c")
		w:kill "c"
		w:wipe "c"
		w:boot("c", o)
		world.wait(whole, 60, "c with an empty disk")
	end)
end)
