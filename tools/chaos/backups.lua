-- backups.lua - whether the backups that were taken while faults went on are whole, and one of them gives back all that
-- had been acknowledged before it.
-- SPDX-License-Identifier: MIT

local crypto = require "core.crypto"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local cluster = require "spec.integration.cluster"
local faults = require "tools.chaos.faults"
local world = require "spec.integration.world"

local TRAILER <const> = 32 -- bytes: etcd ends a snapshot with the SHA-256 of the rest

-- Why a backup is not whole, or nil.
local function flaw(path, said)
	local text = world.read(path .. ".db")
	if not text then
		return "there is no database"
	elseif #text ~= said.size or crypto.hex(crypto.sha256(text)) ~= said.sha256 then
		return "it is not what its description says"
	elseif crypto.sha256(text:sub(1, -TRAILER - 1)) ~= text:sub(-TRAILER) then
		return "its own checksum does not fit"
	end
end

-- An etcd of its own with the data of a backup -> its client URL
local function restored(f, path)
	local m = f.world:machine("restored", { address = f.net.range .. ".250" })
	local peer, client = "http://127.0.0.1:2390", "http://127.0.0.1:2389"
	world.succeed("etcdutl", "snapshot", "restore", path .. ".db", "--data-dir", m.data, "--name", "restored",
		"--initial-cluster", "restored=" .. peer, "--initial-advertise-peer-urls", peer)
	f.world:process("restored", { f.etcd, "--logger=zap", "--name", "restored", "--data-dir", m.data,
		"--listen-peer-urls", peer, "--listen-client-urls", client, "--advertise-client-urls", client })
	world.wait(function()
		-- An alarm that was active at the time is in the backup.
		faults.disarm { world = f.world, clients = function() return { client } end }
		return cluster.healthy(client)
	end, 30, "the restored etcd is healthy")
	return client
end

--- What is wrong with the backups of a fleet, or nil, and how many there are; w: the writer.
return function(f, w)
	local all = {}
	for _, file in ipairs(fs.list(f.backups) or {}) do
		local name = file:match "^(.+)%.json$"
		if name then
			local path = f.backups .. "/" .. name
			local said = json.decode(world.read(path .. ".json"))
			local why = flaw(path, said)
			if why then
				return ("the backup %s cannot be restored: %s"):format(name, why), #all
			end
			table.insert(all, { name = name, path = path, revision = said.revision })
		end
	end
	if not all[1] or not proc.run { "etcdutl", "version", timeout = 20 } then
		return nil, #all
	end
	table.sort(all, function(a, b)
		return a.revision < b.revision
	end)
	local one = all[(#all + 1) // 2]
	local lost, why = w:missing(restored(f, one.path), one.revision)
	if not lost or lost[1] then
		return ("the backup %s lacks %s"):format(one.name, lost and #lost .. " writes, the first " .. lost[1] or why), #all
	end
	return nil, #all
end
