-- Keeps the WAL archive small by joining chunks into packs.
--
-- Invariant: a chunk is deleted only if a pack that was read back holds its entries.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local clock = require "history.points.clock"
local log = require "core.log"
local reader = require "backup.archive.reader"

local upkeep = {}

upkeep.PACK = 60 -- chunks

---(waits) Deletes files, oldest first, so that a failure leaves no hole.
---@param store BackupStore
---@param files ArchiveFile[]
---@return true?, string?, Code?
function upkeep.delete(store, files)
	for _, file in ipairs(files) do
		local ok, message, code, full = backups.classify(store.remove(file.name))
		if code == "io" then code = full or code end
		if not ok then return nil, ("cannot delete %s from %s: %s"):format(file.name, store.what, message), code end
		log.debug("deleted archive file " .. file.name)
	end
	return true
end

---(waits) Deletes the chunks that a pack holds. That is left to a later round than the one that wrote the pack, since a
---listing of several pages could otherwise miss both.
---@param store BackupStore
---@param series Series
---@param verified table<string, true>?  packs that were read back, but whose chunks could not be deleted; updated
---@return true?, string?, Code?  "parse" if a pack is damaged
function upkeep.delete_packed(store, series, verified)
	verified = verified or {}
	for i, pack in ipairs(series.files) do
		local packed = {}
		for j = i + 1, pack.kind == "pack" and #series.files or 0 do
			local file = series.files[j]
			if file.first > pack.last then break end
			if file.kind == "wal" and file.last <= pack.last then table.insert(packed, file) end
		end
		local ok, message, code = true, nil, nil ---@type any, string?, Code?
		if packed[1] and not verified[pack.name] then ok, message, code = reader.verify(store, pack) end
		verified[pack.name] = ok and true or nil
		if ok then ok, message, code = upkeep.delete(store, packed) end
		if not ok then return nil, message, code end
		verified[pack.name] = nil
	end
	return true
end

-- Returns a reader of the verified bytes of several files.
local function joined(store, files, state)
	local position, chunks = 1, reader.chunks_of(store, files[1])
	return function(least)
		local parts, size = {}, 0
		while chunks and size < (least or 1) do
			local found, message, code = chunks()
			state.message, state.code = message, code
			if message then return nil, message, code end
			for _, part in ipairs(found and found.parts or {}) do parts[#parts + 1], size = part, size + #part end
			if not found then
				position = position + 1
				chunks = files[position] and reader.chunks_of(store, files[position])
			end
		end
		return size > 0 and table.concat(parts) or nil
	end
end

local function write_pack(store, files)
	local last, state = files[#files], {}
	local name = archive.name { cluster_id = last.cluster_id, series = last.series, first = files[1].first,
		last = last.last, revision = last.revision, at = last.at, kind = "pack" }
	local ok, message, code, full = backups.classify(store.put(name, joined(store, files, state)))
	if state.message then return nil, state.message, state.code end
	if ok or code == "conflict" then return true end
	return nil, ("cannot write to %s: %s"):format(store.what, message), full or "io"
end

-- Returns the files at which the clock goes back, or its times begin or cease to fit. `--to-time` finds wrong clocks by
-- the names, and a pack's name has only its last date, so these stay as they are.
---@param chain ArchiveFile[]
---@return table<ArchiveFile, boolean>
local function clock_steps(chain)
	local times, steps = {}, {}
	for i, file in ipairs(chain) do times[i] = file.at end
	local fitted = clock.fit(times, 0, math.huge) -- this node's clock may be the wrong one
	for i = 2, #chain do
		steps[chain[i]] = times[i] < times[i - 1] - clock.TOLERANCE or (not fitted[i]) ~= (not fitted[i - 1])
	end
	return steps
end

---(waits) Joins runs of chunks into packs. The newest chunk stays, so that the end of the archive is always listed.
---@param store BackupStore
---@param series Series
---@return true?, string?, Code?  "parse" if a chunk is damaged
function upkeep.pack(store, series)
	local run = {}
	local chain, beyond = {}, series.files[1] ---@type ArchiveFile[], ArchiveFile?
	while beyond do chain, beyond = archive.chain(series.files, beyond.first - 1) end
	local steps = clock_steps(chain)
	for _, file in ipairs(chain) do
		local packable = file.kind == "wal" and file.last < series.tip.last and not steps[file]
		if packable then table.insert(run, file) else run = {} end
		if #run >= upkeep.PACK and not archive.repeats_date(file, run[#run - 1]) then
			local ok, message, code = write_pack(store, run)
			if not ok then return nil, message, code end
			run = {}
		end
	end
	return true
end

return upkeep
