-- Reading and removing the alarms in a snapshot.
-- SPDX-License-Identifier: MIT
local bolt = require "spec.support.bolt"
local database = require "etcd.storage.database"
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local stored_alarms = require "restore.stored_alarms"

describe("stored alarms", function()
	local CORRUPT = "\x08\x02\x10\x02"
	local ALARMS = { { "\x08\x01\x10\x01", "" }, { CORRUPT, "" }, { "\x08\x03\x10\x01", "" } }
	local META = bolt.meta(0, 2, 1) .. bolt.meta(1, 2, 2)
	local INLINE = bolt.leaf_page(2, { { "alarm", bolt.inline(ALARMS), true } })
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	for layout, pages in pairs {
		["an inline bucket"] = INLINE,
		["a bucket with its own page"] = bolt.leaf_page(2, { { "alarm", string.pack("<i8i8", 3, 0), true } }) .. bolt.leaf_page(3, ALARMS),
		["a bucket below a branch page"] = bolt.full(bolt.header(2, 1, 1) .. string.pack("<I4I4i8", 16, 5, 3) .. "alarm") .. INLINE,
	} do
		it("are found, and all removed, in " .. layout, function()
			local path = here:write("db", META .. pages)
			assert.same({ ["2"] = true }, stored_alarms.corrupt(path))
			assert.is_true(stored_alarms.disarm(path))
			assert.same({}, database.keys(path, "alarm"))
			assert.is_nil(stored_alarms.corrupt(path))
			local edited = fs.read(path)
			assert.is_false(stored_alarms.disarm(path))
			assert.is_true(edited == fs.read(path))
		end)
	end

	it("cause no error and never grow the file, whichever byte of the bucket is damaged", function()
		for at = 1, 140 do
			for _, byte in ipairs { "\0", "\1", "\255" } do
				local text = META .. INLINE:sub(1, at - 1) .. byte .. INLINE:sub(at + 1)
				assert(io.open(here:path "db", "wb")):write(text):close()
				assert.has_no_error(function() stored_alarms.corrupt(here:path "db") end)
				assert.is_boolean(stored_alarms.disarm(here:path "db"))
				assert.equal(#text, fs.stat(here:path "db").size)
			end
		end
	end)
end)
