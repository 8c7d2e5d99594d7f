-- Nodes that do not all begin empty with the same list: stale peer URLs, packaged etcds, neighbours and own names.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local tables = require "util.tables"
local world = require "spec.integration.world"

-- Runs a command on a node, and returns its output and exit status.
local function command(w, name, verb, options)
	local run = w:beside(name, verb, options)
	local status = run:exit()
	return run:stdout() .. run:log(), status
end

local function problem(w, name, cause, options)
	local run = w:beside(name, "status", { "--json", etcd = options })
	run:exit()
	return tables.find(json.decode(run:stdout()).problems, "cause", cause)
end

local function remove(w, name, via)
	local id = w:members(via).by[name].id
	world.wait(function() return cluster.remove(w:client(via), id) end, 30, name .. " is removed")
end

local function enable_tls(w)
	local dir = w.root .. "/pki"
	pki.authority(dir)
	pki.issue(dir, "node", { w:address "a", w:address "b", w:address "c", "127.0.0.1" })
	w.scheme, w.tls = "https", { ca = dir .. "/ca.crt", cert = dir .. "/node.crt", key = dir .. "/node.key" }
	w.etcd = { scheme = '"https"', peer_scheme = '"https"', tls = ([[{ ca = "D/ca.crt", cert = "D/node.crt",
		key = "D/node.key", peer_ca = "D/ca.crt", peer_cert = "D/node.crt", peer_key = "D/node.key" }]]):gsub("D", dir) }
end

-- The nodes share one loopback interface, so port 2390 stands for a peer port that only the node itself can reach.
local function start_packaged(w, name)
	w:process(name, { world.etcd, "--data-dir", w:machine(name).data,
		"--listen-peer-urls", ("http://%s:2390"):format(w:address(name)),
		"--listen-client-urls", w:client(name), "--advertise-client-urls", w:client(name) })
end

describe("a stale peer URL", function()
	world.it("of a supervised sole voter is updated, so that it grows to three with TLS", function(w)
		local id = kept.founded(w, "a")
		w:must_put("a", "k", "v")
		w:stop "a"
		enable_tls(w)
		w:list { "a", "b", "c" }
		for name in ("a b c"):gmatch "%S+" do kept.keep(w, name) end
		assert.equal(id, w:converge("a b c", 20))
		w:must_get("c", "k", "v")
		assert.equal(0, kept.status(w, "b").supervise.restarts)
	end)

	world.it("is reported and holds up a join until `finish` updates it", function(w)
		w:list { "a", "b" }
		start_packaged(w, "a")
		w:must_put("a", "k", "v")
		assert.equal(0, select(2, command(w, "a", "finish")))
		assert.equal("http://localhost:2380", w:members("a").all[1].peer) -- etcd does not listen at the new one yet
		w:kill "a"
		w:boot "a"
		w:must_work "a"
		assert.matches("etcd%-bootstrap finish", problem(w, "a", "peer-url-stale").advice)
		assert.matches("^wait: .*http://localhost:2380", (command(w, "b", "plan")))
		assert.equal(0, select(2, command(w, "a", "finish")))
		assert.equal(w:peer "a", w:members("a").all[1].peer)
		assert.matches("^add", (command(w, "b", "plan")))
	end)
end)

describe("packaged etcds with the same IDs", function()
	world.it("are a split brain until one data set is left", function(w)
		w:list { "a", "b", "c" }
		for _, name in ipairs { "a", "b" } do start_packaged(w, name) end
		for _, name in ipairs { "a", "b" } do w:must_put(name, "k", name) end
		for _, name in ipairs { "a", "c" } do
			for _, verb in ipairs { "status", "plan", "diagnose" } do
				local output, status = command(w, name, verb)
				assert.equal(5, status, output)
				assert.matches("split brain.*member` directory away", output)
			end
		end
		kept.keep(w, "a")
		world.await_match("split brain", function() return select(2, kept.ready(w, "a")) end)
		w:kill "b"
		assert.matches("split brain", (command(w, "b", "plan")))
		assert(os.rename(w.machines.b.data, w:machine("d").data))
		w.runs[1]:kill "TERM"
		for _, name in ipairs { "b", "c" } do kept.keep(w, name) end
		w:converge "a b c"
		w:must_get("b", "k", "a")
		w:stop "a"
		w:list({ "b", "c", "d" }, "d")
		world.await_match("but not its data", function() return (command(w, "d", "plan")) end)
	end)
end)

