-- The end of a run: what is written and remembered, and what this machine becomes.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local log = require "core.log"

describe("handover", function()
	local did, says, said, remembered

	local function note(what, ...)
		did[#did + 1] = what
		local answer = says[what]
		if answer then return table.unpack(answer, 1, answer.n or #answer) end
		return ...
	end

	local MADE
	local handover = fresh("reconcile.handover", {
		["launch.config"] = {
			make = function(permit, action) return note("make " .. action .. " by " .. permit, MADE) end,
			standby = function() return note("standby", { role = "standby", endpoints = {}, env = { P = "1" } }) end,
			rehearsal = function() return note("rehearsal", MADE) end,
			made_up = function(_, as) return as == "standby" and { role = as, endpoints = {}, env = { P = "1" } } or MADE end, roles = { "founder", "joiner" },
			unsplit = function() return says.unsplit end, unlistable = function() return says.unlistable end,
		},
		["launch.output"] = {
			write = function(_, _, how)
				says.how = how
				return note("write", true, { ["/f"] = "text" })
			end,
			render = function() return note("render", true) end, rehearse = function() return note("try outputs", true) end,
			misplaced = function() return says.misplaced end,
			resume = function(_, journal, outdated) did[#did + 1] = ("resume %s %s"):format(journal, outdated()) end,
		},
		["launch.program"] = {
			words = function()
				if says.words then return table.unpack(says.words, 1, 2) end
				return { "etcd", "--x" }
			end,
			unusable = function(argv) return says.unusable and says.unusable[argv[1]] end,
			may_own = function() return says.may_own end, disagrees = function() return says.disagrees end,
			contradicted = function() return says.contradicted end, unfit = function() return note("try exec") end,
			become = function(argv) return note("become " .. table.concat(argv, " "), nil, "exec failed") end,
		},
		["etcd.storage.claims"] = { unusable = function() return says.mount end },
		["etcd.storage.datadir"] = { of = function() return {} end,
			read = function() return says.disk end },
	})

	local levels, kept = { "info", "warn", "error" }, {}
	local run

	before_each(function()
		did, says, said, remembered = {}, {}, {}, {}
		MADE = { role = "member", name = "a", cluster_id = build.CLUSTER, env = {}, initial_cluster = build.founders "ab" }
		for _, level in ipairs(levels) do
			kept[level], log[level] = log[level], function(text) said[#said + 1] = level .. ": " .. text end
		end
		run = {
			policy = { etcd = { data_dir = "/data" }, exec = { "etcd" }, output = {} }, place = {},
			journal = build.journal(),
			state = {
				journal = function() return run.journal end,
				dir = "/s",
				recall = function(_, key) return remembered[key] end,
				remember = function(_, key, value) remembered[key] = value end,
				save = function() return note("save", true) end,
			},
		}
	end)
	after_each(function()
		for _, level in ipairs(levels) do log[level] = kept[level] end
	end)

	local function turn(action, state, more)
		local f = build.facts("a", "abc")
		f.data_dir.state = state or "empty"
		return { facts = f, plan = build.with({ action = action, reason = "" }, more), action = action, permit = "permit" }
	end

	describe("write", function()
		it("remembers what the next start needs when everything else is silent", function()
			assert.equal(MADE, handover.write(run, turn "new"))
			assert.same({ "make new by permit", "write", "save" }, did)
			assert.is_nil(remembered.config.exec) -- its words may be bytes that JSON cannot hold
			assert.same({ "etcd", "--x" }, MADE.exec)
			MADE.exec = nil
			assert.same({ "a", "i-a", MADE, { ["/f"] = "text" } },
				{ remembered.me.name, remembered.me.id, remembered.config, remembered.outputs })
			assert.same({ cluster_id = build.CLUSTER, addresses = {
				{ name = "a", peer_url = build.url "a", client_url = build.client "a" },
				{ name = "b", peer_url = build.url "b", client_url = build.client "b" },
			} }, remembered.members)
			local again = turn "new"
			again.facts.clusters = { { members = build.members("b", { b = { client_urls = { "http://b:1" } } }) } }
			handover.write(run, again)
			assert.same({ build.CLUSTER }, run.journal.clusters)
			assert.equal("http://b:1", remembered.members.addresses[2].client_url)
		end)

		it("remembers where this machine is, and whether the list that says so may trail the truth", function()
			local function me(more, inventory)
				local t = turn "new"
				build.with(build.with(t.facts, { inventory = inventory }).me, more)
				handover.write(run, t)
				return { remembered.me.on_interface, remembered.me.trails or false, remembered.me.token }
			end
			assert.same({ true, true, "t" }, me { address = "127.0.7.1" })
			assert.same({ false, false, "t" }, me({ address = "192.0.2.77" }, build.inventory("a", "abc", nil, { lag = 0 })))
			assert.same({ true, true, "t" }, me({ address = "127.0.7.1", trails = true }, false))
			assert.same({ true, false, "t" }, me({ address = "127.0.7.1" }, false))
		end)

		it("records the policy's checksum without the provider only if there was none", function()
			local t = turn "new"
			run.policy.checksum = "new"
			handover.write(run, t)
			assert.equal("new", remembered.me.policy)
			t.facts.me.policy = "old"
			handover.write(run, t)
			assert.equal("old", remembered.me.policy)
		end)

		it("remembers which address the policy wanted when the provider gave it", function()
			local function wanted(address, inventory)
				run.policy.etcd = { address = address }
				local t = turn "new"
				t.facts.inventory, t.facts.me.wanted = inventory, "private_v4"
				handover.write(run, t)
				return remembered.me.wanted
			end
			local list = build.inventory("a", "abc")
			assert.equal("public_v4", wanted("public_v4", list))
			assert.equal("private_v4", wanted("public_v4", nil))
		end)

		it("lets intact data start with the outputs of the last time, and nothing else", function()
			remembered.outputs = { ["/f"] = "old" }
			handover.write(run, turn("start", "member"))
			assert.same({ last = { ["/f"] = "old" }, may_lack = true, journal = "/s/outputs.json" }, says.how)
			handover.write(run, turn "start")
			assert.same({ journal = "/s/outputs.json" }, says.how)
			run.state.readonly = true
			handover.write(run, turn "start")
			assert.same({}, says.how)
			run.policy.exec = nil
			handover.write(run, turn("start", "member"))
			assert.is_false(says.how.may_lack)
		end)

		it("writes for a standby, and remembers nothing", function()
			says.unsplit = "no port of its own for HTTP"
			local made = handover.write(run, turn "standby")
			assert.same({ "standby", nil }, { made.role, made.exec })
			assert.same({ "standby", "write" }, did)
			assert.same({}, said)
		end)

		it("tells what is missing, and what could not be written", function()
			says["make start by permit"] = { nil, "no name", "missing" }
			assert.same({ n = 3, nil, "no name", "missing" }, table.pack(handover.write(run, turn "start")))
			says.write = { nil, "read-only" }
			assert.same({ n = 2, nil, "read-only" }, table.pack(handover.write(run, turn "new")))
		end)

		it("only warns where it cannot remember", function()
			says.save = { nil, "disk full" }
			assert.equal(MADE, handover.write(run, turn "new"))
			assert.equal(1, #said)
			assert.matches("^warn: cannot save the etcd configuration.*: disk full%. Continuing", said[1])
		end)
	end)

	it("finishes the outputs of a run that was killed, unless they are of a disk that was lost since", function()
		for _, case in ipairs { { "empty", nil, true }, { "empty", {}, false }, { "member", nil, false } } do
			did, says.disk = {}, { state = case[1], claim = case[2] }
			handover.resume(run.policy, run.state)
			assert.same({ ("resume /s/outputs.json %s"):format(case[3]) }, did)
		end
		run.state.readonly = true
		handover.resume(run.policy, run.state)
		assert.equal(1, #did)
	end)

	describe("become", function()
		local function become(t)
			did = {}
			return handover.become(run, t, MADE)
		end

		it("starts nothing where etcd runs, nothing is to be executed, or only a configuration is wanted", function()
			local running = turn("start", "member")
			running.facts.me.running = {}
			assert.is_true(become(running))
			run.no_exec = true
			assert.is_true(become(turn "new"))
			run.no_exec, run.policy.exec = nil, nil
			assert.is_true(become(turn "new"))
			assert.is_true(become(turn "standby"))
			assert.same({}, did)
		end)

		it("executes the policy's words, and remembers them", function()
			assert.same({ n = 2, nil, "exec failed" }, table.pack(become(turn "new")))
			assert.same({ "save", "become etcd --x" }, did)
			assert.same({ "etcd", "--x" }, remembered.exec)
			become(turn("standby", "empty", { exec = { "etcd", "gateway" } }))
			assert.same({ "become etcd gateway" }, did)
		end)

		it("does not keep intact data down for an exec that fails", function()
			remembered.exec = { "old-etcd" }
			says.words = { nil, "exec raised" }
			become(turn("start", "member"))
			assert.same({ "become old-etcd" }, did)
			assert.truthy(said[1]:find("with its previous command line", 1, true))
			become(turn "new")
			assert.same({}, did)
			remembered.exec, says.may_own = nil, true
			become(turn("start", "member"))
			assert.same({ "become etcd" }, did)
			assert.truthy(said[2]:find("Starting etcd anyway from PATH", 1, true))
			says.may_own = false
			assert.same({ n = 2, nil, "exec raised" }, table.pack(become(turn("start", "member"))))
			assert.same({}, did)
		end)

		it("does not execute what is no program, nor an etcd that another configuration would reach", function()
			says.unusable, says.may_own = { etcd = "no such file" }, true
			assert.same({ n = 2, nil, "no such file" }, table.pack(become(turn("start", "member"))))
			says.unusable, says.disagrees = nil, "--data-dir is another"
			assert.same({ n = 2, nil, "--data-dir is another" }, table.pack(become(turn "new")))
			assert.same({}, did)
			become(turn("start", "member"))
			assert.same({ "save", "become etcd --x", "become etcd --x" }, did)
		end)
	end)

	describe("rehearse", function()
		local function rehearse(f)
			did = {}
			return handover.rehearse(run, f or build.facts("a", "abc"))
		end

		it("tries the outputs and the program, before anything is changed", function()
			assert.is_true(rehearse())
			assert.same({ "rehearsal", "try outputs", "try exec" }, did)
			run.no_exec = true
			rehearse()
			assert.same({ "rehearsal", "try outputs" }, did)
			says["try outputs"] = { nil, "read-only" }
			assert.same({ n = 2, nil, "read-only" }, table.pack(rehearse()))
			run.no_exec, says["try outputs"], says["try exec"] = nil, nil, { "no such program" }
			assert.same({ n = 2, nil, "no such program" }, table.pack(rehearse()))
		end)

		it("refuses what etcd could not use", function()
			for key, why in pairs { mount = "a mount point", unsplit = "too old for a port of its own" } do
				says = { [key] = why }
				assert.same({ n = 2, nil, why }, table.pack(rehearse()))
				assert.same({}, did)
			end
			says = { unlistable = "a name with a comma" }
			local f = build.facts("a", "abc")
			assert.is_true(rehearse(f))
			f.cluster = { members = {} }
			assert.same({ n = 2, nil, "a name with a comma" }, table.pack(rehearse(f)))
		end)

		it("tries nothing for a machine that does not know itself yet, and warns of variables that etcd would refuse", function()
			says.contradicted = "ETCD_DISCOVERY is set"
			local f = build.facts("a", "abc")
			f.me.name = nil
			assert.is_true(rehearse(f))
			assert.same({ {}, {} }, { did, said })
			run.no_exec = true
			rehearse(f)
			assert.same({ "warn: ETCD_DISCOVERY is set" }, said)
		end)
	end)

	describe("preview", function()
		local function preview(t, made)
			did = {}
			return handover.preview(run, t, made)
		end

		it("renders what run would write, and tells what it would fail at", function()
			assert.is_nil(preview(turn "new", MADE))
			assert.same({ "render" }, did)
			preview(turn "add")
			assert.same({ "rehearsal", "render" }, did)
			preview(turn "standby")
			assert.same({ "standby", "render" }, did)
			local unnamed = turn "add"
			unnamed.facts.me.name = nil
			for _, t in ipairs { turn "wait", turn "fail", turn("update", "member"), unnamed } do
				preview(t)
				assert.same({}, did)
			end
			says.render = { nil, "a template raised" }
			assert.equal("a template raised", preview(turn "new", MADE))
		end)

		it("tells what this machine lacks, unless its data is intact", function()
			for key, wrong in pairs { misplaced = "no directory", unusable = { etcd = "no such program" }, disagrees = "a flag" } do
				says = { [key] = wrong }
				assert.equal(type(wrong) == "table" and wrong.etcd or wrong, preview(turn "new", MADE))
				assert.is_nil(preview(turn("start", "member"), MADE))
				run.no_exec = true
				assert.equal(key == "misplaced" and wrong or nil, preview(turn "new", MADE))
				run.no_exec = nil
			end
		end)

		it("calls an exec that is a function", function()
			run.policy.exec = function() end
			says.words = { nil, "exec raised" }
			assert.equal("exec raised", preview(turn "new", MADE))
			assert.equal("exec raised", preview(turn("start", "member"), MADE))
			run.no_exec = true
			assert.is_nil(preview(turn "new", MADE))
		end)
	end)

	it("is tried for a policy by itself", function()
		assert.is_true(handover.try(run.policy))
		assert.same({ "render", "render" }, did)
		run.policy.exec = function() end
		says.words = { nil, "exec raised" }
		local ok, why = handover.try(run.policy)
		assert.is_nil(ok)
		assert.truthy(why:find("exec raised", 1, true))
	end)
end)
