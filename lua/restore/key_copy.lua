-- Creates keys in a running cluster.
--
-- Invariant: every write is a transaction with one put, which etcd applies only if the key does not exist. So no key is
-- ever changed or deleted, any request can be repeated, and each key has its own revision. Kubernetes needs that,
-- because its watches resume after the revision of the last object seen. No key below keep.prefix is written.
-- SPDX-License-Identifier: MIT
local backend = require "etcd.backend"
local backoff = require "util.backoff"
local crypto = require "core.crypto"
local format_size = require "report.members".size
local gateway = require "etcd.gateway"
local json = require "core.json"
local kubernetes_objects = require "etcd.kubernetes_objects"
local tables = require "util.tables"
local task = require "core.task"
local tasks = require "util.task"

local key_copy = {}

local base64 = crypto.base64

local BATCH_KEYS, BATCH_BYTES = 128, 512 << 10 -- held in memory at a time
local IN_FLIGHT = 16 -- requests; the HTTP client keeps this many connections
local CACHED_LEASES = 4096
local RETRY = { base = 0.2, cap = 2 }
local USABLE_QUOTA = 0.95 -- the rest is left to the clients
local GROWTH, ROW_OVERHEAD = 3, 128 -- a write may take this many times its size in the database, with these bytes added
local MAX_ALLOWANCE = 64 << 20 -- bytes to write before the database's size is read again
local COMMIT_INTERVAL = 0.2 -- seconds after which that size includes a write
local WRITERS = 8 -- that may share the free space between two readings, such as copies of other prefixes

-- The refusals that repeating a request would not change, by a part of etcd's message.
local REFUSALS = {
	["request is too large"] = "size", ["larger than max"] = "size",
	["lease not found"] = "lease", ["database space exceeded"] = "nospace", ["corrupt cluster"] = "corrupt",
	["permission denied"] = "auth",
}

---@class KeyCounts
---@field created integer  in a dry run, those that would be
---@field existing integer
---@field expired integer  their lease has ended
---@field too_large integer

---@class KeyCopyOptions
---@field own_prefix string  keep.prefix
---@field timeout number  seconds for which a failing request is repeated
---@field dry_run boolean?
---@field missing fun(keys: LiveKey[])?  is called before these keys are created, also in a dry run
---@field existing_object fun(saved: LiveKey, current: string)?  gets the value of each Kubernetes key that exists
---@field too_large fun(key: string)?

---@alias KeyCopyFailure "timeout"|"quota"|"nospace"|"corrupt"|"auth"|"io"

