-- `leave --if-surplus` on real etcd. As under a kubelet, a node is stopped as soon as that command has ended.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local bind = require "spec.support.bind"
local busted = require "busted"
local kept = require "spec.integration.kept"
local resizing = require "spec.integration.resizing"
local task = require "util.task"
local world = require "spec.integration.world"

-- Returns the exit status and the log of each node's hook.
local function terminate(w, names, timeout)
	return assert(task.map(kept.others(names), function(name)
		local supervisor = w.machines[name].run
		local hook = w:beside(name, "leave", { "--if-surplus", "--timeout", timeout or "2m", policy = resizing.keys(w, name) })
		local status = hook:exit(150)
		if not supervisor.done then supervisor:kill "TERM" end
		supervisor:exit(30)
		return { status = status, log = hook:log() }
	end))
end

local function assert_succeeded(hooks)
	for _, hook in ipairs(hooks) do assert.equal(0, hook.status, hook.log) end
end

describe("leave --if-surplus", function()
	world.it("keeps two of three nodes running until they have retired", function(w)
		resizing.bootstrap(w, "a b c")
		resizing.observe(w, function()
			local leader = w:leader "a b c"
			local stays, other = table.unpack(kept.others("a b c", leader))
			resizing.list(w, 1, stays, leader .. " " .. other, true)
			assert_succeeded(terminate(w, leader .. " " .. other))
			for _, name in ipairs { leader, other } do assert.matches("removed outgoing local member", w.machines[name].run:log()) end
			assert.same({ false, false }, { w:has_log(leader), w:has_log(other) })
			w:converge(stays)
			return stays
		end)
	end)

	world.it("removes the member itself if the desired size is out of reach, so that quorum holds", function(w)
		resizing.bootstrap(w, "a b c d")
		w:lead("d", "a b c d")
		w:stop "a"
		resizing.list(w, 3, "a b c", "d", true)
		assert_succeeded(terminate(w, "d", "30"))
		assert.is_false(w:has_log "d")
		w:must_put("b", "key", "value")
		resizing.start(w, "a")
		w:converge "a b c"
	end)

	world.it("does not wait for a paused supervisor, if the pause is overridden", function(w)
		resizing.bootstrap(w, "a b c")
		assert.equal(0, w:beside("c", "pause", { policy = resizing.keys(w, "c") }):exit(30))
		resizing.list(w, 2, "a b", "c", true)
		local function hook(...) return w:beside("c", "leave", { policy = resizing.keys(w, "c"), "--if-surplus", ... }) end
		local waiting = hook()
		waiting:says "waiting for the supervisor"
		local overriding = hook("--override", "paused", "--timeout", "1h")
		assert.equal(0, overriding:exit(30), overriding:log())
		assert.not_matches("waiting for the supervisor", overriding:log())
		assert.equal("a b", w:members "a".names)
		waiting:exit(30)
	end)

	world.it("removes no running member early while another is down, because several hooks could do so at once", function(w)
		resizing.bootstrap(w, "a b c d e")
		for name in ("b c d e"):gmatch "%S+" do
			assert.equal(0, w:beside(name, "pause", { policy = resizing.keys(w, name) }):exit(30))
		end
		w:lead("b", "a b c d e")
		w:stop "a"
		resizing.list(w, 2, "a b", "c d e", true)
		local hooks = {}
		for name, keep in pairs { c = resizing.keys(w, "c").keep, d = resizing.keys(w, "d").keep, e = "{}" } do
			hooks[name] = w:beside(name, "leave", { "--if-surplus", "--override", "paused", policy = { keep = keep } })
		end
		for _, hook in pairs(hooks) do hook:says("waiting for all voters to be healthy", 10) end
		assert.equal("a b c d e", w:members "b".names)
		resizing.start(w, "a")
		for _, hook in pairs(hooks) do assert.equal(0, hook:exit(60), hook:log()) end
		w:converge "a b"
	end)

	world.it("keeps the member of a node that stays, and of a cluster that is scaled to zero", function(w)
		resizing.bootstrap(w, "a b c")
		local members = w:members "a".ids
		resizing.list(w, 3, "a b", "c")
		local hooks = terminate(w, "c")
		resizing.list(w, 0, "", "a b c", true)
		table.insert(hooks, terminate(w, "b")[1])
		assert_succeeded(hooks)
		for _, hook in ipairs(hooks) do assert.matches("its member is kept", hook.log) end
		resizing.list(w, 3, "a b c")
		resizing.start(w, "b c")
		w:converge "a b c"
		assert.equal(members, w:members "a".ids)
	end)

	world.it("waits while quorum needs the member, and stops waiting once the node is no longer surplus", function(w)
		resizing.bootstrap(w, "a b c")
		local members = w:members "a".ids
		w:stop "a"
		resizing.list(w, 2, "a b", "c", true)
		local function hook(timeout) return w:beside("c", "leave", { "--if-surplus", "--timeout", timeout, policy = resizing.keys(w, "c") }) end
		local refused = hook "16"
		assert.equal(4, refused:exit(30), refused:log())
		assert.matches("quorum%-after", refused:log())

		local waiting = hook "2m"
		waiting:says "waiting for the supervisor"
		resizing.list(w, 3, "a b c")
		assert.equal(0, waiting:exit(30))
		resizing.start(w, "a")
		w:converge "a b c"
		assert.equal(members, w:members "a".ids)
	end)
end)

