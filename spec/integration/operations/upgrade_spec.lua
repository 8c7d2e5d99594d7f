-- upgrade_spec.lua - K9: a kept cluster goes from one minor version of etcd to the next, while it is written to; and
-- back to the one before.
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local assert = require "luassert"
local http = require "core.http"
local json = require "core.json"
local lease = require "etcd.lease"
local task = require "core.task"
local cluster = require "spec.integration.cluster"
local world = require "spec.integration.world"

local VERSIONS <const> = { "3.4", "3.5", "3.6", "3.7" }
local BINARY, missing = {}, nil
for _, version in ipairs(VERSIONS) do
	local why
	BINARY[version], why = cluster.binary(version)
	missing = missing or why
end

-- From now on the policy of each machine has this etcd, and the one before it, or `from`, as the older one.
local function want(w, i, from)
	world.write(w.root .. "/etcd.json", json.encode { now = BINARY[VERSIONS[i]], from = BINARY[VERSIONS[from or i - 1]] })
end

-- Writes one key after the other, each to the next machine where one does not answer -> {acknowledged, longest, stop}
local function writer(w)
	local self, names, at = { acknowledged = {}, longest = 0 }, { "a", "b", "c" }, 1
	local last, over = task.now(), false
	local working = task.spawn(function()
		local n = 0
		while not over do
			n = n + 1
			local taken = w:put(names[at], "n" .. n % 500, tostring(n))
			while not taken and not over do
				at = at % 3 + 1
				taken = w:put(names[at], "n" .. n % 500, tostring(n))
			end
			if taken then self.acknowledged["n" .. n % 500] = n end
			self.longest, last = math.max(self.longest, task.now() - last), task.now()
			task.sleep(0.01)
		end
	end)
	function self.stop()
		over = true
		working:join()
	end
	return self
end

-- Each key has the number that was acknowledged last, or that of a later write whose answer was lost.
local function has_all(w, name, acknowledged)
	for key, n in pairs(acknowledged) do
		world.wait(function()
			local found, message = w:get(name, key)
			return found and tonumber(found) >= n, message or "#invariant violated: it has " .. tostring(found)
		end, 30, ("%s reads %s as %d"):format(name, key, n))
	end
end

local function version(w, name)
	local said = cluster.status(w:client(name))
	return said and said.version:match "^%d+%.%d+"
end

-- Starts a kept machine; more: fields of etcd's settings; words: further ones for exec
local function keep(w, name, more, words)
	return w:boot(name, { verb = "supervise",
		prelude = ("local etcd = json.decode(fs.read %q)\n"):format(w.root .. "/etcd.json"),
		policy = {
			keep = "{ interval = 0.5, lease = 2, listen = false }", exec = ("{ etcd.now%s }"):format(words or ", \"--logger=zap\""),
			upgrade = "etcd.from and { from = etcd.from }",
			backup = ("{ to = directory { path = %q }, keep = 3 }"):format(w.root .. "/backups"),
		},
		etcd = more })
end

-- Machines with etcd's version i, and with the one before it as the older one
local function kept(w, names, i, more)
	want(w, i)
	for name in names:gmatch "%S" do keep(w, name, more) end
	return (w:settle(names))
end

local function reload(w, names, i, from)
	want(w, i, from)
	for name in names:gmatch "%S" do w.machines[name].run:kill "HUP" end
end

local function runs(w, names, i)
	world.wait(function()
		for name in names:gmatch "%S" do
			if version(w, name) ~= VERSIONS[i] then return nil, name .. " is " .. tostring(version(w, name)) end
		end
		return true
	end, 60, "all run etcd " .. VERSIONS[i])
end

