-- What a kept machine shows: the pages, and what the service manager is told.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local log = require "core.log"
local report = require "supervisor.report"
local scratch = require "spec.support.scratch"
local steps = require "reconcile.apply.history"
local supervisor = require "spec.support.supervisor"
local tables = require "util.tables"
local task = require "core.task"

local HOSTILE = "<script>alert(1)</script>\"&'\r\n\27]0;x\255"

local function machine(more)
	local f = build.facts("a", "abc", { c = "dead" })
	local members = build.members "abc"
	f.cluster = { id = build.CLUSTER, leader = build.id "a", members = members, alarms = {}, quorum = true, version = "3.4.0" }
	f.clusters, f.probes = { f.cluster }, { ["i-a"] = build.etcd("a", "quorum", members), ["i-b"] = build.etcd("b", "quorum", members) }
	f.me.running = { member_id = build.id "a" }
	local node = supervisor.node(f, { keep = { listen = { address = "127.0.0.1", port = 1 } } })
	node.services.coordinator.seat.till, node.services.etcd.exits = math.huge, { crash = 2, port = 1 }
	node.services.history:event "etcd was started"
	return build.with(node, more)
end

-- The same node after a pass with this plan, in which its etcd had no quorum.
local function unhealthy(node, plan, refusal)
	local history = node.services.history
	history.facts.probes["i-a"].verdict, history.turn.plan, history.turn.refusal = "no-quorum", plan, refusal
	return node
end

