-- For how long a look waits for those who were silent before.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local etcd = require "core.etcd"
local task = require "core.task"

local clock, asked, answers = 0, {}, {}
local probes = fresh("reconcile.observe.probes", {
	["core.task"] = setmetatable({ now = function() return clock end }, { __index = task }),
	["core.etcd"] = setmetatable({ probe = function(o)
		local list = {}
		for i, target in ipairs(o.targets) do
			asked[target.peer_url] = target.hurried
			list[i] = build.with({ key = target.key, peer_url = target.peer_url }, answers[target.peer_url])
		end
		return list
	end }, { __index = etcd }),
})

describe("probes", function()
	local run, f

	before_each(function()
		clock, asked, answers = 100, {}, {}
		run = {
			policy = { etcd = { tls = {}, extra = {}, connect_timeout = 2, probe_timeout = 5 } },
			memory = { login = {} }, state = { recall = function() end },
		}
		f = build.facts("a", "abc")
	end)

	local function look()
		asked = {}
		probes.ask(run, f, probes.targets(run, f))
	end

	it("wait less for who did not answer in time a moment ago, and tell of it in the same words", function()
		local silence = { verdict = "unknown", code = "timeout", why = "no connection within 2 s" }
		answers = { [build.url "b"] = silence, [build.url "c"] = { verdict = "refused", why = "" } }
		look()
		assert.same({ [build.url "b"] = false, [build.url "c"] = false }, asked)
		silence.why = "no connection within 0.2 s"
		look()
		assert.same({ [build.url "b"] = true, [build.url "c"] = false }, asked)
		assert.equal("no connection within 2 s", f.probes["i-b"].why)
		clock = clock + 11
		look()
		assert.is_false(asked[build.url "b"])
	end)

	it("forget the silence of who answers again", function()
		answers = { [build.url "b"] = { verdict = "unknown", code = "timeout", why = "" } }
		look()
		answers = { [build.url "b"] = { verdict = "quorum", why = "" } }
		look()
		look()
		assert.is_false(asked[build.url "b"])
	end)

	it("ask again who is in no list, and was learnt of on the way", function()
		answers = { [build.url "b"] = { verdict = "unknown", code = "timeout", why = "" } }
		look()
		f.inventory.instances = build.instances "ac"
		look()
		assert.is_true(asked[build.url "b"])
	end)
end)
