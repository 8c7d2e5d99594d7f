-- Asks through the backup store which clusters are alive, for a node that may be cut off from them.
--
-- The node writes NONCE.query. The coordinator of each cluster with quorum polls the store, and writes
-- NONCE-CLUSTER-MEMBER.answer. No clocks are compared, and nothing is written while nobody asks.
-- SPDX-License-Identifier: MIT
local archive = require "history.points.archive"
local backups = require "history.backups"
local cleanup = require "util.cleanup"
local crypto = require "core.crypto"
local etcd = require "core.etcd"
local guard = require "standing.guard"
local log = require "core.log"
local metadata = require "history.metadata"
local task = require "util.task"

---@class StoreAnswer
---@field cluster_id string  hexadecimal
---@field member string?  nil if a new backup or archive file shows that the cluster is alive
---@field file string

---@class QueryOptions
---@field question string?  is logged if `await` has to wait: "whether the old cluster is still running"
---@field files boolean?  a new backup or archive file of the cluster counts like a coordinator's answer
---@field accept (fun(answer: StoreAnswer): boolean?, string?)?  selects answers; returns a message if it cannot tell

---@alias QueryResult "alive"|"silent"|"unknown"

---@class StoreQuery
---@field private answers StoreAnswer[]
---@field private complete boolean?  the time for answers has passed; a later poll may still find one
---@field private error string?  why the last poll failed
---@field private store BackupStore
---@field private nonce string
---@field private before table<string, true>?  the files that are no sign of life
---@field private first number?  when the store was first listed
---@field private since number?  on the monotonic clock
---@field private written boolean?
---@field private timed_out boolean?  the last listing did
---@field private abandoned boolean?  `await` has ended with such a timeout
local store_query = {}
store_query.__index = store_query

store_query.TIMEOUT = 20 -- seconds for an answer
store_query.POLL_INTERVAL = 5 -- seconds between a coordinator's listings

local REQUEST_TIMEOUT = 10 -- seconds
local LAST_UPLOAD = 5 -- seconds in which a cluster that has just stopped may still finish a file
local KEPT = 3600 -- seconds until a query that its node left behind is removed
local QUERY, ANSWER = "^([0-9a-f]+)%.query$", "^([0-9a-f]+)%-([0-9a-f]+)%-([0-9a-f]+)%.answer$"

local function put(store, name, document)
	local ok, message, code = task.within(REQUEST_TIMEOUT, metadata.put, store, name, document)
	return ok or code == "conflict", message, code
end

---@param store BackupStore
---@return StoreQuery
function store_query.new(store)
	local nonce = crypto.hex(crypto.random(16))
	return setmetatable({ store = guard.bypass(store), nonce = nonce, answers = {} }, store_query)
end

-- Earlier releases, and nodes without a supervisor, do not answer. Their new files speak for them.
---@private
function store_query:answer_in(name)
	local nonce, cluster_id, member = name:match(ANSWER)
	if nonce then return nonce == self.nonce and { cluster_id = cluster_id, member = member, file = name } or nil end
	if self.before[name] then return nil end
	local backup, kind = backups.parse(name)
	local file = kind == "json" and backup or archive.parse(name)
	return file and { cluster_id = file.cluster_id, file = name }
end