describe("an upgrade", function()
	world.it("K9 goes through all minor versions, one machine at a time, and loses no acknowledged write", function(w)
		if missing then busted.pending(missing) end
		w:list { "a", "b", "c" }
		local id = kept(w, "a b c", 1)
		w:must_put("a", "k", "v")
		local writing = writer(w)
		for i = 2, #VERSIONS do
			reload(w, "a b c", i)
			runs(w, "a b c", i)
			world.invariant(assert.equal, id, w:converge "a b c")
		end
		writing.stop()
		has_all(w, "a", writing.acknowledged)
		w:must_get("b", "k", "v")
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
	end)

	world.it("waits, and harms nobody, where a version is left out; what the newer etcd could not read is left behind a snapshot", function(w)
		if missing then busted.pending(missing) end
		w:list { "a" }
		kept(w, "a", 1)
		reload(w, "a", 3, 1)
		w.machines.a.run:says "the cluster version is 3.4.0, but the new etcd"
		w:must_work "a"
		-- Its supervisor was killed as it had its turn, which would last for ten minutes.
		local seat = lease.new({ lease = 600, prefix = "/etcd-bootstrap/" }, "upgrade")
		seat.name = "a"
		assert.is_true(lease.take(seat, { endpoints = { w:client "a" }, api = "/v3" }))
		w:kill "a"
		kept(w, "a", 2)
		runs(w, "a", 2)
		reload(w, "a", 3)
		w.machines.a.run:says "to force a Raft snapshot before the upgrade"
		local older, logged = w.machines.a.run:log():match "upgrade pending: using (%S+) [^\n]*\n[^\n]-: start%l+ (%S+)"
		assert.equal(assert(older), logged)
		runs(w, "a", 3)
		w:must_work "a"
		w:stop "a"
	end)

	world.it("waits where clients have written by the v2 API, which etcd 3.6 has no more", function(w)
		if missing then busted.pending(missing) end
		w:list { "a" }
		kept(w, "a", 2, { extra = "{ ETCD_ENABLE_V2 = \"true\" }" })
		assert.equal(201, http.request { url = w:client "a" .. "/v2/keys/old", method = "PUT", body = "value=1", timeout = 20,
			headers = { ["Content-Type"] = "application/x-www-form-urlencoded" } }.status)
		reload(w, "a", 3)
		w.machines.a.run:says "etcd runs with --enable-v2, whose health checks crash etcd 3.6"
		w:stop "a"
		kept(w, "a", 3)
		w.machines.a.run:says "etcd 3.6 does not start with keys written by the v2 API"
		assert.equal("3.5", version(w, "a"))
		w:must_work "a"
		w:stop "a"
	end)

	world.it("leaves the older etcd running if the newer one rejects a flag, and goes back to it if that does not come up", function(w)
		if missing then busted.pending(missing) end
		w:list { "a" }
		want(w, 3, 0)
		local run = keep(w, "a", { extra = "{ ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION = '1s' }" }, ", etcd.flag")
		w:converge "a"
		w:must_put("a", "k", "v")
		local function edit(now, flag)
			world.write(w.root .. "/etcd.json", json.encode { now = now, from = BINARY["3.6"], flag = flag })
			run:kill "HUP"
		end
		edit(BINARY["3.7"], "--experimental-initial-corrupt-check=true")
		run:says "flag provided but not defined: -experimental-initial-corrupt-check"
		local check = w:process("check", { world.binary, "check", w.machines.a.dir .. "/policy.lua" })
		assert.equal(2, check:exit(30))
		assert.matches("flag provided but not defined", check:log())
		run:says "ignores ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION"
		assert.no_matches("restarting etcd", run:log())

		local broken = w.root .. "/etcd-broken"
		world.write(broken, ('#!/bin/sh\n[ "$1" != --version ] || exec %s --version\nexit 1\n'):format(BINARY["3.7"]))
		world.succeed("chmod", "+x", broken)
		edit(broken)
		run:says "returned to the previous command"
		assert.equal("3.6", version(w, "a"))
		edit(BINARY["3.7"])
		runs(w, "a", 4)
		w:must_get("a", "k", "v")
		w:stop "a"
	end)

	world.it("waits without the lock while a running member serves the v2 API that the policy has dropped", function(w)
		if missing then busted.pending(missing) end
		w:list { "a", "b" }
		kept(w, "a b", 2, { extra = "{ ETCD_ENABLE_V2 = etcd.now:find '3.5' and 'true' or nil }" })
		want(w, 3)
		local function restart(name)
			assert.equal(0, w:process("restart", { world.binary, "restart", w.machines[name].dir .. "/policy.lua" }):exit(120))
		end
		restart "a"
		w.machines.a.run:says "run `etcd-bootstrap restart` on b"
		assert.is_nil((w:get("a", "/etcd-bootstrap/upgrade")))
		assert.same({ "3.5", "3.5" }, { version(w, "a"), version(w, "b") })
		restart "b"
		runs(w, "a b", 3)
		for name in ("a b"):gmatch "%S" do w:stop(name) end
	end)

	-- With a configuration file etcd heeds no other setting.
	world.it("waits where etcd takes no snapshot of the entries that the newer one could not read", function(w)
		if missing then busted.pending(missing) end
		w:list { "a" }
		local file = w:machine "a".dir .. "/etcd.yaml"
		w.policy.output = ("{ [%q] = \"yaml\" }"):format(file)
		want(w, 1)
		keep(w, "a", nil, (", \"--config-file\", %q"):format(file))
		w:converge "a"
		reload(w, "a", 2)
		runs(w, "a", 2)
		reload(w, "a", 3)
		w.machines.a.run:says "etcd 3.6 cannot read WAL entry"
		assert.equal("3.5", version(w, "a"))
		w:must_work "a"
		w:stop "a"
	end)

	world.it("by hand: run refuses the newer etcd where it could not read the log, and what it says to do helps", function(w)
		if missing then busted.pending(missing) end
		local function exec(which, more)
			w.policy.exec = ("{ %q, \"--logger=zap\"%s }"):format(BINARY[which], more or "")
		end
		exec "3.5"
		local id = w:founded "a b c"
		exec "3.6"
		for name in ("a b c"):gmatch "%S" do
			w:stop(name)
			w:boot(name)
			world.invariant(assert.equal, id, w:converge "a b c")
		end
		world.wait(function()
			return (cluster.status(w:client "a") or {}).storageVersion == "3.6.0"
		end, 30, "the cluster works as version 3.6")
		w:stop "b"
		exec "3.7"
		local code, run = w:ends("b", { "--timeout", "1" })
		assert.equal(4, code)
		assert.matches("etcd 3.7 cannot read WAL entry %d+, [^\n]*Start etcd 3.6 once with %-%-snapshot%-count=1", run:log())
		exec("3.6", ", \"--snapshot-count=1\"")
		w:boot "b"
		w:converge "a b c"
		w:stop "b"
		exec "3.7"
		w:boot "b"
		world.invariant(assert.equal, id, w:converge "a b c")
		assert.equal("3.7", version(w, "b"))
	end)

	-- A leader that has taken no snapshot yet sends its whole log to whoever joins.
	world.it("tells a new machine whose etcd cannot read what the cluster's log began with, and goes on from the older one", function(w)
		if missing then busted.pending(missing) end
		local function exec(which) return { exec = ("{ %q, \"--logger=zap\" }"):format(BINARY[which]), finish = true } end
		w:list { "a" }
		for _, which in ipairs { "3.5", "3.6" } do
			w:boot("a", { policy = exec(which) })
			w:converge "a"
			if which == "3.5" then w:stop "a" end
		end
		world.wait(function() return (cluster.status(w:client "a") or {}).storageVersion == "3.6.0" end, 30, "the cluster works as 3.6")
		w:list { "a", "b" }
		assert.equal(2, w:boot("b", { policy = exec "3.7" }):exit(30))
		local code, run = w:ends("b", { "--timeout", "1", policy = exec "3.7" })
		assert.equal(4, code)
		assert.matches("etcd 3.7 cannot read WAL entry %d+, ", run:log())
		want(w, 4)
		keep(w, "b")
		runs(w, "b", 4)
		w:converge "a b"
		w:stop "b"
	end)

	-- 3.5 replays the log of a 3.4 to which nobody has written, and takes the members that were added last for removed.
	world.it("waits where etcd 3.5 has noted a living member as removed, which 3.6 would believe", function(w)
		if missing then busted.pending(missing) end
		w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(BINARY["3.4"])
		local id = w:founded "a b c"
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
		want(w, 2, 0)
		for name in ("a b c"):gmatch "%S" do keep(w, name, { extra = "{ ETCD_SNAPSHOT_COUNT = \"50\" }" }) end
		runs(w, "a b c", 2)
		for n = 1, 200 do w:must_put("a", "k", tostring(n)) end -- or 3.6 could not read the log either
		reload(w, "a b c", 3)
		-- The one that leads waits for the others first.
		w.machines[w:leader "a b c" == "a" and "b" or "a"].run:says "as removed, so etcd 3.6 would shut down each marked member"
		for name in ("a b c"):gmatch "%S" do assert.equal("3.5", version(w, name)) end
		world.invariant(assert.equal, id, w:converge "a b c")
		w:stop "a"
		local code, run = w:ends("a", { "--timeout", "1", policy = { exec = ("{ %q }"):format(BINARY["3.6"]) } })
		assert.equal(4, code)
		assert.matches("marks [abc, ]+ as removed, [^\n]*Stay on etcd 3.5 and replace each one in turn", run:log())
		want(w, 2, 0)
		keep(w, "a")
		world.invariant(assert.equal, id, w:converge "a b c")
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
	end)

	world.it("can be taken back one machine at a time, and nobody joins or is upgraded meanwhile", function(w)
		if missing then busted.pending(missing) end
		w:list { "a", "b", "c" }
		want(w, 4, 0) -- with `upgrade`, a node that bootstraps after the first election would start the older etcd
		for name in ("a b c"):gmatch "%S" do keep(w, name) end
		local id = w:settle "a b c"
		reload(w, "a b c", 4)
		w:must_put("a", "k", "v")
		local writing = writer(w)
		assert(cluster.call(w:client "a", "/v3/maintenance/downgrade", { action = "ENABLE", version = "3.6.0" }, nil, 20))
		world.wait(function()
			for name in ("a b c"):gmatch "%S" do
				local said = cluster.status(w:client(name))
				if not said or said.storageVersion ~= "3.6.0" then return nil, name .. " has " .. json.encode(said) end
			end
			return true
		end, 30, "the data is that of etcd 3.6")

		w:list { "a", "b", "c", "d" }
		local code, plan = w:ends("d", { verb = "plan" })
		assert.same({ 4, true }, { code, plan:stdout():find("a downgrade of cluster", 1, true) ~= nil }, plan:stdout())
		w:list { "a", "b", "c" }
		assert.equal(3, w:beside("a", "finish", { "--gate", "--timeout", "0" }):exit(30))

		want(w, 3, 0)
		local leader = w:leader "a b c"
		for name in (("a b c"):gsub(leader, "") .. leader):gmatch "%S" do
			w:stop(name)
			keep(w, name)
			runs(w, name, 3)
			world.invariant(assert.equal, id, w:converge "a b c")
		end
		writing.stop()
		has_all(w, "a", writing.acknowledged)
		w:must_get("b", "k", "v")
		assert.equal(0, w:beside("a", "finish", { "--gate" }):exit(60))
		for name in ("a b c"):gmatch "%S" do w:stop(name) end
	end)
end)
