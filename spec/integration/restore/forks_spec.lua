-- A serving cluster beside a restore, a recovery or a copy of itself, on real etcd and a real DNS server. Partitions are
-- in the disaster test; here a node is cut off by hiding its peers' addresses from it.
-- SPDX-License-Identifier: MIT
local archived = require "spec.integration.archived"
local assert = require "luassert"
local bind = require "spec.support.bind"
local etcd = require "core.etcd"
local fs = require "core.fs"
local history = require "spec.integration.history"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command, back_up, restore = history.command, history.back_up, history.restore

local function with_name(w)
	local server = bind.start(w.root, { ["members.test"] = "" })
	w.policy.register = ("{ rfc2136 { server = %q, zone = 'members.test', name = 'etcd', key_file = %q } }")
		:format(server.address, w.root .. "/hmac-sha256.key")
	w.policy.marker = ("file { path = %q }"):format(w.root .. "/marker.json")
	local name = {}
	function name.points_at(node) return server:dig("A", "etcd.members.test"):find(w:address(node) .. "%f[^%d]") ~= nil end
	function name.await(node, other)
		world.wait(function() return name.points_at(node) and not (other and name.points_at(other)) end, 20, "DNS names " .. node)
	end
	function name.marked() return json.decode(world.read(w.root .. "/marker.json")).cluster_id end
	return setmetatable(name, { __close = function() server:stop() end })
end

-- Waits until a job's condition and error, as in "failed: why", match the pattern.
local function await_job(w, node, name, pattern)
	world.await_match(pattern, function()
		for _, job in ipairs((kept.status(w, node) or { supervise = { jobs = {} } }).supervise.jobs) do
			if job.name == name then return ("%s: %s"):format(job.condition, job.error) end
		end
	end)
end

local function await_metric(w, node, sample)
	world.wait(function() return kept.get(w, node, "/metrics").body:find("\netcd_bootstrap_" .. sample .. "\n", 1, true) end,
		20, sample)
end

-- Makes the backups name another address than the node's, so that only the store leads to it.
local function hide(w, node)
	for _, file in ipairs(fs.list(w.root .. "/store")) do
		local path = w.root .. "/store/" .. file
		if file:find "%.json$" then world.write(path, (world.read(path):gsub(w:address(node):gsub("%p", "%%%0"), w:address "f"))) end
	end
end

-- Makes a stopped node forget where its peers are.
local function isolate(w, node)
	local path = w:machine(node).data .. ".state/memory.json"
	local memory = json.decode(world.read(path))
	memory.members.addresses = json.list {}
	world.write(path, json.encode(memory))
	w:list({ node }, node)
end

local function it_with_dns(name, body)
	world.it(name, function(w)
		if bind.missing() then return require "busted".pending(bind.missing()) end
		body(w)
	end)
end