---(waits) Writes the query unless the store has it, and collects the answers.
function store_query:poll()
	local began = task.now()
	local names, message, list_code = task.within(REQUEST_TIMEOUT, self.store.list)
	self.timed_out = list_code == "timeout"
	self.error = not names and ("the backup store %s cannot be listed: %s"):format(self.store.what, message) or nil
	if not names then return end
	local listed = {}
	for _, name in ipairs(names) do listed[name] = true end
	self.first = self.first or began
	self.before, self.answers = began < self.first + LAST_UPLOAD and listed or self.before, {}
	for _, name in ipairs(names) do self.answers[#self.answers + 1] = self:answer_in(name) end
	if not listed[self.nonce .. ".query"] then
		local ok, failure, code = put(self.store, self.nonce .. ".query", { asks = "which clusters have quorum" })
		self.error = not ok and ("the backup store %s refused a query: %s"):format(self.store.what, failure) or nil
		if ok or self.written or code == "timeout" or not self.since then self.since = task.now() end
		self.written = ok
	end
	self.complete = began >= (self.since or math.huge) + store_query.TIMEOUT
end

---Returns what the polls so far show of a cluster:
---- "alive", and how it has shown that;
---- "silent", if it has had the whole time to answer;
---- "unknown" while that time lasts or the store fails. A failure adds its message, and the code "denied" if the store
---  has refused the query for the whole time.
---@param cluster_id string?  hexadecimal; if nil, all answers are ignored, so the result is "silent" or "unknown"
---@param options QueryOptions?
---@return QueryResult, string? message, Code?
function store_query:result(cluster_id, options)
	options = options or {}
	local failure = self.error
	for _, answer in ipairs(self.answers) do
		local counts, message = answer.cluster_id == cluster_id and (answer.member or options.files), nil
		if counts and options.accept then counts, message = options.accept(answer) end
		if counts then
			return "alive", answer.member and "answered through the backup store" or "keeps writing to the backup store"
		end
		failure = failure or message
	end
	if self.complete and not failure then return "silent" end
	return "unknown", failure, self.complete and not self.written and "denied" or nil
end

---(waits) Polls until the cluster is alive or silent, or the store fails, and returns that result. A store that has
---timed out in an earlier call is not asked again.
---@param cluster_id string?
---@param options QueryOptions?
---@return QueryResult, string? message
function store_query:await(cluster_id, options)
	if options and options.question and not self.complete and not self.error then
		log.info(("asking through the backup store %s (at most %d s)"):format(options.question, store_query.TIMEOUT))
	end
	while true do
		if not self.abandoned then self:poll() end
		local result, message = self:result(cluster_id, options)
		self.abandoned = result ~= "alive" and self.timed_out
		if result == "alive" or self.error or self.complete then return result, message end
		task.sleep(math.max(0, math.min(1, self.since + store_query.TIMEOUT - task.now())))
	end
end

---(waits) Returns the peer URL of the node that gave an answer.
---@param answer StoreAnswer
---@return string?, string?
function store_query:peer_url(answer)
	local document, message = task.within(REQUEST_TIMEOUT, metadata.fetch, self.store, answer.file)
	if type(document) == "table" and type(document.peer_url) == "string" then return document.peer_url end
	return nil, ("an answer in the backup store %s cannot be read: %s"):format(self.store.what, message or "it is damaged")
end

---(waits) Removes the query and its answers. What stays is removed by a coordinator.
function store_query:withdraw()
	task.within(REQUEST_TIMEOUT, function()
		if self.written then self.store.remove(self.nonce .. ".query") end
		for _, answer in ipairs(self.answers) do
			if answer.member then self.store.remove(answer.file) end
		end
	end)
end

function store_query:__close()
	cleanup.task(function() self:withdraw() end)
end

---(waits) Answers the open queries in a listing, and removes the files that nobody needs any more.
---@param store BackupStore
---@param names string[]
---@param f Facts  of a member
---@param memory table<string, number>  kept between calls: when each file is to be removed
---@param has_quorum fun(): boolean  called only if there is something to answer
---@return true?, string?
function store_query.answer(store, names, f, memory, has_quorum)
	local listed, running = {}, assert(f.me.running)
	for _, name in ipairs(names) do listed[name] = true end
	for name in pairs(memory) do memory[name] = listed[name] and memory[name] or nil end
	for _, name in ipairs(names) do
		local nonce = name:match(QUERY)
		local file = nonce and ("%s-%s-%s.answer"):format(nonce, etcd.hex(running.cluster_id), etcd.hex(running.member_id))
		if file and not listed[file] and has_quorum() then
			local ok, message = put(store, file, { peer_url = f.me.peer_urls[1] })
			if not ok then return nil, message end
		end
	end
	for _, name in ipairs(names) do
		local nonce = name:match(QUERY) or name:match(ANSWER)
		memory[name] = nonce and (memory[name] or task.now() + KEPT)
		if nonce and task.now() >= memory[name] then
			memory[name] = math.huge -- a store that denies it is asked only once
			task.within(REQUEST_TIMEOUT, store.remove, name)
		end
	end
	return true
end

return store_query