---(waits) Sends a request once. If it fails without a refusal, the code is "timeout", and another member is next.
---@return table?, string?, string?
local function attempt(self, path, body)
	local endpoints = self.via.endpoints
	local response, message, code = gateway.call(self.via, path, body, { repeatable = true })
	if response or code == "auth" then return response, message, code end
	for text, refusal in pairs(REFUSALS) do
		if tostring(message):find(text, 1, true) then return nil, message, refusal end -- external text: etcd
	end
	if self.via.endpoints == endpoints then -- requests that fail together skip only one member
		self.via.endpoints = table.move(endpoints, 2, #endpoints, 1, {})
		table.insert(self.via.endpoints, endpoints[1])
	end
	return nil, message, "timeout"
end

---(waits) Repeats a request on one member after another, until it succeeds or is refused.
---@return table?, string?, string? refusal
local function call(self, path, body)
	return backoff.retry(task.now() + self.options.timeout, function(count)
		local response, message, code = attempt(self, path, body)
		return code == "timeout" and backoff.delay(count, RETRY) or nil, response, message, code
	end)
end

local function count(self, outcome, number)
	self.counts[outcome] = self.counts[outcome] + number
end

local function size_of(entry)
	return 2 * #entry.key + #entry.value
end

---@return boolean?, string?, string?
local function is_alive(self, lease)
	if self.leases[lease] ~= nil then return self.leases[lease] end
	local response, message, code = call(self, "/lease/timetolive", { ID = tostring(lease) })
	if not response and code ~= "lease" then return nil, message, code end
	if self.cached >= CACHED_LEASES then self.leases, self.cached = {}, 0 end
	self.leases[lease], self.cached = response ~= nil and tonumber(response.TTL or 0) >= 0, self.cached + 1
	return self.leases[lease]
end

-- Returns etcd's RangeResponse. If the key is too large to look up, `create` reports it.
---@return table?, string?, string?
local function look_up(self, entry)
	local range = { key = base64(entry.key), count_only = not kubernetes_objects.is_key(entry.key) }
	local response, message, code = call(self, "/kv/range", range)
	return response or code == "size" and {} or nil, message, code
end

-- Returns true if etcd confirms that it has no key from the batch's lowest to its highest. After any failure, such as a
-- user's lack of permission for the range, the single lookups decide.
---@param batch LiveKey[]
---@return boolean
local function is_range_empty(self, batch)
	local low, high = batch[1].key, batch[1].key
	for _, entry in ipairs(batch) do
		if entry.key < low then low = entry.key elseif entry.key > high then high = entry.key end
	end
	local range = { key = base64(low), range_end = base64(high .. "\0"), count_only = true }
	local response = attempt(self, "/kv/range", range)
	return response ~= nil and tonumber(response.count or 0) == 0
end

-- Returns the RangeResponses by position in the batch, or an empty list if one count shows that no key exists.
-- To count, etcd visits every key in the range, whatever the limit. So a count is sent only after a streak of batches
-- in which no key existed, and each one that does not help doubles the required streak.
---@param batch LiveKey[]
---@return table[]?, string?, string?
local function look_up_all(self, batch)
	if self.streak >= self.required_streak then
		local empty = is_range_empty(self, batch)
		self.required_streak = empty and 1 or 2 * self.required_streak
		if empty then return {} end
		self.streak = 0
	end
	self.streak = self.streak + 1
	return tasks.map(batch, function(entry) return look_up(self, entry) end, IN_FLIGHT)
end

-- Returns the keys that can be created, and counts the others.
---@return LiveKey[]?, string?, string?
local function find_missing(self, batch)
	local missing = {}
	local responses, message, code = look_up_all(self, batch)
	if not responses then return nil, message, code end
	for i, entry in ipairs(batch) do
		local exists = responses[i] and tonumber(responses[i].count or 0) > 0
		if exists then self.streak = 0 end
		if exists and responses[i].kvs and self.options.existing_object then
			self.options.existing_object(entry, crypto.unbase64(responses[i].kvs[1].value or "") or "")
		end
		local alive = true ---@type boolean?
		if entry.lease and not exists then alive, message, code = is_alive(self, entry.lease) end
		if alive == nil then return nil, message, code end
		if alive and not exists then table.insert(missing, entry) else count(self, exists and "existing" or "expired", 1) end
	end
	return missing
end

-- Deleted keys take space until they are compacted, so copying them back could raise NOSPACE, which stops all writes.
---@return true?, string?, string?
local function reserve(self, batch)
	local bytes = 0
	for _, entry in ipairs(batch) do bytes = bytes + size_of(entry) + ROW_OVERHEAD end
	if bytes > self.allowance then
		if self.counts.created > 0 then task.sleep(COMMIT_INTERVAL) end
		self.allowance = MAX_ALLOWANCE
		for endpoint, member in pairs(backend.metrics(self.via)) do
			local free = member.size and (member.quota or 0) > 0 and USABLE_QUOTA * member.quota - member.size
			if free and free < GROWTH * bytes then
				return nil, ("the database of %s uses %s of its quota of %s, and more keys could raise NOSPACE")
					:format(endpoint, format_size(member.size), format_size(member.quota)), "quota"
			end
			self.allowance = math.min(self.allowance, free and free // (GROWTH * WRITERS) or MAX_ALLOWANCE)
		end
	end
	self.allowance = self.allowance - bytes
	return true
end

-- Returns the field of KeyCounts that the key belongs to.
---@return string?, string?, string?
local function create(self, entry)
	local key, lease = base64(entry.key), entry.lease and tostring(entry.lease)
	local response, message, code = call(self, "/kv/txn", {
		compare = json.list { { key = key, target = "CREATE", result = "EQUAL", create_revision = 0 } },
		success = json.list { { request_put = { key = key, value = base64(entry.value), lease = lease } } },
	})
	if response then return response.succeeded and "created" or "existing" end
	if code == "lease" then
		self.leases[entry.lease] = false
		return "expired"
	elseif code == "size" then
		if self.options.too_large then self.options.too_large(entry.key) end
		return "too_large"
	end
	return nil, message, code
end

-- After a failure, the requests in flight still finish, so that their keys are counted.
---@return true?, string?, string?
local function create_all(self, batch)
	local ok, failure, cause = reserve(self, batch)
	assert(tasks.map(batch, function(entry)
		if not ok then return false end
		local outcome, message, code = create(self, entry)
		if outcome then count(self, outcome, 1) else ok, failure, cause = nil, message, code end
		return true
	end, IN_FLIGHT))
	return ok, failure, cause
end

---@return true?, string?, string?
local function copy(self, batch)
	local missing, message, code = find_missing(self, batch)
	if not missing then return nil, message, code end
	if not missing[1] then return true end
	if self.options.missing then self.options.missing(missing) end
	if not self.options.dry_run then return create_all(self, missing) end
	count(self, "created", #missing)
	return true
end

---@return true?, string?, string?
local function copy_all(self, next_key)
	local batch, bytes, own_prefix = {}, 0, self.options.own_prefix
	repeat
		local entry, message = next_key()
		if entry == nil then return nil, message, "io" end
		if batch[1] and (not entry or #batch >= BATCH_KEYS or bytes + size_of(entry) > BATCH_BYTES) then
			local ok, failure, code = copy(self, batch)
			if not ok then return nil, failure, code end
			batch, bytes = {}, 0
		end
		if entry and entry.key:sub(1, #own_prefix) ~= own_prefix then
			batch[#batch + 1], bytes = entry, bytes + size_of(entry)
		end
	until not entry
	return true
end

---(waits) Creates those of the keys that do not exist, and whose lease still does. A key that is created by a request
---whose response is lost counts as existing.
---@param via Via
---@param next_key fun(): LiveKey|false|nil, string?  returns each key once; key order is the fastest
---@param options KeyCopyOptions
---@return KeyCounts?, string?, KeyCopyFailure?, KeyCounts? before_failure
function key_copy.run(via, next_key, options)
	local self = {
		via = tables.copy(via), options = options, counts = { created = 0, existing = 0, expired = 0, too_large = 0 },
		leases = {}, cached = 0, allowance = 0, streak = 0, required_streak = 1,
	}
	local ok, message, code = copy_all(self, next_key)
	if ok then return self.counts end
	return nil, message, code --[[@as KeyCopyFailure]], self.counts
end

return key_copy
