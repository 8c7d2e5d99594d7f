-- writer.lua - puts numbered keys through any client port, keeps what was acknowledged, and asks for
-- all of it in the end.
-- SPDX-License-Identifier: MIT

local task = require "core.task"
local http = require "core.http"
local json = require "core.json"
local crypto = require "core.crypto"
local cluster = require "spec.integration.cluster"

local writer = {}
local Writer = {}
Writer.__index = Writer

local HANDS <const> = 3
local PAUSE <const> = 0.05

local function put(base, key, tls)
	local response = http.request { url = base .. "/v3/kv/put", method = "POST", timeout = 1, proxy = false,
		headers = { ["Content-Type"] = "application/json" }, tls = tls,
		body = json.encode { key = crypto.base64(key), value = crypto.base64(key) } }
	local value = response and response.status == 200 and json.decode(response.body)
	local header = value and value.header
	return header and header.cluster_id, header and tonumber(header.revision)
end

local function write(w, hand, clients)
	local n = hand
	while not w.stopped do
		local list = clients()
		local base = list[n % math.max(#list, 1) + 1]
		local key = ("k%06d"):format(w.next)
		w.next = w.next + 1
		local begun = task.now()
		local id, revision
		if base then
			id, revision = put(base, key, w.tls)
		end
		if id then
			w.count = w.count + 1
			w.acked[key] = { via = base, begun = begun, at = task.now(), cluster = id, revision = revision }
			w.clusters[id] = w.clusters[id] or key .. " through " .. base
		end
		n = n + 1
		task.sleep(w.pause)
	end
end

--- Starts to write; `clients` gives the client URLs of the machines that there are.
function writer.start(clients, tls, pause)
	local w = setmetatable({ acked = {}, clusters = {}, count = 0, next = 1, hands = {}, tls = tls,
		pause = pause or PAUSE }, Writer)
	for hand = 1, HANDS do
		w.hands[hand] = task.spawn(write, w, hand, clients)
	end
	return w
end

function Writer:stop()
	self.stopped = true
	for _, hand in ipairs(self.hands) do
		hand:join()
	end
end

--- Returns the longest time between two acknowledged writes, in seconds.
function Writer:longest_pause()
	local times, longest = {}, 0
	for _, ack in pairs(self.acked) do
		table.insert(times, ack.at)
	end
	table.sort(times)
	for i = 2, #times do
		longest = math.max(longest, times[i] - times[i - 1])
	end
	return longest
end

--- Two clusters that both took writes, as a text.
function Writer:rivals()
	local ids = {}
	for id, how in pairs(self.clusters) do
		table.insert(ids, id .. " took " .. how)
	end
	table.sort(ids)
	return ids[2] and "two clusters took writes: " .. table.concat(ids, ", ")
end

-- Returns how far the stored revisions are ahead of each member's, by the newest stored write that it acknowledged.
-- That is 0 unless the members have diverged, as etcd 3.4 can by itself.
local function revision_offsets(acked, stored)
	local offsets, newest = {}, {}
	for key, how in pairs(acked) do
		if stored[key] and stored[key] > (newest[how.via] or 0) then
			offsets[how.via], newest[how.via] = stored[key] - how.revision, stored[key]
		end
	end
	return offsets
end

--- What had been acknowledged, by that revision if one is given, and cannot be read there (a linearizable read)
--- -> keys, sorted | nil, message
function Writer:missing(base, revision)
	local asked = task.now()
	local answer, why = cluster.call(base, "/v3/kv/range",
		{ key = crypto.base64 "k", range_end = crypto.base64 "l", keys_only = true }, self.tls)
	if not answer then
		return nil, why
	end
	local there, lost = {}, {}
	for _, pair in ipairs(answer.kvs or {}) do
		there[crypto.unbase64(pair.key)] = tonumber(pair.mod_revision)
	end
	local offsets = revision_offsets(self.acked, there)
	for key, how in pairs(self.acked) do
		if how.at < asked and how.revision + (offsets[how.via] or 0) <= (revision or math.huge) and not there[key] then
			table.insert(lost, key)
		end
	end
	table.sort(lost)
	return lost
end

return writer
