-- Modules that are loaded when something of them is first asked for.
-- SPDX-License-Identifier: MIT
local later = require "util.lazy"

describe("later", function()
	local loads

	before_each(function()
		loads = 0
		package.preload["made.up"] = function()
			loads = loads + 1
			return setmetatable({ double = function(n) return 2 * n end, most = 7 }, { __call = function(_, n) return n + 1 end })
		end
	end)
	after_each(function() package.preload["made.up"], package.loaded["made.up"] = nil, nil end)

	it("loads the module once, at the first use", function()
		local module = later "made.up"
		assert.equal(0, loads)
		assert.equal(4, module.double(2))
		assert.same({ 7, 3 }, { module.most, module(2) })
		assert.equal(1, loads)
	end)

	it("lists what the module has", function()
		local names = {}
		for name in pairs(later "made.up") do names[#names + 1] = name end
		table.sort(names)
		assert.same({ "double", "most" }, names)
	end)

	it("is the module itself where that is loaded already", function()
		assert.equal(require "made.up", later "made.up")
	end)
end)
