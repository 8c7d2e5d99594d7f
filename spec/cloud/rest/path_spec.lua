-- What is picked out of the answers of a cloud.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local path = require "cloud.rest.path"

describe("a place in an answer", function()
	local answer = json.decode [[{"a":{"b":[{"k":"x","v":1},{"k":"y","v":false}],"n":null},"top":"t"}]]
	for place, value in pairs { ["a.b.1.v"] = 1, ["a.b[k=y].v"] = false, ["a.b[k=z].v"] = "nothing", ["a.n"] = "nothing",
		["top"] = "t", ["top.x"] = "nothing", ["a.b.3.v"] = "nothing", ["x.y"] = "nothing" } do
		it("is found: " .. place, function()
			local found = path.get(answer, place)
			if found == nil then found = "nothing" end
			assert.equal(value, found)
		end)
	end

	it("is read as a text, also where it is a number of any length", function()
		for value, text in pairs { a = "a", [""] = "nothing", [6543210987654321987] = "6543210987654321987", [1e3] = "1000", [true] = "nothing" } do
			assert.equal(text, path.text(value) or "nothing")
		end
	end)
end)
