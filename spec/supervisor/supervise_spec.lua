-- The table of `supervise`: which state follows on which event, with an etcd, a house and a boot that are made up.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local log = require "core.log"
local once = require "util.once"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"
local task = require "core.task"

local ASIDE = { action = "aside", plan = { action = "aside" }, facts = { me = {}, data_dir = { state = "member" } } }
local HEALTHY = { plan = { action = "start" },
	facts = { me = { running = { member_id = "7" } }, probes = { { member_id = "7", verdict = "quorum" } } } }

-- A machine whose parts do what `says` holds.  states: those that it went through; signals: those that etcd got; slept:
-- how often it has let so many seconds pass, which are written with one decimal.
local function machine(says)
	local m = { states = {}, signals = {}, slept = {}, started = 0, shown = 0, reloads = 0 }
	local function noted(_, kept)
		m.kept, m.shown = kept, m.shown + 1
		if m.states[#m.states] ~= kept.state then table.insert(m.states, kept.state) end
	end
	local function etcd()
		local child = { over = task.event() }
		function child:finish(how, tail)
			self.how, self.tail = how, tail or ""
			self.over:set()
		end
		function child:kill(signal)
			table.insert(m.signals, signal)
			if signal == "KILL" or not says.deaf then self:finish { signal = signal == "KILL" and 9 or 15 } end
		end
		return child
	end
	local supervise = fresh("supervisor.supervise", {
		["supervisor.state_dir"] = { new = function()
			return {
				store = states.open("/nonexistent", { readonly = true }), check = function() end, close = function() end,
				acquire = function() return not says.locked, says.locked end,
			}
		end },
		["reconcile.observe.observe"] = { stop = function() m.at_work = false end },
		["reconcile.observe.rollcall"] = { port_conflict = function() return says.calling and says.calling.taken end },
		["report.log"] = { causes = function() end, problems = require "report.log".problems },
		["reconcile.observe.discovery"] = { absent_for = function(_, seconds)
			return says.machines ~= nil and task.now() - says.machines.absent >= seconds
		end },
		["supervisor.states.suspended"] = { listen = function() end },
		["supervisor.states.ordered"] = { await = function() task.event():wait() end },
		["restore.order.follower"] = { must_stop = function() return false end },
		["reconcile.boot"] = {
			enter = function(_, _, _, _, supervisor)
				if says.broken then return nil, 1, says.broken end
				m.at_work = true
				return { policy = {}, supervisor = supervisor, once = once.new() }
			end,
			hand_over = function(run)
				if says.lacking then return table.unpack(says.lacking, 1, 3) end
				local started, why = run.supervisor.start(says.words or { "etcd" }, says.env or {})
				if says.at_start then m.options.signal(says.at_start) end
				return started, why
			end,
		},
		["reconcile.reconcile"] = {
			next = function(run)
				assert(run.deadline > task.now(), "a look that has no time")
				if says.fault then error(says.fault) end
				if says.unfit then return nil, says.unfit end
				return table.remove(says.turns or {}, 1) or says.turn or { final = true, plan = { action = "start" }, facts = { me = {}, data_dir = {} } }
			end,
			step = function(_, turn) return turn.action ~= nil or nil end,
			pause = function() task.sleep(0.001) end,
		},
		["supervisor.child"] = {
			start = function(argv)
				local why = says.unstartable
				if type(why) == "table" then why = why[argv[1]] end
				if why then return nil, why end
				m.started = m.started + 1
				m.child = etcd()
				if says.ends then m.child:finish(table.unpack(says.ends)) end
				return m.child
			end,
			watch = function(child)
				child.over:wait()
				return child.how, child.tail
			end,
		},
		-- false: loaded again, so that it sees the fakes
		["supervisor.machine"] = false, ["supervisor.reload"] = false, ["supervisor.states.boot"] = false,
		["supervisor.states.intervention"] = false, ["supervisor.states.restart"] = false,
		["supervisor.states.running"] = false, ["supervisor.states.stop"] = false, ["supervisor.etcd_process"] = false,
		["supervisor.coordinator"] = { new = function()
			return {
				resign = function() m.left = not m.sits end,
				campaign = function()
					local _ <close> = setmetatable({}, { __close = function() m.sits = false end })
					m.sits = true
					task.event():wait()
				end,
			}
		end },
		["supervisor.maintenance"] = {
			begin = function() return { rounds = true } end,
			pass = function(kept)
				m.at_work, m.passes = assert(kept.services.run.rounds), (m.passes or 0) + 1
				if says.error then error(says.error) end
				return says.round or HEALTHY, says.stepped
			end,
		},
		["etcd.certificates"] = { tell = function(_, _, report) return says.broken, assert(not report) end },
		["core.task"] = setmetatable({ sleep = function(s)
			local seconds = ("%.1f"):format(s)
			m.slept[seconds] = (m.slept[seconds] or 0) + 1
			return task.sleep((says.quick or s == 30 or s == 5) and 0.001 or s)
		end }, { __index = task }),
		["supervisor.endpoints"] = { new = function()
			return { publish = noted, close = function() end, systemd = {
				stopping = function() m.stopping = true end, begin_reload = function() m.reloads = m.reloads + 1 end,
				set_reload_error = function() end, attend = function() task.event():wait() end,
			} }
		end },
	})
	local policy = { path = says.path or "/none", etcd = { data_dir = says.data_dir or "/none", tls = {}, extra = {} }, keep = {
		interval = 0.001, lease = 2, prefix = "/", stop_timeout = says.patience or 20, restart = says.restart or { 0.001, 0.002 }, person = says.person or "wait",
	} }
	m.options = {}
	m.work = task.spawn(supervise.run, policy, m.options, function() return says.policy, "wrong.lua:1: no" end)
	-- Waits until the state comes, again where it was waited for before.
	local last = 0
	function m.comes_to(state)
		local deadline = task.now() + 60
		repeat
			assert(task.now() < deadline, "the supervisor never reaches the state " .. state)
			while not m.states[last + 1] do
				assert(task.now() < deadline, "no state follows " .. table.concat(m.states, " "))
				task.sleep(0.001)
			end
			last = last + 1
		until m.states[last] == state
	end
	return m
end

describe("supervise", function()
	local levels, kept, said, here = { "info", "warn", "error" }, {}, nil, nil

	before_each(function()
		said, here = {}, scratch.new()
		for _, level in ipairs(levels) do
			kept[level] = log[level]
			log[level] = function(text) said[#said + 1] = level .. ": " .. text end
		end
	end)
	after_each(function()
		for level, f in pairs(kept) do log[level] = f end
		task.sleep(0.001) -- who waited for a task that was cancelled ends a moment later
		here:remove()
	end)

	local function ends(m, status, path)
		assert.equal(status, (m.work:join()))
		assert.is_false(m.at_work)
		assert.equal(path, table.concat(m.states, " "))
	end

	it("ends with 0 when it is stopped before etcd was started", function()
		local m = machine { turn = { plan = { action = "wait" }, facts = { me = {}, data_dir = {} } } }
		m.comes_to "boot"
		m.options.signal "TERM"
		ends(m, 0, "boot")
		assert.is_true(m.stopping)
	end)

	it("passes the signal on, gives the house up, and ends with 0 when etcd has ended", function()
		local m = machine {}
		m.comes_to "run"
		m.options.signal "INT"
		ends(m, 0, "boot start run stop")
		assert.same({ { "INT" }, true }, { m.signals, m.left })
		assert.same({ true, { "etcd" } }, { m.kept.services.policy.finish, m.kept.services.policy.exec })
	end)

	it("stops an etcd that was started at the very moment of the signal", function()
		local m = machine { at_start = "TERM" }
		ends(m, 0, "boot stop")
		assert.same({ "TERM" }, m.signals)
	end)

	it("kills an etcd that does not end in time, and tells that by 137", function()
		local m = machine { deaf = true, patience = 0.01 }
		m.comes_to "run"
		m.options.signal "TERM"
		ends(m, 137, "boot start run stop")
		assert.same({ "TERM", "KILL" }, m.signals)
	end)

	it("waits less for an etcd that is told twice to end, and reads no policy for it any more", function()
		local m = machine { deaf = true, patience = 600 }
		m.comes_to "run"
		m.kept.since = 0
		m.options.signal "TERM"
		m.comes_to "stop"
		assert.is_true(m.kept.since > 0)
		m.kept.since = 7
		assert.is_false(m.at_work)
		m.options.signal "HUP"
		m.options.signal "TERM"
		ends(m, 137, "boot start run stop")
		assert.equal(7, m.kept.since, "it has been stopping since then")
		assert.falsy(table.concat(said, "\n"):find("reload failed", 1, true))
	end)

	it("starts an etcd that crashed again", function()
		local m = machine {}
		m.comes_to "run"
		m.child:finish({ status = 2 }, "panic: something\n")
		m.comes_to "pause"
		m.comes_to "run"
		assert.same({ 2, { crash = 1 } }, { m.started, m.kept.services.etcd.exits })
		local events = {}
		for i, one in ipairs(m.kept.services.history.events) do events[i] = one.text end
		assert.same({ "etcd started", "etcd exited with status 2: panic: something. The cause is unknown", "etcd started" }, events)
		m.options.signal "TERM"
		ends(m, 0, "boot start run pause boot start run stop")
	end)

	it("waits longer after each end, up to the most that the policy says", function()
		local m, pauses = machine { quick = true, restart = { 60, 240 } }, {}
		for i, most in ipairs { 60, 120, 240, 240 } do
			m.comes_to "run"
			m.child:finish({ status = 2 }, "panic: something\n")
			m.comes_to "pause"
			pauses[i] = said[#said]:match "Retrying in ([%d.]+) s"
			assert.is_true(tonumber(pauses[i]) >= most / 2 and tonumber(pauses[i]) <= most, pauses[i])
		end
		m.comes_to "run"
		for _, seconds in ipairs(pauses) do assert.truthy(m.slept[seconds]) end
		m.options.signal "TERM"
		m.work:join()
	end)

	it("sees a crash loop after three short runs, until etcd outlasts the last of them", function()
		local m = machine { quick = true }
		m.comes_to "run"
		local etcd = m.kept.services.etcd
		local function crash_after(seconds)
			etcd.started = task.now() - seconds
			m.child:finish({ status = 2 }, "panic: something\n")
			m.comes_to "pause"
			m.comes_to "run"
			return etcd:is_crash_looping()
		end
		assert.same({ false, false, true }, { crash_after(30), crash_after(30), crash_after(30) })
		assert.equal(1, select(2, table.concat(said):gsub("warn: etcd exited", "")))
		etcd.started = task.now() - 41
		assert.is_false(etcd:is_crash_looping())
		assert.same({ true, false, false }, { crash_after(45), crash_after(60), crash_after(1) })
		m.options.signal "TERM"
		m.work:join()
	end)

	it("waits no longer than at first after an etcd that has run for ten minutes", function()
		local m = machine { quick = true, restart = { 60, 240 } }
		for i, most in ipairs { 60, 120, 60 } do
			m.comes_to "run"
			if i == 3 then m.kept.services.etcd.started = m.kept.services.etcd.started - 600 end
			m.child:finish({ status = 2 }, "panic: something\n")
			m.comes_to "pause"
			assert.is_true(tonumber(said[#said]:match "Retrying in ([%d.]+) s") <= most)
		end
		m.options.signal "TERM"
		m.work:join()
	end)

	it("lets a moment pass between two looks at a healthy etcd, and shows what each has seen", function()
		local m = machine {}
		m.comes_to "run"
		local shown, slept = m.shown, m.slept["0.0"] or 0
		while m.shown < shown + 5 do task.sleep(0.001) end
		assert.is_true(m.slept["0.0"] >= slept + 4)
		m.options.signal "TERM"
		m.work:join()
	end)

	it("looks again at once after a step", function()
		local m = machine { stepped = true }
		m.comes_to "run"
		local passes = m.passes
		while m.passes < passes + 5 do task.sleep(0.001) end
		assert.is_nil(m.slept["0.0"])
		m.options.signal "TERM"
		ends(m, 0, "boot start run stop")
		assert.falsy(table.concat(said, "\n"):find("error: ", 1, true))
	end)

	it("counts its steps, and shows the last twenty events", function()
		local m = machine {}
		m.comes_to "run"
		for _, step in ipairs { { rule = "paused" }, { action = "add", ok = true }, { action = "remove", message = "denied" }, { action = "add" } } do
			m.kept.services.history:step(step)
		end
		local counts, events = m.kept.services.history.counts, m.kept.services.history.events
		assert.same({ { paused = 1 }, { add = 1 }, { remove = 1, add = 1 } }, { counts.refusals, counts.done, counts.failed })
		assert.same({ "member add: done", "member remove: denied", "member add: failed" },
			{ events[2].text, events[3].text, events[4].text })
		for i = 1, 20 do m.kept.services.history:step { action = ("x"):rep(400), message = tostring(i) } end
		assert.same({ 20, 300 }, { #events, #events[1].text })
		m.options.signal "TERM"
		m.work:join()
	end)

	it("starts an etcd that has worked again, whatever its last lines say", function()
		local m = machine {}
		m.comes_to "run"
		m.child:finish({ status = 1 }, '{"level":"warn","error":"open /etc/a.key: permission denied"}\n')
		m.comes_to "pause"
		m.comes_to "run"
		m.options.signal "TERM"
		ends(m, 0, "boot start run pause boot start run stop")
	end)

	it("tries again later where somebody else's etcd, or another process, has its ports", function()
		local says = { person = "exit", calling = { taken = "cannot listen on 127.0.0.1 port 2380: Address already in use" } }
		local m = machine(says)
		m.comes_to "pause"
		says.calling = {}
		says.turn = { final = true, plan = { action = "fail", reason = "an etcd answers" }, facts = { me = { running = {} }, data_dir = {} } }
		while not (said[#said] or ""):find "^warn: an etcd answers%. Retrying in " do task.sleep(0.001) end
		says.turn = nil
		m.comes_to "run"
		assert.truthy(table.concat(said, "\n"):find("port 2380: Address already in use. Retrying in", 1, true))
		m.options.signal "TERM"
		assert.equal(0, (m.work:join()))
	end)

	it("leaves an etcd alone that it has not started, and starts its own after that", function()
		local says = { turn = { final = true, plan = { action = "start" }, facts = { me = { running = {} }, data_dir = {} } } }
		local m = machine(says)
		m.comes_to "boot"
		while m.kept.services.history.counts.passes < 3 do task.sleep(0.001) end
		assert.equal(0, m.started)
		says.turn = nil
		m.comes_to "run"
		assert.equal(1, select(2, table.concat(said, "\n"):gsub("an unsupervised etcd", "")))
		m.options.signal "TERM"
		ends(m, 0, "boot start run stop")
	end)

	it("waits for what etcd's configuration lacks", function()
		local says = { lacking = { nil, "no name", "missing" } }
		local m = machine(says)
		while not said[1] do task.sleep(0.001) end
		says.lacking = nil
		m.comes_to "run"
		assert.equal("warn: no name", said[1])
		m.options.signal "TERM"
		ends(m, 0, "boot start run stop")
	end)

	it("ends with 1 beside another supervisor", function()
		assert.equal(1, (machine { locked = "another run is at work" }.work:join()))
		assert.same({ "error: another run is at work" }, said)
	end)

	for what, says in pairs {
		["etcd cannot be started"] = { unstartable = "no memory" }, ["its configuration cannot be written"] = { lacking = { nil, "no memory" } },
		["a fault of ours is in the way"] = { fault = "no memory" },
	} do
		it("ends with 1 where " .. what, function()
			ends(machine(says), 1, "boot")
			assert.matches("^error: .*no memory", said[#said])
		end)
	end

	for what, case in pairs {
		["a file that etcd's start rests on has changed"] = { "tls: failed to find any PEM data in certificate input",
			function() here:write("a.pem", "a certificate") end },
		["a file that a variable names has changed"] = { "tls: private key does not match public key", function() here:write("b.pem", "a key") end },
		["damaged data was moved away"] = { "walpb: crc mismatch", function() assert(os.remove(here:path "data/member")) end },
	} do
		it("goes on when " .. what, function()
			here:write("a.pem", "")
			here:write("b.pem", "")
			here:write("data/member", "")
			assert(os.execute("ln -s a.pem " .. here:path "link"))
			local says = { ends = { { status = 1 }, ('{"error":"%s"}\n'):format(case[1]) }, words = { "etcd", "--cert-file=" .. here:path "link" },
				env = { ETCD_KEY_FILE = here:path "b.pem" }, data_dir = here:path "data" }
			local m = machine(says)
			m.comes_to "person"
			while (m.slept["30.0"] or 0) < 3 do task.sleep(0.001) end
			says.ends = nil
			case[2]()
			m.comes_to "run"
			assert.is_nil(m.kept.person)
			m.options.signal "TERM"
			ends(m, 0, "boot start person boot start run stop")
		end)
	end

	it("waits for files of TLS that cannot be read", function()
		local says = { broken = "/etc/a.pem cannot be read" }
		local m = machine(says)
		m.comes_to "person"
		while (m.slept["30.0"] or 0) < 3 do task.sleep(0.001) end
		assert.equal(says.broken, m.kept.person)
		says.broken = nil
		m.comes_to "run"
		m.options.signal "TERM"
		ends(m, 0, "boot person boot start run stop")
	end)

	it("asks a person where its data is in no working cluster, until another look shows that it is", function()
		local says = { turn = { final = true, plan = { action = "fail", reason = "the data is of another cluster" }, facts = { me = {}, data_dir = {} } } }
		local m = machine(says)
		m.comes_to "person"
		assert.equal("the data is of another cluster", m.kept.person)
		while (m.slept["30.0"] or 0) < 3 do task.sleep(0.001) end
		says.turn = nil
		m.comes_to "run"
		m.options.signal "TERM"
		ends(m, 0, "boot person boot start run stop")
	end)

	it("starts none again that only a person can help, and ends with 4 where the policy says so", function()
		local ending = { { status = 2 }, "flag provided but not defined: -x\n" }
		local m = machine { ends = ending }
		m.comes_to "person"
		assert.matches("flag provided but not defined: %-x", m.kept.person)
		assert.matches("^error: .*%. Waiting for an operator, and rechecking every 30 s$", said[#said])
		assert.equal(m.kept.person, m.kept.services.history.events[#m.kept.services.history.events].text)
		while (m.slept["30.0"] or 0) < 3 do task.sleep(0.001) end
		assert.equal(1, m.started)
		m.options.signal "TERM"
		ends(m, 0, "boot start person")
		m = machine { ends = ending, person = "exit" }
		assert.equal(4, (m.work:join()))
	end)

	it("lets a machine end that waits for a person, and whose etcd does not run", function()
		local may_end, m = 0, machine { ends = { { status = 1 }, "walpb: crc mismatch\n" } }
		m.comes_to "person"
		m.kept.services.policy.notice = function()
			return { at = os.time(), why = "it is replaced", done = function() may_end = may_end + 1 return true end }
		end
		local slept = m.slept["30.0"] or 0
		while (m.slept["30.0"] or 0) < slept + 3 do task.sleep(0.001) end
		m.options.signal "TERM"
		ends(m, 0, "boot start person")
		assert.equal(1, may_end)
	end)

	it("does not loop where an empty machine's etcd would not start, and goes on when the policy is mended", function()
		local path = here:path "p.lua"
		local says = { unfit = "etcd would not start: flag provided but not defined: -x", path = path }
		local m = machine(says)
		m.comes_to "person"
		assert.equal(says.unfit, m.kept.person)
		says.policy, says.unfit = { path = path, etcd = m.kept.services.policy.etcd, keep = m.kept.services.policy.keep }, nil
		here:write("p.lua", "right")
		m.comes_to "run"
		assert.equal(says.policy, m.kept.services.policy)
		m.options.signal "TERM"
		ends(m, 0, "boot person boot start run stop")
		m = machine { unfit = "no", person = "exit" }
		assert.equal(4, (m.work:join()))
	end)

	it("stops an etcd that is in no place of its own once, then asks a person, and stops it again as long as nobody has helped", function()
		local plan = { action = "fail", reason = "member 7 was removed, so restart", fault = "member 7 was removed" }
		local m = machine { round = { plan = plan, facts = { me = {} } } }
		m.comes_to "person"
		assert.same({ "TERM" }, m.signals)
		assert.equal("warn: stopping etcd to check whether this node must rejoin the cluster: member 7 was removed", said[1])
		m.comes_to "stop"
		m.comes_to "person"
		assert.matches("^boot start stop boot start person start stop boot start person", table.concat(m.states, " "))
		m.options.signal "TERM"
		assert.equal(0, (m.work:join()))
	end)

	it("stops an etcd that is in no place of its own, and ends with 4, where no person is to be waited for", function()
		local m = machine { person = "exit", round = { plan = { action = "fail", reason = "member 7 was removed" }, facts = { me = {} } } }
		ends(m, 4, "boot start stop boot start stop")
		assert.same({ "TERM", "TERM" }, m.signals)
	end)

	it("has nothing to stop when etcd has ended and is not started anew yet", function()
		local says = { deaf = true, round = { plan = { action = "fail", reason = "member 7 was removed" }, facts = { me = {} } } }
		local m = machine(says)
		m.comes_to "stop"
		says.turn = { plan = { action = "wait" }, facts = { me = {}, data_dir = {} } }
		m.child:finish { signal = 15 }
		m.comes_to "boot"
		m.options.signal "TERM"
		ends(m, 0, "boot start stop boot")
		assert.same({ "TERM" }, m.signals)
	end)

	it("restarts etcd when a job asks, even if a reload comes first", function()
		local m = machine {}
		m.comes_to "run"
		m.options.signal "HUP"
		m.kept.services.etcd:restart()
		m.comes_to "stop"
		m.comes_to "run"
		assert.same({ { "TERM" }, 2, {} }, { m.signals, m.started, m.kept.services.etcd.exits })
		m.options.signal "TERM"
		ends(m, 0, "boot start run start stop boot start run stop")
	end)

	it("starts the policy's own etcd where the older one, which an upgrade begins with, cannot be started", function()
		local says = {}
		local m = machine(says)
		m.comes_to "run"
		m.kept.services.policy.upgrade = { from = "/none/etcd" }
		says.turn = { final = true, plan = { action = "start" }, facts = { me = { etcd_version = "3.6.4" }, data_dir = {} } }
		says.unstartable = { ["/none/etcd"] = "cannot start /none/etcd" }
		m.child:finish({ status = 2 }, "panic: something\n")
		m.comes_to "run"
		assert.same({ 2, { "etcd" } }, { m.started, m.kept.services.etcd.command.argv })
		assert.matches("error: cannot start /none/etcd%. Falling back to `etcd`", table.concat(said, "\n"))
		m.options.signal "TERM"
		ends(m, 0, "boot start run pause boot start run stop")
	end)

	it("stops it once more where it was healthy in between", function()
		local lost = { plan = { action = "fail", reason = "member 7 was removed" }, facts = { me = {} } }
		local says = { deaf = true }
		local m = machine(says)
		for _ = 1, 2 do
			says.round = lost
			m.comes_to "stop"
			says.round = nil
			m.child:finish { signal = 15 }
			m.comes_to "run"
		end
		says.deaf = false
		m.options.signal "TERM"
		ends(m, 0, "boot start stop boot start run stop boot start run stop")
	end)

	it("ends with 0 when its member was removed and the provider does not want it back", function()
		for _, state in ipairs { "leaving", "dead" } do
			local says = {}
			local m = machine(says)
			m.comes_to "run"
			says.turns = { ASIDE }
			says.turn = { plan = { action = "wait" }, facts = { me = {}, data_dir = { state = "empty" },
				inventory = { self = "a", instances = { { id = "a", state = state } } } } }
			m.child:finish({ status = 2 }, "panic: of any kind\n")
			ends(m, 0, "boot start run pause boot")
			assert.matches(state == "dead" and "instance as terminated" or "instance is being terminated", said[#said])
		end
	end)

	it("ends with 0 when its member has left because the machine is about to end, and says that it may", function()
		local says, may_end = {}, nil
		local m = machine(says)
		m.comes_to "run"
		m.kept.jobs.termination.notice = { since = task.now(), why = "it is replaced" }
		m.kept.services.policy.notice = function() return { at = os.time(), why = "it is replaced", done = function() may_end = true return true end } end
		says.turns = { ASIDE }
		says.turn = { plan = { action = "wait" }, facts = { me = {}, probes = {}, data_dir = { state = "empty" } } }
		m.child:finish({ status = 0 }, "the member has been permanently removed from the cluster\n")
		ends(m, 0, "boot start run pause boot")
		assert.is_true(may_end)
	end)

	-- Or it would be started on the data of a removed member for ever, each time in a new slot.
	it("asks a person where a removed member's data is hidden, or ends where the machine is not wanted back", function()
		for _, leaving in ipairs { false, true } do
			local says = {}
			local m = machine(says)
			m.comes_to "run"
			m.kept.services.history:pass({ facts = { me = { running = { member_id = "7" } }, probes = {} } }, 0)
			says.turn = { final = true, plan = { action = "start" }, facts = { me = {}, data_dir = { state = "hidden" },
				cluster = { id = "1", strong = true, lists = {}, members = { { id = "8" } } },
				inventory = { self = "a", instances = { { id = "a", state = leaving and "leaving" or "live" } } } } }
			m.child:finish({ status = 0 }, "the member has been permanently removed from the cluster\n")
			if not leaving then
				m.comes_to "person"
				assert.matches("local member 7 was removed", m.kept.person)
				m.options.signal "HUP" -- the person has seen to it
				m.comes_to "run"
				m.options.signal "TERM"
			end
			assert.same({ 0, leaving and 1 or 2 }, { m.work:join(), m.started })
		end
	end)

	it("does not end where the provider does not want the machine, and its member was not removed, but lets it end", function()
		local may_end = 0
		local says = { turns = { { action = "claim", plan = { action = "claim" }, facts = { me = {}, data_dir = { state = "empty" } } } } }
		says.turn = { plan = { action = "wait" }, facts = { me = {}, data_dir = { state = "empty" },
			inventory = { self = "a", instances = { { id = "a", state = "leaving" } } } } }
		local m = machine(says)
		m.comes_to "boot"
		while m.shown < 5 do task.sleep(0.001) end
		assert.same({}, said)
		m.kept.services.policy.notice = function()
			return { at = os.time(), why = "it is replaced", done = function() may_end = may_end + 1 return true end }
		end
		local turns = m.kept.services.history.counts.passes
		while m.kept.services.history.counts.passes < turns + 3 do task.sleep(0.001) end
		m.options.signal "TERM"
		ends(m, 0, "boot")
		assert.same({ 1, 1 }, { may_end, #said })
		assert.matches("^warn: it is replaced; this node will try to leave", said[1])
	end)

	it("does not end for a notice that was withdrawn after its member had left", function()
		local says = {}
		local m = machine(says)
		m.comes_to "run"
		m.kept.jobs.termination.notice, m.kept.services.policy.notice = { since = 0, why = "it is replaced" }, function() end
		says.turns = { ASIDE }
		says.turn = { plan = { action = "wait" }, facts = { me = {}, probes = {}, data_dir = { state = "empty" } } }
		m.child:finish({ status = 0 }, "the member has been permanently removed from the cluster\n")
		m.comes_to "boot"
		local turns = m.kept.services.history.counts.passes
		while m.kept.services.history.counts.passes < turns + 3 do task.sleep(0.001) end
		m.options.signal "TERM"
		ends(m, 0, "boot start run pause boot")
	end)

	it("waits on a machine that was put away, and joins anew although the provider still calls it leaving", function()
		local says, away, asked = {}, true, 0
		local m = machine(says)
		m.comes_to "run"
		local function ask()
			asked = asked + 1
			return away and { at = os.time(), why = "it is put away", returns = true } or nil
		end
		m.kept.jobs.termination.notice, m.kept.services.policy.notice = ask(), ask
		says.turns = { ASIDE }
		says.turn = { plan = { action = "wait" }, facts = { me = {}, probes = {}, data_dir = { state = "empty" },
			inventory = { self = "a", instances = { { id = "a", state = "leaving" } } } } }
		m.child:finish({ status = 0 }, "the member has been permanently removed from the cluster\n")
		m.comes_to "boot"
		while m.kept.services.history.counts.passes < 3 do task.sleep(0.001) end
		asked = 0
		while asked < 2 do task.sleep(0.001) end -- the first query may be that of the pass, before the wait begins
		assert.equal(3, m.kept.services.history.counts.passes)
		away = false
		while m.kept.services.history.counts.passes < 6 do task.sleep(0.001) end
		says.turn = nil
		m.comes_to "run"
		m.options.signal "TERM"
		ends(m, 0, "boot start run pause boot start run stop")
	end)

	it("does not end because a list lacked its machine for a moment", function()
		local says = {}
		local m = machine(says)
		m.comes_to "run"
		says.turns = { ASIDE }
		says.turn = { plan = { action = "wait" }, facts = { me = {}, data_dir = { state = "empty" } } }
		says.machines = { absent = task.now() - 1 }
		m.child:finish({ status = 0 }, "the member has been permanently removed from the cluster\n")
		m.comes_to "boot"
		local turns = m.kept.services.history.counts.passes
		while m.kept.services.history.counts.passes < turns + 3 do task.sleep(0.001) end
		says.machines.absent = task.now() - 100
		while m.kept.services.history.counts.passes < turns + 6 do task.sleep(0.001) end -- its network may be down
		says.turn.facts.cluster = {}
		ends(m, 0, "boot start run pause boot")
		assert.matches("the provider no longer lists", said[#said])
	end)

	it("harms no etcd when a look fails", function()
		local says = { error = "a fault of ours" }
		local m = machine(says)
		m.comes_to "start"
		while not (said[#said] or ""):find "a fault of ours" do task.sleep(0.001) end
		says.error = nil
		m.comes_to "run"
		assert.same({}, m.signals)
		m.options.signal "TERM"
		ends(m, 0, "boot start run stop")
	end)

	it("reads the policy again also while etcd is stopped to be started anew", function()
		local says = { deaf = true, round = { plan = { action = "fail", reason = "member 7 was removed" }, facts = { me = {} } } }
		local m = machine(says)
		m.comes_to "stop"
		says.round, says.policy = nil, { path = "/none", etcd = m.kept.services.policy.etcd, keep = m.kept.services.policy.keep }
		m.options.signal "HUP"
		while m.kept.services.policy ~= says.policy do task.sleep(0.001) end
		assert.same({ "stop", 1 }, { m.kept.state, m.reloads })
		m.child:finish { signal = 15 }
		m.comes_to "run"
		says.deaf = false
		m.options.signal "TERM"
		ends(m, 0, "boot start stop boot start run stop")
	end)

	it("takes a TERM while etcd is stopped to be started anew for the first of two", function()
		local m = machine { deaf = true, patience = 600, round = { plan = { action = "fail", reason = "member 7 was removed" }, facts = { me = {} } } }
		m.comes_to "stop"
		m.options.signal "TERM"
		m.options.signal "TERM"
		ends(m, 137, "boot start stop")
	end)

	it("keeps the old policy where the new one is wrong, and the etcd in any case", function()
		local says = {}
		local m = machine(says)
		m.comes_to "run"
		local policy = m.kept.services.policy
		m.options.signal "HUP"
		m.comes_to "start"
		m.comes_to "run"
		assert.equal(policy, m.kept.services.policy)
		assert.truthy(table.concat(said, "\n"):find("keeping the current policy: wrong.lua:1: no", 1, true))
		says.policy = { path = "/none", etcd = policy.etcd, keep = policy.keep }
		m.kept.jobs.marker.confirmed = "7"
		m.options.signal "HUP"
		m.comes_to "start"
		m.comes_to "run"
		assert.equal(says.policy, m.kept.services.policy)
		assert.is_nil(m.kept.jobs.marker.confirmed) -- it may name others
		says.policy = { path = "/none", etcd = { data_dir = "/other" }, keep = policy.keep }
		m.options.signal "HUP"
		m.comes_to "start"
		m.comes_to "run"
		assert.equal("/none", m.kept.services.policy.etcd.data_dir)
		assert.truthy(table.concat(said, "\n"):find("etcd.data_dir requires a restart", 1, true))
		assert.same({ 1, {}, 3 }, { m.started, m.signals, m.reloads })
		m.options.signal "TERM"
		assert.equal(0, (m.work:join()))
	end)
end)
