-- Members with damaged or diverged data are noticed and rebuilt, on real etcd and under a continuous writer.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local etcd = require "core.etcd"
local json = require "core.json"
local proc = require "core.proc"
local task = require "core.task"
local cluster = require "spec.integration.cluster"
local damage = require "spec.integration.damage"
local kept = require "spec.integration.kept"
local maintained = require "spec.integration.maintained"
local world = require "spec.integration.world"

local KEY, VALUE = "victim-key", "victim-value"

local function has(text, part)
	assert.is_truthy(text:find(part, 1, true), part .. " in:\n" .. text)
end

local function keep(w, name, settings)
	return { keep = ("{ interval = 0.5, restart = { 0.2, 2 }, listen = '%s:2382', %s }"):format(w:address(name), settings) }
end

local function supervise(w, name, settings)
	return kept.keep(w, name, keep(w, name, settings))
end

local function write_many(w, via, prefix)
	for i = 1, 40 do w:must_put(via, prefix .. i, ("x"):rep(200)) end
end

local function start(w, names, settings)
	local list = {}
	for name in names:gmatch "%S+" do table.insert(list, name) end
	w:list(list)
	for _, name in ipairs(list) do supervise(w, name, settings) end
	kept.settle(w, names)
	w:must_put("a", KEY, VALUE)
	write_many(w, "a", "before")
end

local function stop(w, name)
	w:must_get(name, "before40", ("x"):rep(200))
	w:stop(name)
	return w:machine(name).data
end

local function command(w, name, verb, arguments, settings)
	arguments.policy = keep(w, name, settings or "")
	local run = w:beside(name, verb, arguments)
	return run:exit(60), run
end

local function member_row(status, name)
	for _, row in ipairs(status and status.clusters[1] and status.clusters[1].members or {}) do
		if row.name == name then return row end
	end
	return {}
end

local function follower(w, names)
	return kept.others(names, w:leader(names))[1]
end

local function await_repair(w, name, count)
	world.wait(function()
		return kept.status(w, name) and maintained.done(w, name, "repair") == (count or 1)
	end, 60, name .. " is repaired")
end

-- A new member outvotes nobody until it has been seen to agree.
local function await_witnesses(w, name)
	world.wait(function()
		local members = w:members(name)
		local record = json.decode(world.read(w:machine(name).data .. ".state/memory.json")).witnesses or {}
		for _, member in pairs(members and members.by or {}) do
			if (record.members or {})[member.id] ~= "witness" then return false end
		end
		return members
	end, 60, name .. " counts every member as a witness")
end

local function alarm(w, action, member_id)
	return assert(cluster.call(w:client "a", "/v3/maintenance/alarm",
		{ action = action, alarm = "CORRUPT", memberID = member_id })).alarms
end

-- Each damages the stopped member `name`; `peer` is running.
local DAMAGE = {
	{ "a zeroed page", function(_, dir) damage.zero_page(dir, KEY) end },
	{ "a truncated WAL", function(_, dir) damage.truncate_wal(dir .. "/member/wal", KEY) end },
	{ "a diverged member", function(w, dir, peer)
		damage.skip_entries(dir, 30)
		write_many(w, peer, "skipped")
	end },
}

