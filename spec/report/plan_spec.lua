-- What `plan` prints, in the contract's shapes.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local json = require "core.json"
local log = require "core.log"
local report = require "report.plan"

local MADE = { role = "member", state = "new", name = "a", cluster_id = "255", endpoints = {}, initial_cluster = {},
	pairs = { { "ETCD_NAME", "a" } }, env = { ETCD_NAME = "a" } }
local WAIT = { action = "wait", reason = "not every\nmachine is there", waiting_for = {
	{ instance = "c", why = "127.0.0.3 refused both ports" } } }

local function facts(t)
	return build.with({ me = {}, probes = {}, clusters = {}, data_dir = { state = "empty" } }, t)
end

local function refused(rule, message)
	return { rule = rule, message = message or "" }
end

describe("report.telling", function()
	it("is a line for the plan, for each machine waited for and for the refusal", function()
		assert.same({ "wait: not every machine is there", "waiting for c: 127.0.0.3 refused both ports" }, report.telling { plan = WAIT })
		assert.same({ "remove: b is dead", "refused: cannot remove the member: two of three needed [quorum-after]" },
			report.telling { plan = { action = "remove", reason = "b is dead" }, refusal = refused("quorum-after", "two of three needed") })
	end)
end)

describe("report", function()
	it("shows no secret that somebody echoed, and nothing that a terminal would act on", function()
		log.secret "hush-of-report"
		local why = "no: hush-of-report \27[31m at http://u:p@h/"
		local plan = { action = "wait", reason = why, waiting_for = { { instance = "c", why = why } } }
		local turn = { facts = facts(), plan = plan, refusal = refused("rule", why) }
		for _, text in ipairs { report.plan_text(turn), report.plan_json(turn) } do
			assert.is_nil(text:find("hush", 1, true), text)
			assert.is_nil(text:find("u:p@", 1, true), text)
			assert.is_nil(text:find("\27", 1, true), text)
		end
	end)
end)

describe("report.plan_text", function()
	it("has the env text of a final plan, not of one refused", function()
		local plan = { action = "new", reason = "all are ready" }
		assert.equal("new: all are ready\nETCD_NAME=a\n", report.plan_text({ plan = plan }, MADE))
		assert.equal("new: all are ready\nrefused: cannot bootstrap: no [roll-call]\n", report.plan_text { plan = plan, refusal = refused("roll-call", "no") })
		assert.equal("wait: not every machine is there\nwaiting for c: 127.0.0.3 refused both ports\n", report.plan_text { plan = WAIT })
	end)

	it("says what cannot be written", function()
		local made = { role = "member", endpoints = {}, pairs = { { "ETCD_X", "a b" } }, env = {}, initial_cluster = {} }
		assert.truthy(report.plan_text({ plan = { action = "start", reason = "x" } }, made)
			:find("\n`plan` always shows the configuration with the env template, which failed: ETCD_X contains", 1, true))
	end)
end)

describe("report.plan_json", function()
	it("holds what somebody said that is no UTF-8", function()
		local plan = { action = "wait", reason = "no \xff luck", waiting_for = { { instance = "c", why = "\xc3" } } }
		local told = json.decode(report.plan_json { facts = facts(), plan = plan })
		assert.same({ "no ? luck", "?" }, { told.reason, told.waiting_for[1].why })
	end)

	local cases = {
		{ WAIT, nil, nil, '{"action":"wait","cluster_id":null,"config":null,"final":false,"learner":false,"member":null,'
			.. '"reason":"not every\\nmachine is there","rule":null,"waiting_for":[{"instance":"c","why":"127.0.0.3 refused both ports"}]}\n' },
		{ { action = "new", reason = "r" }, nil, MADE, '{"action":"new","cluster_id":"ff","config":{"ETCD_NAME":"a"},"final":true,'
			.. '"learner":false,"member":null,"reason":"r","rule":null,"waiting_for":[]}\n' },
		{ { action = "remove", reason = "r", member = "18446744073709551615" }, "quorum-after", nil,
			'{"action":"remove","cluster_id":null,"config":null,"final":false,"learner":false,"member":"ffffffffffffffff",'
			.. '"reason":"r","rule":"quorum-after","waiting_for":[]}\n' },
		{ { action = "new", reason = "r" }, "roll-call", nil, '{"action":"new","cluster_id":null,"config":null,"final":false,'
			.. '"learner":false,"member":null,"reason":"r","rule":"roll-call","waiting_for":[]}\n' },
		{ { action = "add", reason = "r", learner = true }, nil, nil, '{"action":"add","cluster_id":null,"config":null,"final":false,'
			.. '"learner":true,"member":null,"reason":"r","rule":null,"waiting_for":[]}\n' },
	}
	for i, case in ipairs(cases) do
		it(("has the shape of the contract (%d)"):format(i), function()
			assert.equal(case[4], report.plan_json({ facts = facts(), plan = case[1], refusal = case[2] and refused(case[2]),
				final = case[3] ~= nil }, case[3]))
		end)
	end

	it("names the cluster that it is about", function()
		local function id(t, action)
			return json.decode(report.plan_json { facts = facts(t), plan = { action = action or "wait", reason = "r" } }).cluster_id
		end
		assert.equal("7", id { cluster = { id = "7" }, data_dir = { cluster_id = "8" } })
		assert.equal("8", id { data_dir = { cluster_id = "8" } })
		assert.equal("9", id { data_dir = { claim = { cluster_id = "9" } } })
		assert.equal("5", id({ founding = { cluster_id = "5" } }, "claim"))
		assert.equal(json.null, id { founding = { cluster_id = "5" } })
	end)
end)

describe("report.facts_json", function()
	it("has [] for a list without entries, and {} for a table of names", function()
		assert.equal('{"clusters":[],"me":{"peer_urls":[]},"probes":{}}\n', report.facts_json { clusters = {}, me = { peer_urls = {} }, probes = {} } .. "\n")
	end)
end)