describe("leave --if-surplus on a pod that the provider rejects", function()
	local BY_NAME = { address = 'function(instance) return instance.id .. ".test" end' }
	local REJECTED = 'function() return nil, "rejected", %q end'
	local REJECTED_LATER = [[(function()
		local calls, own = 0, { id = "c", address = "127.0.0.1", state = "leaving", surplus = true }
		return function()
			calls = calls + 1
			if calls == 1 then return { self = "c", instances = { own }, desired = 2, complete = true } end
			return nil, "rejected", "auth"
		end
	end)()]]
	local UNLISTED = [[function(ask)
		if not ask.part then return nil, "this pod is not listed", "conflict" end
		local list = { self = false, instances = { { id = "a", address = "127.0.0.1" } }, complete = true, scaled_away = {} }
		for _, member in ipairs(ask.missing) do
			if member.peer_urls[1] == "http://%s.test:2380" then table.insert(list.scaled_away, member.id) end
		end
		return list
	end]]

	local function hosts(w, names)
		local lines = {}
		for name in names:gmatch "%S+" do table.insert(lines, ("%s %s.test"):format(w:address(name), name)) end
		return lines
	end

	-- Returns a function that starts c's hook with a provider, and with the host names that its /etc/hosts has. With
	-- `age`, that file is so many seconds old, and the hook asks the name server at 127.0.0.1. Otherwise none responds.
	local function bootstrap(w)
		local everyone = w:hosts("x", hosts(w, "a b c")) or busted.pending "no mount namespaces"
		resizing.list(w, 3, "a b c")
		for name in ("a b c"):gmatch "%S+" do
			w:boot(name, { verb = "supervise", wrap = everyone, etcd = BY_NAME, policy = resizing.keys(w, name) })
		end
		w:converge "a b c"
		return function(discover, names, age)
			local keys, wrap = resizing.keys(w, "c"), w:hosts("c", hosts(w, names))
			keys.discover = discover
			local server = age and "127.0.0.1" or w:address "nowhere"
			local resolver = ("%s/resolv.%s"):format(w.root, server)
			world.write(resolver, ("nameserver %s\n"):format(server))
			if age then world.succeed("touch", "-d", age .. " seconds ago", w:machine "c".dir .. "/hosts") end
			table.move({ "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', resolver }, 1, 4, #wrap + 1, wrap)
			return w:beside("c", "leave", { "--if-surplus", wrap = wrap, etcd = BY_NAME, policy = keys })
		end
	end

	local function assert_waits_for_removal(w, hook)
		hook:says("wait: ", 10)
		resizing.list(w, 2, "a b", "c", true)
		assert.equal(0, hook:exit(60), hook:log())
		-- The supervisor may move the data aside before the hook has seen the removal.
		local log = hook:log()
		local found_no_data = not w:has_log "c" and (log:find "shows no member" or log:find "has no data")
		if not found_no_data then assert.matches("not a member of cluster", log) end
		assert.not_matches("is kept", log)
		assert.equal("a b", w:members "a".names)
	end

	world.it("names the data directory, not the provider, if it stops because its data is gone", function(w)
		local start_hook = bootstrap(w)
		w:stop "c"
		world.succeed("rm", "-r", w:machine "c".data .. "/member/wal")
		local hook = start_hook(REJECTED:format "auth", "a c")
		assert.equal(0, hook:exit(30), hook:log())
		assert.matches("the data directory shows no member", hook:log())
	end)

	world.it("waits only if the provider, which no longer lists the pod, reports its member as scaled away", function(w)
		local start_hook = bootstrap(w)
		local staying = start_hook(UNLISTED:format "b", "a c")
		assert.equal(0, staying:exit(30), staying:log())
		assert.not_matches("wait: ", staying:log())
		assert_waits_for_removal(w, start_hook(UNLISTED:format "c", "a c"))
	end)

	local function name_server(w, address)
		local zone = ("a A %s\nb A %s\nc A %s\n"):format(w:address "a", w:address "b", address)
		local server = bind.start(w.root, { test = zone }, nil, 53)
		return setmetatable({}, { __close = function() server:stop() end })
	end

	world.it("waits while it is rejected, after status 403 only until a name server has confirmed its name", function(w)
		if bind.missing() then busted.pending(bind.missing()) end
		local start_hook = bootstrap(w)
		local _ <close> = name_server(w, w:address "c")
		local without_dns = start_hook(REJECTED:format "denied", "a c")
		without_dns:says("wait: ", 10)
		local unauthorized = start_hook(REJECTED:format "auth", "a c", 0)
		unauthorized:says("wait: ", 10)
		local denied = start_hook(REJECTED:format "denied", "a c", 0)
		denied:says("wait: ", 10)
		assert.equal(0, denied:exit(20), denied:log())
		assert.matches("the member is kept, because discovery failed: rejected", denied:log())
		assert_waits_for_removal(w, without_dns)
		assert_waits_for_removal(w, unauthorized)
	end)

	world.it("stops once another pod has its host name, but not for a stale record or an address in front of it", function(w)
		if bind.missing() then busted.pending(bind.missing()) end
		local start_hook = bootstrap(w)
		local function assert_hook(address, names, age, expected, discover)
			local _ <close> = name_server(w, address)
			local hook = start_hook(discover or REJECTED:format "denied", names, age)
			assert.equal(0, hook:exit(30), hook:log())
			assert.matches(expected, hook:log())
		end
		for _, discover in ipairs { REJECTED:format "denied", REJECTED_LATER, UNLISTED:format "c" } do
			assert_hook(w:address "new", "a c", 60, "another pod has taken over the host name c.test", discover)
		end
		assert_hook(w:address "new", "c", 60, "another pod has taken over the host name c.test")
		assert_hook(w:address "reused", "c", 0, "because discovery failed")
		assert_hook(w:address "c", "c", 60, "because discovery failed")
		assert_hook("192.0.2.3", "c", 60, "because discovery failed")
		assert_hook(w:address "proxy", "", 60, "because discovery failed")
		assert.equal("a b c", w:members "a".names)
	end)
end)
