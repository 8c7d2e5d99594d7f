-- The cluster tokens of restores and recoveries.
-- SPDX-License-Identifier: MIT
local tokens = require "etcd.tokens"

local NAME, SHA256 = "ff-00000000000000000009-20260101T000100Z", ("0a"):rep(32)

describe("a cluster token", function()
	it("is that of earlier releases if the restore takes one step", function()
		assert.same({ "t-abc", "t-abc", "t-x2-abc" },
			{ tokens.restore("t", nil, "abc"), tokens.restore("t", 1, "abc"), tokens.restore("t", 2, "abc") })
	end)

	for what, contents in pairs {
		["a backup"] = NAME .. "-" .. SHA256, ["a file"] = "file-" .. SHA256, ["an explicit token"] = "12345678",
		["an explicit token with cleared alarms"] = "0a0a0a0a-disarmed",
	} do
		it("names the steps of a restore with " .. what, function()
			for _, steps in ipairs { 1, 2, 37 } do assert.equal(steps, tokens.steps(tokens.restore("prod-drill", steps, contents))) end
		end)
	end

	it("names one step if it has no usable number", function()
		for _, token in ipairs { "", "etcd-cluster", "recovered-ff-1", "t-x99999999999999999999-0a" } do
			assert.equal(1, tokens.steps(token))
		end
	end)

	it("names the parent of a restore or recovery, and none of a bootstrap", function()
		assert.same({ "ff", NAME }, { tokens.parent(tokens.restore("t", 3, NAME .. "-" .. SHA256)) })
		assert.same({ "ff" }, { tokens.parent "recovered-ff-2" })
		assert.same({}, { tokens.parent "etcd-cluster" })
		assert.same({}, { tokens.parent("t-file-" .. SHA256) })
	end)
end)
