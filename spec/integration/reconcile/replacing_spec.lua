-- replacing_spec.lua - `finish --gate` tells whoever replaces machines one after the other when the next may go.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local world = require "spec.integration.world"

describe("finish --gate", function()
	world.it("holds while one of three is missing, and ends when it is back", function(w)
		w:founded "a b c"
		local asked = w:beside("a", "finish", { "--gate" })
		assert.equal(0, asked:exit(30), asked:log())
		assert.matches("ready to replace the next node", asked:log(), 1, true)
		w:stop "b"
		asked = w:beside("a", "finish", { "--gate", "--timeout", "0" })
		assert.equal(3, asked:exit(30), asked:log())
		asked = w:beside("a", "finish", { "--gate" })
		asked:says "is unhealthy or unreachable"
		assert.is_nil(asked.done)
		w:boot "b"
		assert.equal(0, asked:exit(60), asked:log())
	end)

	world.it("gives up at once where no majority can remain", function(w)
		w:founded "a"
		local asked = w:beside("a", "finish", { "--gate" })
		assert.equal(4, asked:exit(30), asked:log())
		assert.matches("a 1-member cluster loses quorum", asked:log(), 1, true)
	end)
end)
