-- The reader and writer of the JSON files in which a node keeps its state.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local state_file = require "util.state_file"

describe("state_file", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function problem(path)
		local document, message, found = state_file.read(path)
		assert.is_nil(document)
		assert.matches(path, message, 1, true)
		return found
	end

	it("writes one line of JSON to a file that only its owner can read", function()
		local path = here:path "a.json"
		assert(state_file.write(path, { a = 1 }))
		assert.equal('{"a":1}\n', fs.read(path))
		assert.equal(tonumber("600", 8), fs.stat(path).mode)
		assert.same({ a = 1 }, state_file.read(path))
	end)

	it("reads a file that an editor saved with a byte order mark and CRLF", function()
		assert.same({ a = 1 }, state_file.read(here:write("a.json", '\xEF\xBB\xBF{"a":1}\r\n')))
	end)

	it("distinguishes a missing file from one that cannot be read", function()
		assert.equal("missing", problem(here:path "a.json"))
		assert.equal("io", problem(here.dir))
	end)

	for name, text in pairs {
		["is empty"] = "", ["is truncated"] = '{"a":', ["holds only null"] = "null", ["is invalid UTF-16"] = "\xFF\xFE{",
		["is invalid UTF-8"] = '{"a":"\xFF"}', ["has a number that is too large"] = '{"a":1e999}',
	} do
		it(("reports a file that %s as damaged, and allows it to be replaced"):format(name), function()
			local path = here:write("a.json", text)
			assert.equal("damaged", problem(path))
			assert.is_true(state_file.write(path, { a = 1 }))
		end)
	end

	for _, text in ipairs { '{"format":2}', '{"format":"next"}' } do
		it("neither returns nor replaces a document in an unknown format: " .. text, function()
			local path = here:write("a.json", text)
			assert.equal("unsupported", problem(path))
			assert.equal("parse", select(3, state_file.write(path, { a = 1 })))
			assert.equal(text, fs.read(path))
		end)
	end
end)
