-- files.lua - several files become new together: all of them or none, also where this program is killed in between.
--
-- Before the first is replaced, a journal says what all of them are to be, and what they were.  Whoever finds it later
-- writes all the new ones, and does the reloads that are owed; where that cannot be done the old ones come back.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local log = require "core.log"
local privilege = require "core.privilege"
local proc = require "core.proc"
local state_file = require "util.state_file"

local files = {}

local RELOAD_PATIENCE = 30 -- seconds; what hangs there must not keep etcd from its start

---@class Replacement
---@field path string
---@field new FileState
---@field old FileState?      filled in here
---@field reload string[]?    what to run once all are written

---@class FileState           without a text there is no file
---@field text string?
---@field mode string?
---@field owner string|{uid: integer, gid: integer}|nil

local function state_of(path)
	local pin <close>, pinned = privilege.pin(path) -- or one file's text could get another's owner and mode
	local text, why, code = fs.read(pin and pinned or path)
	if not text and code ~= "missing" then return nil, why, code end
	local stat = text and pin and fs.stat(pinned, { follow = true })
	if not stat then return {} end
	local owner = proc.uid() == 0 and { uid = stat.uid, gid = stat.gid } or nil -- only root can set it
	return { text = text, mode = ("%04o"):format(stat.mode), owner = owner }
end

local function put(path, state)
	if state.text then return fs.write(path, state.text, { mode = state.mode, owner = state.owner }) end
	local stat = fs.stat(path)
	if stat and stat.type == "link" then return fs.write(path, "") end -- the link is somebody's own
	return fs.remove(path)
end

-- Makes all files new -> true | nil, message, code
local function renew(list)
	for _, one in ipairs(list) do
		local fine, why, code = put(one.path, one.new)
		if not fine then return nil, ("output %s: %s"):format(one.path, why), code end
	end
	return true
end

-- A failure here is only told: the failure that led here is the one that counts.
local function put_back(list)
	for _, one in ipairs(list) do
		local fine, why = put(one.path, one.old)
		if not fine then
			log.warn(("output %s may not match the other output files, because rolling it back failed: %s")
				:format(one.path, why))
		end
	end
end

local function reload(list)
	for _, one in ipairs(list) do
		local argv = one.reload and table.move(one.reload, 1, #one.reload, 1, { timeout = RELOAD_PATIENCE })
		local result, why
		if argv then result, why = proc.run(argv) end
		if result and result.status ~= 0 then
			why = result.signal and "killed by signal " .. result.signal or "exit status " .. result.status
		end
		if why then
			log.warn(("output %s: the file was written, but its reload command `%s` failed: %s. Run that command manually "
				.. "to see its error"):format(
				one.path, argv[1], why))
		end
	end
end

-- The journal ------------------------------------------------------------------------------------

-- The same list with each text made by f, since JSON holds no bytes that are no text.
local function with_texts(list, f)
	local twin = {}
	for i, one in ipairs(list) do
		twin[i] = { path = one.path, reload = one.reload }
		for _, key in ipairs { "new", "old" } do
			local state = one[key]
			twin[i][key] = { text = state.text and f(state.text), mode = state.mode, owner = state.owner }
		end
	end
	return twin
end

-- Writes the journal where one is needed: a single file is replaced in one step, unless a reload follows.  Where it
-- cannot be written the outputs are written all the same, since etcd may wait for them.
local function note(journal, list)
	if not journal or not list[1] or not list[2] and not list[1].reload then return end
	local fine, why = state_file.write(journal, with_texts(list, crypto.base64), { inherit = false }) -- see `read`
	if not fine then
		log.warn(("cannot save a copy of the output files for rollback, so a crash now could leave only some "
			.. "files updated: %s"):format(why))
	end
end

local function is_replacement(one)
	if type(one) ~= "table" or type(one.path) ~= "string" then return false end
	for _, key in ipairs { "new", "old" } do
		if type(one[key]) ~= "table" then return false end
		local text = one[key].text
		if text ~= nil and not (type(text) == "string" and crypto.unbase64(text)) then return false end
	end
	return true
end

-- What another user has written there is not followed: it names files to write and programs to run.
local function read(journal, origin)
	local stat = fs.stat(journal)
	if not stat then return nil end
	if stat.uid ~= proc.uid() then
		log.warn(("cannot finish writing the output files of an interrupted run: %s belongs to uid %d; run "
			.. "etcd-bootstrap as that user"):format(journal, stat.uid))
		return nil
	end
	local list, why, problem = state_file.read(journal, origin)
	if problem == "unsupported" then log.warn(why) end
	if not list then return nil end
	for _, one in ipairs(list) do
		if not is_replacement(one) then
			log.warn(("ignoring the damaged file %s, left by an interrupted run; the output files will be "
				.. "generated again"):format(journal))
			return nil
		end
	end
	return with_texts(list, crypto.unbase64)
end

-- (waits) Replaces all files, calls `last`, and reloads.  Where any of this but a reload fails, each file is as before.
---@param list Replacement[]
---@param journal string?  the path of the journal; nil: there is no place for one
---@param last fun(): true|nil, string?, Code?
---@return true|nil, string?, Code?
function files.replace(list, journal, last)
	for _, one in ipairs(list) do
		local why, code
		one.old, why, code = state_of(one.path)
		if not one.old then return nil, why, code end
	end
	if journal and not state_file.replaceable(journal) then journal = nil end -- leave a newer journal untouched
	note(journal, list)
	local fine, why, code = renew(list)
	if fine then fine, why, code = last() end
	if fine then reload(list) else put_back(list) end
	if journal and list[1] then fs.remove(journal) end
	return fine, why, code
end

-- (waits) Finishes what a run that was killed has begun, or undoes it where it is out of date by now.
---@param journal string
---@param outdated (fun(): boolean)?
---@return Replacement[]?  left to the caller, because another user could have put that journal in its place
function files.resume(journal, outdated)
	local origin = {}
	local list = read(journal, origin)
	if not list then return end
	if origin.author then return fs.remove(journal) and list end
	local fine, why = false, "they were written for existing data, but the data directory is now empty"
	if not (outdated and outdated()) then fine, why = renew(list) end
	if fine then
		log.info(("finished writing the output files of an interrupted run (%d in total)"):format(#list))
		reload(list)
	else
		log.warn(("rolling back the output files of an interrupted run: %s"):format(why))
		put_back(list)
	end
	fs.remove(journal)
end

return files
