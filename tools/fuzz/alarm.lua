-- Whatever the pages hold, no function that reads the database or its alarms raises, and removing the alarms neither
-- raises nor changes the size of the file. Called by alarm.c.
-- SPDX-License-Identifier: MIT
local bolt = dofile "spec/support/bolt.lua"
local database_calls = dofile "spec/support/database_calls.lua"
local fs = require "core.fs"

local META = bolt.meta(0, 2, 1) .. bolt.meta(1, 2, 2)

return function(disarm, pages)
	local path, before = os.tmpname(), META .. bolt.full(pages)
	local file <close> = assert(io.open(path, "w+b"))
	assert(file:setvbuf "no" and file:write(before))
	function fs.stat() return { type = "file", size = #before } end -- datadir.h links no file system
	database_calls.all(path)
	require "restore.stored_alarms".corrupt(path)
	local changed = disarm(path)
	local after = file:seek "set" and file:read "a"
	os.remove(path)
	assert(#after == #before and changed == (after ~= before))
end
