-- cautious decides like steady, but never evicts.
-- SPDX-License-Identifier: MIT
local cautious = require "policies.cautious"
local steady = require "policies.steady"
local testing = require "testing"

describe("policies.cautious", function()
	it("never evicts, whatever its options say", function()
		local f = testing.facts { me = "d", machines = { a = "live", b = "live", c = "dead", d = "live" }, members = { "a", "b", "c" } }
		local given = { evict = true, evict_after = 5 }
		assert.equal("remove", steady(given)(f).action)
		local expected = steady { evict = false }(f)
		assert.equal("wait", expected.action)
		for _, decide in ipairs { cautious(given), cautious {}, cautious.decide } do assert.same(expected, decide(f)) end
		assert.same({ evict = true, evict_after = 5 }, given)
	end)

	it("rejects an unknown option, naming the policy's line", function()
		local ok, err = pcall(function() local f = cautious { evict_later = 3 }; return f end)
		assert.is_false(ok)
		assert.matches("cautious_spec.lua:%d+: .*evict_later", err)
	end)
end)