describe("a serving cluster", function()
	world.it("goes on beside a restore or a drill on a listed spare, also after a reboot, until the spare rejoins", function(w)
		history.configure(w, "every = 1, keep = 10000")
		local id = kept.founded(w, "a")
		back_up(w, "a", "v")
		w:list({ "d" }, "d")
		w:list { "a", "d", desired = 1 }
		for _, drill in ipairs { "--drill", false } do
			restore(w, "d", "latest", "--aside", drill or nil)
			history.start(w, "d")
			await_job(w, "a", "fork", drill and "^failed: .*two clusters have quorum" or "^failed: .*are a fork")
			local count = #history.listed(w, "a")
			world.wait(function() return #history.listed(w, "a") > count + 1 end, 20, "a takes scheduled backups")
			back_up(w, "a", "beside " .. tostring(drill))
			if drill then w:kill "d" end
		end
		await_metric(w, "a", "timeline_forked 1")
		world.await_match("lead bad'><h2 class=bad>This node.- are a fork", function() return kept.get(w, "a", "/").body end)

		for i = 1, 5 do w:must_put("a", "more", tostring(i)) end
		local report = json.decode(command(w, "a", 5, "diagnose", "--json"):match "^[^\n]*")
		assert.same({ etcd.hex(id), true }, { report.fork.keep, report.fork.writes > report.fork.other_writes + 4 })
		assert.not_matches("--rejoin", table.concat(report.advice), 1, true)

		kept.stop_all(w, "a")
		kept.keep(w, "a")
		w:must_get("a", "k", "beside false")
		back_up(w, "d", "spare")
		w:stop "d"
		w:list { "a", "d" }
		w:list({ "a", "d" }, "d")
		command(w, "d", 0, "recover", "--rejoin", "--yes")
		kept.keep(w, "d")
		world.invariant(assert.equal, id, w:converge "a d")
		await_job(w, kept.keeper(w, "a d"), "fork", "^ok")
		command(w, "a", 0, "backup", "--verify", "latest")
		kept.stop_all(w, "a d")
	end)

	it_with_dns("takes its name and marker back from a recovery on the wrong side, without a store", function(w)
		history.configure(w)
		w.policy.backup = nil
		local name <close> = with_name(w)
		local id = kept.founded(w, "a b c")
		name.await "c"
		kept.stop_all(w, "c")
		for i = 1, 20 do w:must_put("a", "k", "majority " .. i) end
		isolate(w, "c")
		command(w, "c", 0, "recover", "--yes")
		assert.not_equal(etcd.hex(id), name.marked())
		kept.keep(w, "c"):says "is registered"
		for node in ("a b"):gmatch "%S" do
			world.await_same(etcd.hex(id), function() return (kept.status(w, node).fork or {}).keep end)
		end
		name.await("a", "c")
		world.wait(function() return name.marked() == etcd.hex(id) end, 20, "the marker names the majority")
		w:must_get("b", "k", "majority 20")

		w:list({ "a", "b", "c" }, "c")
		world.wait(function() return (kept.status(w, "c").fork or {}).command end, 20, "c is advised to rejoin")
		command(w, "c", 0, "recover", "--rejoin", "--yes")
		world.invariant(assert.equal, id, w:converge "a b c")
		kept.stop_all(w, "a b c")
	end)

	world.it("gets back a member that took itself for superseded", function(w)
		history.configure(w)
		local id = kept.founded(w, "a b c")
		back_up(w, "a", "v")
		kept.stop_all(w, "c")
		world.write(w:machine "c".data .. ".state/superseded.json", json.encode { cluster_id = etcd.hex(id), by = "5" })
		kept.keep(w, "c")
		world.invariant(assert.equal, id, w:converge "a b c")
		world.wait(function() return not fs.stat(w:machine "c".data .. ".state/superseded.json") end, 20, "the record is gone")
		kept.stop_all(w, "a b c")
	end)
end)

describe("a second environment with the same store and name", function()
	it_with_dns("does not restore automatically, and never takes the name after a manual restore", function(w)
		history.configure(w, 'restore = "auto"')
		local name <close> = with_name(w)
		local id = etcd.hex(kept.founded(w, "a"))
		name.await "a"
		archived.await_base(w, "a") -- the supervisor's own backup must be hidden too
		back_up(w, "a", "v")
		hide(w, "a")
		w:list({ "d" }, "d")
		kept.keep(w, "d"):says "answered through the backup store"
		kept.stop_all(w, "d")
		assert.is_nil(fs.stat(w:machine "d".data .. "/member/snap/db"))

		assert.matches("as the backup store shows", command(w, "d", 0, "restore", "latest"), 1, true)
		kept.stop_all(w, "a")
		kept.keep(w, "d")
		await_job(w, "d", "registration", "^failed: .*belong to cluster " .. id)
		await_metric(w, "d", "registration_conflict 1")
		assert.same({ true, false, id }, { name.points_at "a", name.points_at "d", name.marked() })
		kept.stop_all(w, "d")
	end)

	it_with_dns("does not start on a copy of a running member's disk, or else takes no name and no backups", function(w)
		history.configure(w, "every = 1, keep = 100")
		local name <close> = with_name(w)
		kept.founded(w, "a")
		name.await "a"
		kept.stop_all(w, "a")
		for _, suffix in ipairs { "", ".state" } do
			world.succeed("cp", "-aT", w:machine "a".data .. suffix, w:machine "d".data .. suffix)
		end
		w:list({ "d" }, "d")
		kept.keep(w, "a")
		w:must_work "a"
		kept.keep(w, "d"):says "one disk is a copy of the other"
		kept.stop_all(w, "d")
		assert.not_matches("info: starting ", w.machines.d.run:log())

		-- The copy starts while the original is down.
		kept.stop_all(w, "a")
		w:boot "d"
		w:must_work "d"
		kept.keep(w, "a")
		kept.keeper(w, "a")
		assert.matches("is a copy of cluster", command(w, "d", 0, "finish"), 1, true)
		assert.matches("is a copy of cluster", command(w, "d", 1, "backup"), 1, true)
		assert(os.remove(w:machine "d".data .. ".state/forks.json")) -- so that `backup` has to ask by itself
		assert.matches("is a copy of cluster", command(w, "d", 1, "backup"), 1, true)
		assert.same({ true, false }, { name.points_at "a", name.points_at "d" })
		kept.stop_all(w, "a")
	end)
end)