describe("public", function()
	local pages, told, opened, public

	before_each(function()
		pages, told, opened = {}, {}, {}
		public = fresh("supervisor.endpoints", {
			["supervisor.report"] = report,
			["supervisor.systemd"] = fresh("supervisor.systemd", { ["core.proc"] = { notify = function(text)
				told[#told + 1] = text
				return true
			end } }),
			["core.serve"] = { listen = function(o)
				opened[#opened + 1] = o.port
				return {
					set = function(_, path, body, type, status) pages[path] = { body = body, type = type, status = status } end,
					close = function() opened[#opened + 1] = "closed" end,
				}
			end },
		}).new()
	end)

	it("is ready while etcd is a voter with quorum, and tells the service manager each thing once", function()
		local kept = machine()
		public:publish(kept)
		public:publish(kept)
		for _, path in ipairs { "/livez", "/readyz" } do assert.same({ body = "ok\n", type = "text/plain; charset=utf-8" }, pages[path]) end
		assert.same({ "STATUS=run, coordinator", "READY=1" }, told)
		unhealthy(kept, { action = "wait", reason = "cluster x has no\nquorum yet" })
		public:publish(kept)
		assert.same({ "cluster x has no quorum yet\n", "503 Service Unavailable" }, { pages["/readyz"].body, pages["/readyz"].status })
		assert.equal("STATUS=run, coordinator: cluster x has no quorum yet", told[3])
	end)

	it("stays ready if a detector raises an error, which it lists, exports and logs once", function()
		local node = machine()
		node.services.history.facts.partial_list = { doubt = {} }
		local lines = scratch.logged(function() for _ = 1, 2 do public:publish(node) end end)
		assert.equal("ok\n", pages["/readyz"].body)
		assert.equal("internal-error", json.decode(pages["/status"].body).problems[1].cause)
		assert.matches('problem{cause="internal-error",severity="warning"} 1', pages["/metrics"].body, 1, true)
		assert.matches("^warn: internal error, so other problems may be missing[^\n]*$", table.concat(lines, "\n"))
	end)

	it("stays ready whichever job raises an error in its report", function()
		for _, job in ipairs(machine().jobs:reports()) do
			local node = machine()
			node.jobs[job.name].report, pages["/readyz"] = function() error("it broke", 0) end, nil
			scratch.logged(public.publish, public, node)
			assert.equal("ok\n", pages["/readyz"].body)
			assert.matches(("job %s: failed: it broke"):format(job.name), pages["/status"].body, 1, true)
		end
	end)

	for _, state in ipairs { "run", "pause", "person" } do
		it("saves the report for `diagnose` before the pages show it, in the state " .. state, function()
			local node, saved = machine { state = state }, {}
			node.services.state_dir.store.save = function(store) saved = { store:recall "supervise".state, pages["/metrics"] } end
			public:publish(node)
			assert.same({ state }, saved)
		end)
	end

	it("tells the service manager of a reload, after which it is ready anew and may listen elsewhere, and of its end", function()
		local kept = machine()
		for _ = 1, 2 do public:publish(kept) end
		public.systemd:begin_reload()
		kept.services.policy.keep.listen.port = 2
		public:publish(kept)
		for _ = 1, 2 do public.systemd:stopping() end
		local at = told[3]:match "^RELOADING=1\nMONOTONIC_USEC=(%d+)$"
		assert.near(task.now(), at / 1e6, 60)
		assert.same({ "READY=1", "STOPPING=1" }, table.move(told, 4, 9, 1, {}))
		assert.same({ 1, "closed", 2 }, opened)
	end)

	it("keeps listening during a reload, unless the new policy turns the port off", function()
		local kept = machine()
		public:publish(kept)
		public.systemd:begin_reload()
		public:publish(kept)
		assert.same({ 1 }, opened)
		kept.services.policy.keep.listen = false
		public:publish(kept)
		assert.same({ 1, "closed" }, opened)
	end)

	it("tells the service manager that a learner in sync has started, though it is no voter yet", function()
		local kept = machine { state = "start" }
		local f, members = kept.services.history.facts, build.members "abc"
		members[1].learner = true
		f.probes["i-a"], f.probes["i-b"] = build.etcd("a", "learner", members), build.etcd("b", "quorum", members)
		f.probes["i-a"].applied, f.probes["i-b"].applied = 899, 1000
		public:publish(kept)
		local mine = f.probes["i-a"]
		f.probes["i-a"], f.probes["i-c"] = nil, build.with(build.etcd("c", "learner", members), { applied = 1000 })
		public:publish(kept)
		f.probes["i-a"] = mine
		assert.same({ "STATUS=run, coordinator: all is well" }, told)
		f.probes["i-a"].applied = 900
		public:publish(kept)
		assert.equal("READY=1", told[2])
		assert.equal("503 Service Unavailable", pages["/readyz"].status)
	end)

	it("is ready while an etcd that it has not started is a voter with quorum, and not by what was seen before", function()
		local kept = machine { state = "boot" }
		kept.services.history.facts.now = kept.since - 1
		public:publish(kept)
		assert.equal("503 Service Unavailable", pages["/readyz"].status)
		kept.services.history.facts.now = kept.since + 1
		public:publish(kept)
		assert.same({ "ok\n", "READY=1" }, { pages["/readyz"].body, told[#told] })
	end)

	it("says which rule keeps etcd from its start, on the page once", function()
		local refusal = { rule = "version", message = "this machine has etcd 3.6.16, but cluster x runs version 3.4" }
		for _, action in ipairs { "start", "add" } do
			public:publish(unhealthy(machine { state = "boot" }, { action = action, reason = "the data is of member y" }, refusal))
			local said = "the data is of member y; refused: " .. refusal.message .. " [version]"
			assert.equal(said .. "\n", pages["/readyz"].body)
			assert.equal(1, select(2, pages["/"].body:gsub("refused: ", "")))
		end
	end)

	it("says what others, or this machine itself, have against a step", function()
		local kept = unhealthy(machine { state = "boot" }, { action = "remove", reason = "c is dead" })
		for _, why in ipairs { "remove did not go through", "the disk is full" } do
			local run = kept.services.run
			run.once = function() return false end
			if why:find "^remove" then steps.refused(run, why) else steps.hold_up(run, "remove", why) end
			public:publish(kept)
			assert.equal("c is dead; " .. why .. "\n", pages["/readyz"].body)
		end
	end)

	it("stays ready over a reload, however long the look after it takes", function()
		public:publish(machine { state = "start" })
		assert.equal("ok\n", pages["/readyz"].body)
		public:publish(unhealthy(machine { state = "start" }, { action = "wait", reason = "b leads" }))
		assert.equal("b leads\n", pages["/readyz"].body)
	end)

	it("says that etcd has ended, not that the last look found it healthy", function()
		local kept = machine { state = "pause" }
		kept.services.history.events = { { at = 1, text = "etcd was started" }, { at = 2, text = "etcd ended with signal 9" } }
		public:publish(kept)
		assert.equal("etcd ended with signal 9\n", pages["/readyz"].body)
	end)

	it("is never ready while a person is needed", function()
		public:publish(machine { state = "person", person = "correct exec" })
		assert.same({ "STATUS=run, coordinator: correct exec" }, told)
		assert.equal("correct exec\n", pages["/readyz"].body)
		assert.equal("correct exec", json.decode(pages["/status"].body).supervise.person)
	end)

	it("says in /status what the last look showed, and how the supervisor is", function()
		public:publish(machine())
		local said = json.decode(pages["/status"].body)
		assert.same({ name = "membership", condition = "ok" }, said.supervise.jobs[1])
		assert.same({ state = "run", since = 1000000000, restarts = 3, episodes = {}, keeper = true, last_backup = json.null, person = json.null,
			state_dir = "/nonexistent", jobs = said.supervise.jobs }, said.supervise)
		assert.equal(3, #said.instances)
	end)

	it("publishes the advice of a job and of a problem as a text and as steps", function()
		local kept, list = machine(), { "wait", "When that has passed, retry" }
		local reports = kept.jobs:reports(kept.services.history.facts)
		reports[1] = { name = "membership", condition = "failed", error = "x", advice = table.concat(list, ". "), steps = list }
		function kept.jobs.reports() return reports end
		public:publish(kept)
		local said = json.decode(pages["/status"].body)
		for _, one in ipairs { said.supervise.jobs[1], (assert(tables.find(said.problems, "subject", "membership"))) } do
			assert.same({ "wait. When that has passed, retry", list }, { one.advice, one.steps })
		end
	end)

	it("shows the last backup, whichever machine has taken it", function()
		local kept = machine()
		kept.services.coordinator.seat.backup = { taken = 1700000000, size = 20512 }
		public:publish(kept)
		assert.equal(1700000000, json.decode(pages["/status"].body).supervise.last_backup)
		assert.truthy(pages["/metrics"].body:find("\netcd_bootstrap_last_backup_timestamp_seconds 1700000000\n", 1, true))
		assert.truthy(pages["/metrics"].body:find("\netcd_bootstrap_last_backup_bytes 20512\n", 1, true))
		assert.truthy(pages["/"].body:find("Last backup: 2023-11-14 22:13:20 UTC", 1, true))
	end)

	it("has every field of /status before the first look", function()
		local kept = machine { state = "boot" }
		public:publish(kept)
		local wanted = json.decode(pages["/status"].body)
		kept.services.history.facts, kept.services.history.turn = nil, nil
		public:publish(kept)
		local said = json.decode(pages["/status"].body)
		for key in pairs(wanted) do assert.not_nil(said[key], key) end
		assert.same({ {}, false, "boot" }, { said.instances, said.complete, said.supervise.state })
	end)

	it("listens nowhere where the policy says so, and tells the service manager all the same", function()
		local kept = machine()
		kept.services.policy.keep.listen = false
		public:publish(kept)
		assert.same({ {}, 2, "run" }, { opened, #told, kept.services.state_dir.store:recall "supervise".state })
	end)

	it("logs an internal error in rendering once", function()
		local kept = machine()
		local function said() return scratch.logged(function() for _ = 1, 2 do public:publish(kept) end end) end
		kept.services.coordinator.seat = nil
		local lines = said()
		assert.equal(1, #lines)
		assert.matches("^error: internal error: cannot publish.*: .*seat.*/readyz.* may be stale", lines[1])
	end)

	it("says why nobody can see it, and goes on", function()
		local lines, warn = {}, log.warn
		log.warn = function(text) lines[#lines + 1] = text end
		local deaf = fresh("supervisor.endpoints", { ["core.serve"] = { listen = function() return nil, "cannot listen on 127.0.0.1 port 1: taken" end } }).new()
		local kept = machine()
		deaf:publish(kept)
		deaf:publish(kept)
		log.warn = warn
		assert.equal(1, #lines)
		assert.matches("/metrics are unavailable: cannot listen on 127.0.0.1 port 1: taken; .*keep%.listen", lines[1])
	end)

	it("draws nothing that others have written as anything but text, and stays small", function()
		local kept = machine { person = HOSTILE }
		for i = 1, 20 do kept.services.history.events[i] = { at = i, text = HOSTILE:rep(8) } end
		for _, member in ipairs(kept.services.history.facts.cluster.members) do member.name = HOSTILE:sub(1, -2) end
		for i = 1, 500 do table.insert(kept.services.history.facts.inventory.instances, build.instance("z", "dead", { id = HOSTILE:sub(1, -2) .. i, zone = "" })) end
		public:publish(kept)
		local page = pages["/"].body
		assert.falsy(page:find "<script")
		assert.truthy(page:find("&lt;script&gt;alert(1)", 1, true))
		assert.truthy(#page < 60000, #page)
		assert.truthy(utf8.len(page))
	end)
end)