describe("repair", function()
	for version, binary in pairs { ["3.4"] = "etcd", ["3.7"] = "etcd-3.7" } do
		world.it(("rebuilds a zeroed page, a truncated WAL and a diverged member on etcd %s"):format(version), function(w)
			w.policy.exec = ("{ %q, '--logger=zap' }"):format(binary)
			start(w, "a b c", "repair = true")
			local left = "a b c"
			for _, case in ipairs(DAMAGE) do
				local name = follower(w, "a b c")
				name = left:find(name) and name or left:match "%a"
				left = left:gsub(name, "")
				local peer = kept.others("a b c", name)[1]
				local old = w:members(peer).by[name].id
				await_witnesses(w, name)
				local dir = stop(w, name)
				w:must_work(peer)
				case[2](w, dir, peer)
				maintained.while_writing(w, function()
					supervise(w, name, "repair = true")
					await_repair(w, name)
				end)
				assert.not_equal(old, w:members(peer).by[name].id)
				assert.equal(1, #w:asides(name))
				world.invariant(assert.equal, VALUE, w:get(name, KEY))
			end
		end)
	end

	world.it("counts a new member as a witness under busy writers, without hashes", function(w)
		start(w, "a b c", "")
		local writers, stopped = {}, false
		for i = 1, 8 do
			writers[i] = task.spawn(function()
				while not stopped do w:put("a", "busy" .. i, "v") end
			end)
		end
		w:stop "c"
		w:wipe "c"
		supervise(w, "c", "")
		w:converge "a b c"
		for _, name in ipairs { "a", "b", "c" } do await_witnesses(w, name) end
		stopped = true
		for _, writer in ipairs(writers) do writer:join() end
	end)

	world.it("rejoins with the previous command if etcd does not come up with the policy's", function(w)
		local settings = "repair = true, rollout = true"
		start(w, "a b c", settings)
		local old, changed = w:members("a").by.c.id, keep(w, "c", settings)
		world.wait(function()
			return (world.read(w:machine "c".data .. ".state/memory.json") or ""):find '"fallback"'
		end, 20, "c has a command to return to")
		damage.zero_page(stop(w, "c"), KEY)
		changed.exec = ("{ %q, '--logger=zap', '--no-such-flag' }"):format(world.etcd)
		kept.keep(w, "c", changed)
		await_repair(w, "c")
		assert.not_equal(old, w:members("a").by.c.id)
		world.invariant(assert.equal, VALUE, w:get("c", KEY))
		assert.equal(1, #w:asides "c")
		world.wait(function() return kept.get(w, "c", "/").body:find "no%-such%-flag" end, 20, "c reports the rejected change")
	end)

	world.it("raises no false alarm under busy writers, compaction and a lagging member", function(w)
		w.policy.exec = ("{ %q, '--logger=zap', '--snapshot-count=50' }"):format(world.etcd)
		start(w, "a b c", "verify = '1s', repair = true")
		local names, writers, stopped = { "a", "b", "c" }, {}, false
		for i = 1, 6 do
			writers[i] = task.spawn(function()
				while not stopped do w:put(names[i % 2 + 1], "busy" .. math.random(20), "v") end
			end)
		end
		for _ = 1, tonumber(os.getenv "ROUNDS") or 3 do
			local lagging, verified = kept.child(w, "c"), maintained.done(w, "a", "verify")
			kept.kill(lagging, "STOP")
			write_many(w, "a", "lag")
			local revision = assert(cluster.status(w:client "a")).header.revision
			cluster.call(w:client "a", "/v3/kv/compaction", { revision = revision })
			kept.kill(lagging, "CONT")
			world.wait(function() return maintained.done(w, "a", "verify") > verified + 1 end, 30, "hashes are compared")
		end
		stopped = true
		for _, writer in ipairs(writers) do writer:join() end
		for _, name in ipairs(names) do
			assert.not_matches("differs from the majority", w.machines[name].run:log())
			assert.not_matches("different data", w.machines[name].run:log())
		end
	end)

	world.it("reports an outvoted leader as unhealthy, and repairs it by hand only with --yes", function(w)
		start(w, "a b c", "verify = '1s'")
		assert.equal(4, command(w, "c", "repair", { "--yes" }))
		damage.change_value(stop(w, "c"), VALUE)
		supervise(w, "c", "verify = '1s'")
		w:converge "a b c"
		w:lead("c", "a b c")
		world.wait(function() return member_row(kept.status(w, "a"), "c").divergence == "outvoted" end, 20, "c is outvoted")
		world.wait(function() return not kept.ready(w, "c") end, 20, "c is not ready")
		has(kept.get(w, "a", "/").body, "differs from the majority")
		has(kept.get(w, "a", "/metrics").body, 'etcd_bootstrap_diverged_members{verdict="outvoted"} 1')
		local _, status = command(w, "a", "status", { "--json" }, "verify = '1s'")
		assert.equal("unhealthy", member_row(json.decode(status:stdout()), "c").health)
		local code, gate = command(w, "a", "finish", { "--gate", "--timeout", "1" }, "verify = '1s'")
		assert.equal(3, code)
		has(gate:log(), "differs from the majority's")

		local preview
		code, preview = command(w, "c", "repair", {})
		assert.same({ 4, {} }, { code, w:asides "c" })
		has(preview:stdout(), "differs from the majority's")
		maintained.while_writing(w, function()
			local exit, run = command(w, "c", "repair", { "--yes" })
			assert.equal(0, exit, run:log())
			has(run:log(), "transferring leadership")
			assert.not_matches("cannot transfer", run:log())
		end)
		world.invariant(assert.equal, VALUE, w:get("c", KEY))
		assert.equal(0, command(w, "a", "finish", { "--gate" }, "verify = '1s'"))
	end)

	world.it("clears the alarm despite SIGKILLs, waits while paused, and leaves a second repair to an operator", function(w)
		start(w, "a b c", "repair = true")
		local old = w:members("a").by.c.id
		assert.equal(0, command(w, "c", "pause", {}))
		alarm(w, "ACTIVATE", old)
		w.machines.c.run:says "waiting to repair the local member: changes are paused"
		assert.equal(0, command(w, "c", "resume", {}))
		for _, step in ipairs { "stopping etcd to repair", "Moved it to", "removed member " .. etcd.hex(old), "added member" } do
			world.wait(function() -- a kill may come late, so an earlier process may have made this step too
				for _, run in ipairs(w.runs) do
					if run.name == "c" and run:log():find(step, 1, true) then return true end
				end
			end, 30, step, 0.005)
			w:crash "c"
			supervise(w, "c", "repair = true")
		end
		await_repair(w, "c")
		assert.is_nil(alarm(w, "GET"))
		w:must_put("c", "after", "v")
		assert.equal(1, #w:asides "c")

		damage.zero_record(stop(w, "c"), KEY)
		supervise(w, "c", "repair = true")
		has(kept.person(w, "c"), "already repaired within the last day")
		assert.equal(1, #w:asides "c")
		assert.equal(0, command(w, "c", "repair", { "--yes" }))
		assert.equal(2, #w:asides "c")
		world.invariant(assert.equal, VALUE, w:get("c", KEY))
	end)

	world.it("repairs two members of five one after the other, under alarms that rule out the lock, and keeps NOSPACE", function(w)
		start(w, "a b c d e", "repair = true")
		for _, name in ipairs { "d", "e" } do assert.equal(0, command(w, name, "pause", {})) end
		for _, name in ipairs { "d", "e" } do alarm(w, "ACTIVATE", w:members("a").by[name].id) end
		assert(cluster.call(w:client "a", "/v3/maintenance/alarm", { action = "ACTIVATE", alarm = "NOSPACE" }))
		for _, name in ipairs { "d", "e" } do assert(os.remove(w:machine(name).data .. ".state/pause")) end
		local old = w:members "a"
		world.wait(function()
			local d, e = w:asides("d")[1] ~= nil, w:asides("e")[1] ~= nil
			local now = w:members "a"
			local function rebuilding(name)
				local member = now.by[name]
				return not member or member.learner or member.id == old.by[name].id
			end
			assert.is_false(now ~= nil and d and e and rebuilding "d" and rebuilding "e")
			return d and e and #(alarm(w, "GET") or {}) == 1
		end, 90, "both are repaired")
		for _, name in ipairs { "d", "e" } do await_repair(w, name) end
		assert.matches("space exceeded", select(2, cluster.call(w:client "a", "/v3/kv/put", { key = "aw==" })))
	end)

	world.it("keeps the only copy of writes that the others have lost, also after they have moved on", function(w)
		start(w, "a b c", "repair = true")
		for _, name in ipairs { "b", "c" } do
			assert(proc.run { "cp", "-a", stop(w, name) .. "/member", w.root .. "/old-" .. name, timeout = 30 })
			supervise(w, name, "repair = true")
			w:converge "a b c"
		end
		for i = 1, 5 do write_many(w, "a", "acknowledged" .. i) end
		damage.flip_wal(stop(w, "a") .. "/member/wal", KEY)
		for _, name in ipairs { "b", "c" } do
			w:stop(name)
			assert(os.rename(w:machine(name).data .. "/member", w.root .. "/lost-" .. name))
			assert(os.rename(w.root .. "/old-" .. name, w:machine(name).data .. "/member"))
		end
		for _, name in ipairs { "b", "c" } do supervise(w, name, "repair = true") end
		for _, name in ipairs { "b", "c" } do w:must_work(name) end
		supervise(w, "a", "repair = true")
		w.machines.a.run:says "may have lost writes"
		for i = 1, 8 do write_many(w, "b", "later" .. i) end
		local code, run = command(w, "a", "repair", { "--yes" })
		assert.same({ 4, {} }, { code, w:asides "a" })
		has(run:log(), "at an earlier check")
		assert.equal(0, command(w, "a", "repair", { "--yes", "--override", "survivors" }))
	end)

	world.it("moves nothing without a majority, or when etcd rejects a flag", function(w)
		start(w, "a b c", "repair = true")
		local dirs = { b = stop(w, "b") }
		local more = keep(w, "b", "repair = true")
		more.exec = ("{ %q, '--no-such-flag' }"):format(world.etcd)
		kept.keep(w, "b", more)
		has(kept.person(w, "b"), "flag provided but not defined")
		w:must_work "a"
		local code, run = command(w, "b", "repair", { "--yes" })
		assert.same({ 4, {} }, { code, w:asides "b" })
		has(run:log(), "flag provided but not defined")
		w:stop "b"
		dirs.c = stop(w, "c")
		damage.flip_wal(dirs.c .. "/member/wal", KEY)
		damage.zero_page(dirs.b, KEY)
		for name in pairs(dirs) do supervise(w, name, "repair = true") end
		for name in pairs(dirs) do
			has(kept.person(w, name), "no cluster with quorum responds")
			assert.equal(4, command(w, name, "repair", { "--yes" }))
			assert.same({}, w:asides(name))
		end
	end)

	world.it("repairs a stopped member without a supervisor, with authentication and under NOSPACE", function(w)
		w:founded "a b c"
		w:must_put("a", KEY, VALUE)
		w:must_get("c", KEY, VALUE)
		local old = w:members("a").by.c.id
		alarm(w, "ACTIVATE") -- as etcd 3.4 raises it, without a member
		assert(cluster.call(w:client "a", "/v3/maintenance/alarm", { action = "ACTIVATE", alarm = "NOSPACE", memberID = old }))
		for _, call in ipairs { { "user/add", { name = "root", password = "pw" } }, { "role/add", { name = "root" } },
			{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
			assert(cluster.change(w:client "a", "/v3/auth/" .. call[1], call[2]))
		end
		world.write(w.root .. "/password", "pw\n")
		w.etcd = { user = "'root'", password_file = ("%q"):format(w.root .. "/password") }
		w:stop "c"
		damage.flip_wal(w:machine "c".data .. "/member/wal", KEY)
		world.wait(function() return command(w, "a", "status", {}) == 0 end, 20, "a and b have a leader")
		local code, run = command(w, "c", "repair", { "--yes" })
		assert.equal(0, code, run:log())
		w:boot "c"
		assert.equal(0, command(w, "c", "finish", {}))
		local _, status = command(w, "a", "status", { "--json" })
		status = json.decode(status:stdout())
		assert.not_equal(etcd.hex(old), member_row(status, "c").id)
		assert.same({ { alarm = "NOSPACE", member = etcd.hex(old) } }, status.clusters[1].alarms)
	end)
end)
