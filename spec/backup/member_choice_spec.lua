-- Which members a backup may be taken from.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local member_choice = require "backup.member_choice"

describe("the choice of a member for a backup", function()
	-- Each member's revision in two rounds of reads, the number of voters, and who qualifies ("?" means disputed).
	for what, case in pairs {
		["accepts members that agree"] = { "a9-9 b9-9 c9-9", 3, "a b c" },
		["accepts differences that a busy writer explains"] = { "a9-14 b12-12 c10-20", 3, "a b c" },
		["rejects a member that lacks writes"] = { "a9-9 b60-60 c60-60", 3, "b c" },
		["rejects a member that is ahead of the majority"] = { "a60-60 b9-9 c9-9", 3, "b c" },
		["takes the higher of two that disagree, as disputed"] = { "a9-9 b60-60", 3, "b?" },
		["does not take two of five for a majority"] = { "a9-9 b60-60 c60-60", 5, "b? c?" },
		["rejects three members that all disagree"] = { "a9-9 b20-20 c60-60", 3, "" },
		["takes the highest of a disputed cluster"] = { "a60-60 b9-9 c9-9", 3, "a?", disputed = true },
		["confirms no member if only the hashes are disputed"] = { "a9-9 b9-9", 3, "a? b?", disputed = true },
		["accepts the only member that responds"] = { "a9-9", 3, "a" },
	} do
		it(what, function()
			local members, chosen = {}, {}
			for name, first, second in case[1]:gmatch "(%l)(%d+)%-(%d+)" do
				table.insert(members, { via = name, first = { revision = tonumber(first) }, second = { revision = tonumber(second) } })
			end
			for i, member in ipairs(member_choice.judge(members, case[2], case)) do chosen[i] = member.via .. (member.disputed and "?" or "") end
			assert.equal(case[3], table.concat(chosen, " "))
		end)
	end
end)

describe("the dispute of the last backup", function()
	it("stands until every voter responds", function()
		local list = fresh("backup.member_choice", {
			["etcd.gateway"] = { call = function() return { header = { revision = "9" } } end } }).list
		local function disputed(endpoints, previous)
			return list({ endpoints = endpoints }, { members = build.members "abc" }, previous)[1].disputed
		end
		assert.is_true(disputed({ "b", "c" }, { disputed = true }))
		assert.is_nil(disputed({ "a", "b", "c" }, { disputed = true }))
		assert.is_nil(disputed({ "b", "c" }, {}))
	end)
end)
