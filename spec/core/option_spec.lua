-- Options in a table: one whose name nobody knows is told with the name that was meant.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local http = require "core.http"
local log = require "core.log"
local nearest = require "util.nearest"

describe("an option", function()
	local misspelt = {
		{ "http.request: unknown option header; did you mean headers?", function() http.request { url = "http://127.0.0.1:1", header = {} } end },
		{ "http.request: unknown option methdo; did you mean method?", function() http.request { url = "http://127.0.0.1:1", methdo = "PUT" } end },
		{ "http.request: unknown option query", function() http.request { url = "http://127.0.0.1:1", query = {} } end },
		{ "tls: unknown option verfiy; did you mean verify?", function() http.request { url = "https://127.0.0.1:1", tls = { verfiy = false } } end },
		{ "fs.write: unknown option mdoe; did you mean mode?", function() fs.write("/nonexistent/x", "", { mdoe = "0600" }) end },
		{ "fs.mkdir: unknown option onwer; did you mean owner?", function() fs.mkdir("/nonexistent/x", { onwer = "root" }) end },
		{ "owner: unknown option uidd; did you mean uid?", function() fs.create("/nonexistent/x", "", { owner = { uidd = 0 } }) end },
		{ "fs.stat: unknown option folow; did you mean follow?", function() fs.stat("/", { folow = true }) end },
		{ "log.setup: unknown option leval; did you mean level?", function() log.setup { leval = "debug" } end },
		{ "option keys must be strings, got a number", function() http.request { "http://127.0.0.1:1" } end },
		{ "option `url` must be a string, got number", function() http.request { url = 1 } end },
		{ "option `limit` must be a number, got string", function() http.request { url = "http://127.0.0.1:1", limit = "x" } end },
		{ "option `keep` must be a boolean", function() http.request { url = "http://127.0.0.1:1", keep = 1 } end },
		{ "option `tls` must be a table", function() http.request { url = "http://127.0.0.1:1", tls = 1 } end },
		{ "header `x`: expected a name without a colon and a value without line breaks", function()
			http.request { url = "http://127.0.0.1:1", headers = { ["x: secret"] = "y" } }
		end },
		{ "expected debug, info, warn or error", function() log.setup { level = "loud" } end },
		{ "option keys must be strings, got a boolean", function() log.setup { [true] = 1 } end },
		{ "log.setup: unknown option " .. ("x"):rep(400), function() log.setup { [("x"):rep(400)] = 1 } end },
	}
	for _, case in ipairs(misspelt) do
		it("says " .. case[1]:sub(1, 80), function()
			local fine, why = pcall(case[2])
			assert.is_false(fine)
			assert.truthy(why:find(case[1], 1, true), why)
			assert.truthy(why:find("option_spec.lua:%d+: "), why)
		end)
	end

	it("is nearest to the name to which nearest.lua finds it nearest", function()
		local names = { "format", "level" }
		math.randomseed(7)
		for _ = 1, 2000 do
			local name = {}
			for letter in names[math.random(2)]:gmatch "." do
				local act = math.random(8)
				if act ~= 1 then name[#name + 1] = act == 2 and string.char(math.random(97, 122)) or letter end
				if act == 3 then table.insert(name, math.random(#name), letter) end
			end
			name = table.concat(name)
			if name ~= names[1] and name ~= names[2] then
				local _, why = pcall(log.setup, { [name] = "info" })
				assert.equal(nearest.name(name, names), why:match "did you mean (%a+)%?", name)
			end
		end
	end)
end)
