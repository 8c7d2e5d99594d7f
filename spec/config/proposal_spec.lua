-- What a policy may return as a plan.
-- SPDX-License-Identifier: MIT
local proposal = require "config.proposal"

local function plan(more)
	local p = { action = "wait", reason = "r" }
	for key, value in pairs(more) do p[key] = value end
	return p
end

describe("a plan", function()
	local fine = {
		{}, { action = "remove", member = "18446744073709551615", own = true, row = 12 }, { action = "add", learner = true, warn = true },
		{ action = "fail", exit = 5, advice = "a" }, { exit = 3 }, { action = "standby", exec = { "sleep", "1" } },
		{ waiting_for = { { instance = "b", why = "no route" } } }, { members = { { name = "a", peer_urls = { "http://a:2380" } } } },
		{ members = {}, waiting_for = {} }, { cause = "paused" },
	}
	for i, more in ipairs(fine) do
		it(("is read as it is (%d)"):format(i), function()
			local got, why = proposal.read(plan(more))
			assert.same(plan(more), got, why)
		end)
	end

	it("still ignores a script's own fields that resemble `cause`", function()
		assert.same(plan {}, (proposal.read(plan { cause = { 1 }, pause = true, causes = "x" })))
	end)

	local wrong = {
		{ "action", { action = "new things" } }, { "action", { action = "reserve" } }, { "reason", { reason = "" } }, { "reason", { reason = 7 } },
		{ "member", { action = "remove" } }, { "member", { action = "promote" } },
		{ "member", { action = "remove", member = 7 } }, { "member", { action = "remove", member = "0" } },
		{ "member", { action = "remove", member = "ff" } }, { "member", { action = "remove", member = "18446744073709551616" } },
		{ "exit", { action = "start", exit = 5 } }, { "exec", { exec = { "sleep" } } }, { "exec", { action = "start", exec = { "etcd" } } },
		{ "waiting_for", { waiting_for = { { instance = "b" } } } }, { "waiting_for", { waiting_for = { "b" } } },
		{ "waiting_for", { waiting_for = { x = { instance = "b", why = "w" } } } }, { "waiting_for", { waiting_for = "b" } },
		{ "members", { members = { { name = "a" } } } }, { "members", { members = { { name = "a", peer_urls = { 7 } } } } },
		{ "members", { members = { { peer_urls = {} } } } }, { "members", { members = { "a" } } },
	}
	for i, case in ipairs(wrong) do
		it(("is none with a wrong %s (%d)"):format(case[1], i), function()
			local got, why, code, key = proposal.read(plan(case[2]))
			assert.same({ nil, "usage", case[1] }, { got, code, key })
			assert.matches("^invalid plan: ", why)
		end)
	end

	it("is a table", function()
		local got, why = proposal.read "wait"
		assert.is_nil(got)
		assert.matches("expected a result such as { action =", why)
	end)
end)
