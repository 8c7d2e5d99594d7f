-- state.lua - this machine's memory over runs, in state_dir:
--
--	lock          held while a run is at work
--	journal.json  since when machines are seen dead, removals asked for, data moved aside
--	memory.json   the last configuration, who I was, where the members were, the version of etcd
--	pause         a file that a person puts there: no change until it is gone
--
-- Memory is a help, never a proof: what is damaged is warned of and counts as forgotten.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local guarded = require "script.guarded"
local mounts = require "etcd.storage.mounts"
local ownership = require "etcd.storage.ownership"
local paths = require "util.paths"
local root_state = require "etcd.storage.root_state"
local shell = require "util.shell"
local state_file = require "util.state_file"

local state = {}

local AS_OWNER = "; run etcd-bootstrap as root or as etcd's user"

---@class State
---@field dir string
---@field readonly boolean?
---@field denied string?  why a read-only state could not be read
---@field unreadable string?  why the journal, which may record a cluster, could not be read
---@field waiting boolean?  the node has no member's data yet, so its volume may still be mounted
---@field package locked {path: string, identity: string}?  the directory
---@field package copies table?  root's, if another user can change the directory
---@field package author User?  who besides root may have written memory.json
---@field unusable string?  why it is read-only although the run would have locked it
local State = {}
State.__index = State

-- The keys of which root keeps a copy; see root_state.lua. Root's copy of a fallback replaces the shared value. The
-- other keys describe the latest start, whoever made it, so their copies only show whether that was root.
local COPIED = { exec = "fallback", last_good = "fallback", fallback = "fallback", outputs = "fallback",
	config = "latest", launch = "latest", me = "latest", tentative = "latest" }

-- Checks for the entries of the journal, and the tables that each remembered value must contain.
local function is_id(value)
	return type(value) == "string" and #value <= 20 and value:find "^%d+$" ~= nil
end

local function is_removal(value)
	return type(value) == "table" and is_id(value.cluster_id) and is_id(value.member_id)
end

local function is_number(value) return type(value) == "number" end
local function is_true(value) return value == true end
local function is_table(value) return type(value) == "table" end
local function is_death(value) return is_table(value) and is_number(value.at) end
local function is_trial(value) return is_table(value) and is_id(value.member_id) and type(value.name) == "string" end

local LISTS = { asked_remove = is_removal, clusters = is_id, asides = is_table }
local MAPS = { dead_since = is_death, pending_since = is_number } -- by member id
local REMEMBERED = {
	me = { "peer_urls", "client_urls" }, members = { "addresses" }, etcd = {}, exec = {}, outputs = {}, upgrade = {},
	config = { "pairs", "env", "initial_cluster", "endpoints" }, tentative = { "peer_urls", "client_urls" },
}

-- t where it is a table of valid entries, an empty table for nil, else nil.
local function entries(t, fits, key_fits)
	if t == nil then return {} end
	if type(t) ~= "table" then return nil end
	for key, value in pairs(t) do
		if not fits(value) or not key_fits(key) then return nil end
	end
	return t
end

-- The journal from the decoded file; nil where the file holds none.
local function journal_of(t)
	local journal = { seen = is_id(t.seen) and t.seen or nil, member = is_id(t.member) and t.member or nil }
	journal.trial = is_trial(t.trial) and t.trial or nil
	journal.clock_offset = is_number(t.clock_offset) and t.clock_offset or nil
	journal.revived = t.revived and entries(t.revived, is_true, is_id) or nil
	for key, fits in pairs(LISTS) do
		journal[key] = entries(t[key], fits, is_number)
		if not journal[key] then return nil end
		json.list(journal[key])
	end
	for key, fits in pairs(MAPS) do
		journal[key] = entries(t[key], fits, is_id)
		if not journal[key] then return nil end
	end
	return journal
end

-- The memory from the decoded file; nil where the file holds none.
local function memory_of(t)
	for key, inner in pairs(REMEMBERED) do
		local value = t[key]
		if value ~= nil and type(value) ~= "table" then return nil end
		for _, name in ipairs(value and inner or {}) do
			if type(value[name]) ~= "table" then return nil end
		end
	end
	for _, one in ipairs(t.members and t.members.addresses or {}) do
		if not is_table(one) or type(one.peer_url) ~= "string" then return nil end
	end
	return t
end