describe("a node whose list has one member of a neighbouring cluster", function()
	world.it("joins only with that cluster's token, and can still bootstrap its own", function(w)
		local neighbour = kept.founded(w, "a b")
		local other = { token = '"other"' }
		w:list({ "d", "e", "b" }, "d")
		assert.matches("^add", (command(w, "d", "plan")))
		assert.matches("^add", (command(w, "d", "plan", { "--override", "foreign-cluster", etcd = other })))
		assert.matches("etcd.token", problem(w, "d", "foreign-cluster", other).detail)
		assert.equal(3, select(2, command(w, "d", "status", { etcd = other })))
		assert.equal(w:client "d" .. "," .. w:client "e", command(w, "d", "endpoints", { etcd = other }):match "^[^\n]*")
		kept.keep(w, "d", nil, other):says "[foreign-cluster]"
		assert.equal(2, #w:members("a").all)
		w:kill "a"
		w.machines.d.run:says "no quorum"
		w:list({ "d" }, "d")
		assert.not_equal(neighbour, w:converge("d", 10))
	end)
end)

describe("a node that lists only itself", function()
	for _, verb in ipairs { "run", "supervise" } do
		world.it(("learns under `%s` that a member which joined later has removed it"):format(verb), function(w)
			w:list({ "a" }, "a")
			w:list({ "a", "b" }, "b")
			local first = verb == "run" and w:boot "a" or kept.keep(w, "a")
			w:must_work "a"
			kept.keep(w, "b")
			w:converge "a b"
			remove(w, "a", "b")
			if verb == "run" then
				first:exit()
				w:must_work "b"
				assert.not_matches("recover", (command(w, "a", "diagnose")))
				w:boot "a"
			end
			w.machines.a.run:says("already has 1 voter", 10)
			assert.equal(1, #w:asides "a")
			assert.not_matches("recover", (command(w, "a", "diagnose")))
		end)
	end

	world.it("does not make that member give up its data by bootstrapping again", function(w)
		local id = w:founded "a"
		w:list({ "a", "b" }, "b")
		kept.keep(w, "b")
		w:converge "a b"
		for _, name in ipairs { "a", "b" } do w:kill(name) end
		w:wipe "a"
		assert.equal(id, w:founded "a")
		world.invariant(assert.matches, "^start", (command(w, "b", "plan")))
		assert.matches("separate data", problem(w, "b", "split-brain").detail)
	end)
end)

describe("nodes that are listed by address and set their own etcd.name", function()
	world.it("bootstrap with those names, and leave an evicted node out of a recovery", function(w)
		local path = w.root .. "/nodes"
		local function list(names) world.write(path, (names:gsub("(%S+) ?", function(name) return w:address(name) .. "\n" end))) end
		local function named(name) return { name = ("%q"):format(name) } end
		w.policy.discover = function(node) return ("static { file = %q, self = %q }"):format(path, node.address) end
		list "a b c"
		for name in ("a b c"):gmatch "%S+" do w:boot(name, { etcd = named(name) }) end
		w:converge("a b c", 10)
		w:kill "c"
		list "a b d"
		w:boot("d", { etcd = named "d" })
		w:converge "a b d"
		for name in ("b d"):gmatch "%S+" do w:kill(name) end
		w:stop "a"
		assert.equal(w:address "b" .. ", " .. w:address "d",
			command(w, "a", "recover", { etcd = named "a" }):match "Not compared: (.-)%. Nodes")
	end)
end)