local function set_aside(path)
	local to = ("%s.damaged-%d"):format(path, os.time())
	local fine, why = fs.rename(path, to)
	if not fine then
		log.warn(("ignoring a damaged state file (etcd's data is not affected): %s"):format(why))
	else
		log.warn(("the state file %s was damaged and has been renamed to %s; etcd-bootstrap continues without its "
			.. "contents, and etcd's data is not affected"):format(path, to))
	end
end

-- Returns what `shape` makes of a file, or of an empty table if the file is missing or unusable.
local function load(self, name, shape, origin)
	local path = self.dir .. "/" .. name
	local document, message, problem = state_file.read(path, origin)
	local value = document and shape(document)
	if value or problem == "missing" then return value or shape {} end
	if problem == "unsupported" then
		self.unsupported = message
	elseif problem == "denied" and self.readonly then
		self.denied = self.denied or message
	elseif problem and problem ~= "damaged" then
		log.warn("continuing without an unreadable state file: " .. message)
		if name == "journal.json" then self.unreadable = message end
	elseif self.readonly then
		log.warn(("the state file %s is damaged; etcd-bootstrap continues without its contents, and etcd's data is not "
			.. "affected"):format(path))
	else
		set_aside(path)
	end
	return shape {}
end

-- Writes a value where it differs from the file.  A state that is read only keeps it for this run.
local function store(self, name, value)
	if self.readonly then return true end
	local held, text = pcall(json.encode, value)
	if not held then
		return nil, ("internal error: State:save cannot encode %s/%s as JSON: %s")
			:format(self.dir, name, text), "io"
	end
	if self.texts[name] == text then return true end
	local fine, why, code = state_file.write(self.dir .. "/" .. name, value)
	if not fine then return nil, why, code end
	self.texts[name] = text
	return true
end

local function load_copies(self, author, shared_only)
	if not author and not root_state.needed(self.dir) then return end
	-- The author is saved too, or a user could have root save that user's values in a directory of root's.
	self.author = author or self.memory.author
	self.memory.author = self.author
	local document, _, misowned
	if not shared_only and next(self.memory) then document, _, misowned = root_state.read(self.dir) end
	self.copies = document and memory_of(document) or {}
	self.copies_text = document and (self.readonly or not misowned) and json.encode(self.copies)
	for key, own in pairs(self.copies) do -- `recall` recognises root's own value by its identity
		local shared = COPIED[key] == "latest" and self.memory[key]
		if shared and json.encode(shared) == json.encode(own) then self.copies[key] = shared end
	end
end

-- A failure costs only root's rights in a fallback.
local function store_copies(self)
	local text = self.copies and not self.readonly and json.encode(self.copies)
	if not text or text == self.copies_text or not self.copies_text and not next(self.copies) then return end
	if not root_state.needed(self.dir) then return end
	local _, message = root_state.write(self.dir, self.copies)
	if message and not self.warned then
		log.warn("cannot save root's own record of this start, so a fallback may not run as root: " .. message)
	end
	self.copies_text, self.warned = not message and text or self.copies_text, message
end

-- What a run remembers; the same table each time, to be changed and then saved.
---@return Journal
function State:journal()
	return self.record
end

---Returns whether the locked directory is no longer at its path, as when a waiting node's volume has been mounted over
---it. The state must then be opened again. Once etcd may be running, it stays valid.
---@param self State
---@return boolean
function state.is_displaced(self)
	return self.waiting == true and self.locked ~= nil and paths.identity(self.locked.path) ~= self.locked.identity
end

-- An unreadable journal is replaced only by one that records a cluster too.
local function store_journal(self)
	if self.unreadable and not (self.record.seen or self.record.clusters[1]) then return true end
	return store(self, "journal.json", self.record)
end

-- Keep the journal and all that is to be remembered.
---@return true|nil, string?, Code?
function State:save()
	if state.is_displaced(self) then return nil, self.dir .. " was replaced after it had been locked", "io" end
	local fine, why, code = store_journal(self)
	if not fine then return nil, why, code end
	fine, why, code = store(self, "memory.json", self.memory)
	if not fine then return nil, why, code end
	store_copies(self)
	return true
end

-- Have a value that JSON can hold kept by the next save; nil forgets it.
---@param key string
function State:remember(key, value)
	if key == "config" and not state.is_displaced(self) then self.waiting = nil end
	self.memory[key] = guarded.copy(value)
	if self.copies and COPIED[key] then self.copies[key] = self.memory[key] end
end

---@param key string
---@return any value  nil when nothing is remembered
---@return User? author  of a command or an output that root must not trust
function State:recall(key)
	local value, kind = self.memory[key], self.author and COPIED[key]
	local own = kind and self.copies[key]
	if own and (kind == "fallback" or own == value) then return guarded.copy(own) end
	if value == json.null then return nil end
	if kind and value then return guarded.copy(value), self.author end
	return guarded.copy(value)
end

-- The configuration that an earlier run handed over.
---@return Config?, User? author
function State:last()
	return self:recall "config"
end

-- Whether a person has paused changes.  Where the file cannot be looked for, changes count as paused.
---@return boolean, string?  why it is not known
function State:paused()
	local there, why, code = fs.stat(self.dir .. "/pause")
	if there or code == "missing" then return there ~= nil end
	return true, ("cannot tell whether this node is paused: %s%s"):format(why, code == "denied" and AS_OWNER or "")
end

-- Saves, and releases the lock for the next run.  Closing twice does nothing.
function State:close()
	if not self.lock then return end
	local fine, why = self:save()
	if not fine and not state.is_displaced(self) then log.warn("cannot update the state directory: " .. why) end
	self.lock:close()
	self.lock = nil
end

State.__close = State.close

-- Makes the directory and takes the lock.
local function claim_dir(dir, policy)
	local fine, why, code = ownership.mkdir(dir, policy and policy.etcd.data_dir)
	if code == "denied" then
		why = ("%s; %s"):format(why,
			mounts.advise_first(dir, "create the state directory for this user, or set the policy key `state_dir`"))
	end
	if not fine then return nil, why, code == "conflict" and "io" or code end -- a conflict is the lock's
	local lock
	lock, why, code = fs.lock(dir .. "/lock")
	local stat = lock and fs.stat(dir, { follow = true })
	if stat and stat.mode & 63 ~= 0 then
		log.warn(("the state directory %s is accessible to other users; %s"):format(dir, ownership.shared(dir, policy)
			and "it has other uses too, so keep its mode, and prefer a dedicated `state_dir`"
			or "run chmod 700 " .. shell.path(dir)))
	end
	if lock then return lock end
	if code == "conflict" then
		why = ("another run is in progress on this node and holds %s/lock; wait for that run, or stop the "
			.. "etcd-bootstrap service (under `supervise`, this also stops etcd). If a pod of this name was deleted by force, "
			.. "wait until its container has ended"):format(dir)
	end
	return nil, why, code
end

---@param dir string
---@param o {readonly: boolean?, policy: Policy?, shared_only: boolean?}?  readonly: no lock, no write, a missing
---directory is an empty memory. policy: a new directory is for the owner of its data directory. shared_only: root
---ignores its own copies
---@return State|nil, string?, Code?
function state.open(dir, o)
	o = o or {}
	local self = setmetatable({ dir = dir, readonly = o.readonly }, State)
	if not o.readonly then
		local why, code
		self.lock, why, code = claim_dir(dir, o.policy)
		if not self.lock then return nil, why, code end
	end
	local origin = {}
	self.record, self.memory = load(self, "journal.json", journal_of), load(self, "memory.json", memory_of, origin)
	self.locked, self.waiting = self.lock and { path = dir, identity = paths.identity(dir) }, not self.memory.config
	load_copies(self, origin.author, o.shared_only)
	self.texts = { ["journal.json"] = json.encode(self.record), ["memory.json"] = json.encode(self.memory) }
	if self.unsupported and self.lock then -- saving would overwrite the newer file
		self.lock:close()
		return nil, self.unsupported, "parse"
	end
	if self.unsupported then log.warn(self.unsupported) end
	if self.denied then log.warn("this node's state is unknown: " .. self.denied .. AS_OWNER) end
	return self
end

---Changes the stored journal for a command that holds no lock. It locks the directory only if there is something to
---write, since `run` cannot start meanwhile.
---@param dir string
---@param change fun(journal: Journal)  may be called twice
---@param policy Policy?  as for `open`
---@return true|nil, string?, Code?  "conflict" if another process holds the lock
function state.amend(dir, change, policy)
	local preview = journal_of(state_file.read(dir .. "/journal.json") or {}) or assert(journal_of {})
	local before = json.encode(preview)
	change(preview)
	if json.encode(preview) == before then return true end
	local locked <close>, message, code = state.open(dir, { policy = policy })
	if not locked then return nil, message, code end
	change(locked:journal())
	return locked:save()
end

return state
