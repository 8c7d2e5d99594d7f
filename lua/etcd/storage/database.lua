-- database.lua - etcd's database, read and never written or locked, also while etcd has it open: the
-- index of the last entry that was applied to it, and whether anything was ever put into it.
--
-- The file is bbolt's: two meta pages, of which the one of the later transaction counts, and trees of
-- branch and leaf pages; a bucket is a value that holds the page of its own tree, or the tree itself.
-- What a transaction can reach is not written over before it is replaced by the next but one.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local net = require "core.net"
local privilege = require "core.privilege"

local database = {}

local HEADER <const>, ELEMENT <const> = 16, 16
local MAGIC <const>, VERSION <const> = 0xed0cdaed, 2
local BRANCH <const>, LEAF <const> = 1, 2
local PAGES = { 4096, 1024, 2048, 8192, 16384, 32768, 65536 } -- sizes of a page: that of the machine that made it
local MOST <const> = 64 << 20 -- bytes of one page that runs on
local DEPTH <const>, TRIES <const> = 64, 5
local FIRST_REVISION <const> = string.pack(">i8", 1) -- of the users and roles, before there are any

local function fnv(text)
	local sum = 0xcbf29ce484222325
	for i = 1, #text do sum = (sum ~ text:byte(i)) * 0x100000001b3 end
	return sum
end

local function read_at(file, at, size)
	if at < 0 or size > MOST or not file:seek("set", at) then return nil end
	local text = file:read(size)
	return text and #text == size and text or nil
end

-- The meta page at this place of the file -> {size, root, pages, tx} | nil
local function meta_at(file, at)
	local text = read_at(file, at + HEADER, 64)
	if not text then return nil end
	local magic, version, size, _, root, _, _, pages, tx, sum = string.unpack("<I4I4I4I4i8i8i8i8i8i8", text)
	if magic ~= MAGIC or version ~= VERSION or sum ~= fnv(text:sub(1, 56)) then return nil end
	return { size = size, root = root, pages = pages, tx = tx }
end

local function meta(file)
	local newest = meta_at(file, 0)
	for _, size in ipairs(PAGES) do
		local second = meta_at(file, size)
		if second and second.size == size then
			return newest and newest.tx > second.tx and newest or second
		end
	end
	return newest
end

local function page(file, size, id)
	local head = read_at(file, id * size, HEADER)
	local overflow = head and string.unpack("<I4", head, 13)
	return head and read_at(file, id * size, size * (overflow + 1))
end

-- Key and what belongs to it of the i-th element of a page -> key, value, page below, offset of the value | nil
local function element(text, kind, i)
	local at = HEADER + (i - 1) * ELEMENT + 1
	if at + ELEMENT - 1 > #text then return nil end
	if kind == BRANCH then
		local pos, ksize, id = string.unpack("<I4I4i8", text, at)
		return text:sub(at + pos, at + pos + ksize - 1), nil, id
	end
	local _, pos, ksize, vsize = string.unpack("<I4I4I4I4", text, at)
	return text:sub(at + pos, at + pos + ksize - 1), text:sub(at + pos + ksize, at + pos + ksize + vsize - 1), nil,
		at + pos + ksize - 1
end

-- The value of a key in the tree that begins with this page -> string | false: there is none | nil: unreadable
-- Given the number of that page, it also returns the offset of the value in the file.
local function find(file, size, text, key, number)
	for _ = 1, DEPTH do
		if not text or #text < HEADER then return nil end
		local _, kind, count = string.unpack("<i8I2I2", text)
		if kind ~= BRANCH and kind ~= LEAF then return nil end
		local below
		for i = 1, count do
			local its, value, id, offset = element(text, kind, i)
			if not its then return nil end
			if kind == LEAF and its == key then return value, number and number * size + offset end
			if kind == BRANCH and (i == 1 or its <= key) then below = id end
		end
		if kind == LEAF then return false end
		text, number = below and page(file, size, below), below
	end
end

-- The tree of a bucket, from its value -> its first page
local function bucket(file, size, value)
	if not value or #value < 16 then return nil end
	local root = string.unpack("<i8", value)
	return root == 0 and value:sub(17) or page(file, size, root)
end

-- The value of a key in a bucket of this transaction -> string | false: there is none | nil: unreadable
local function in_bucket(file, from, name, key)
	local found = find(file, from.size, page(file, from.size, from.root), name)
	return found and find(file, from.size, bucket(file, from.size, found), key)
end

local function open(path)
	if not path then return nil, "the database is hidden by etcd.data_dir = false" end
	return privilege.open(path)
end

-- What `look` finds as of one transaction, while etcd may go on with the next ones -> its result | nil, message
local function at_one_time(path, look)
	local file <close>, why = open(path)
	if not file then return nil, why end
	file:setvbuf "no"
	for _ = 1, TRIES do
		local from = meta(file)
		local found = from and look(file, from)
		local now = meta(file)
		if found and now and now.tx - from.tx <= 1 then return found end
	end
	return nil, ("%s is not a readable etcd database: the file is damaged or has another format"):format(path)
end

local function meta_integer(path, key)
	return at_one_time(path, function(file, from)
		local value = in_bucket(file, from, "meta", key)
		if value == false then return 0 end
		return value and #value == 8 and string.unpack(">i8", value) or nil
	end)
end

-- The index of the last entry that was applied, 0 for none -> integer | nil, message
function database.applied(path)
	return meta_integer(path, "consistent_index")
end

---Returns the term of that entry, or 0 before etcd 3.5, which does not store it.
---@param path string
---@return integer?, string?
function database.applied_term(path)
	return meta_integer(path, "term")
end

---Returns whether the file is missing or empty, so that etcd would create a new database.
---@param path string
---@return boolean
function database.is_absent(path)
	local stat, _, code = fs.stat(path)
	return code == "missing" or stat ~= nil and stat.type == "file" and stat.size == 0
end

---Returns why the file cannot be opened or read, whatever it holds. A missing file has no such error.
---@param path string
---@return string?
function database.read_error(path)
	local file <close>, message, code = open(path)
	if not file then return path and code ~= "missing" and message or nil end
	message = select(2, file:read(HEADER))
	return message and ("%s: %s"):format(path, message)
end

---Returns whether the file can be read, and lacks the meta pages that bbolt needs to open it. An empty file is valid.
---@param path string
---@return boolean
function database.unopenable(path)
	local file <close> = open(path)
	if not file or not file:read(2 * math.max(table.unpack(PAGES))) then return false end
	local from = meta(file)
	return not from or file:seek "end" < 2 * from.size
end

---Returns the size in bytes that etcd compares with its quota. The file may be larger.
---@param path string
---@return integer?, string?
function database.size(path)
	return at_one_time(path, function(_, from) return from.pages * from.size end)
end

-- What a tree of one leaf page holds -> {key, value, bucket = whether it is one}[] | nil
local function leaf(text)
	if not text or #text < HEADER then return nil end
	local _, kind, count = string.unpack("<i8I2I2", text)
	if kind ~= LEAF or HEADER + count * ELEMENT > #text then return nil end
	local list = {}
	for i = 1, count do
		local key, value = element(text, kind, i)
		list[i] = { key = key, value = value, bucket = string.unpack("<I4", text, HEADER + (i - 1) * ELEMENT + 1) == 1 }
	end
	return list
end

-- Returns a bucket that fits in one leaf page, and the offset of that page in the file; nil for any other.
---@return string?, integer?
function database.leaf_page(path, name)
	local file <close> = open(path)
	local from = file and meta(file)
	if not from then return nil end
	local value, offset = find(file, from.size, page(file, from.size, from.root), name, from.root)
	local text = bucket(file, from.size, value)
	if not leaf(text) then return nil end
	local root = string.unpack("<i8", value)
	return text, root == 0 and offset + 16 or root * from.size
end

---Returns the keys of a bucket that fits in one leaf page.
---@param path string
---@param name string
---@return string[]
function database.keys(path, name)
	local keys = {}
	for i, entry in ipairs(leaf((database.leaf_page(path, name))) or {}) do keys[i] = entry.key end
	return keys
end

-- Visits the elements below a page, and returns whether they were all readable. No page belongs to a tree twice, so
-- `walk.budget`, which starts as the size of the file, ends a cycle.
local function visit_tree(walk, text, start, depth)
	if not text or #text < HEADER or depth > DEPTH then return false end
	walk.budget = walk.budget - #text
	local _, kind, count = string.unpack("<i8I2I2", text)
	if kind ~= BRANCH and kind ~= LEAF or walk.budget < 0 then return false end
	for i = 1, count do
		local key, value, below, offset = element(text, kind, i)
		if not key then return false end
		if kind == LEAF then
			if not walk.visit(key, value, start + offset) then return false end
		elseif not visit_tree(walk, page(walk.file, walk.size, below), below * walk.size, depth + 1) then
			return false
		end
	end
	return true
end

---Calls `visit` for every key of a bucket, in order, with one path of pages in memory. A missing bucket is empty.
---@param path string  of a database that no etcd is writing to
---@param name string
---@param visit fun(key: string, value: string, offset: integer): boolean  returns whether the element is valid; it may
---wait. `offset` is the value's position in the file.
---@return true?, string?, Code?
function database.each(path, name, visit)
	local file <close>, message = open(path)
	if not file then return nil, message, "io" end
	local from = meta(file)
	local value, offset
	if from then value, offset = find(file, from.size, page(file, from.size, from.root), name, from.root) end
	if value == false then return true end
	local text = from and bucket(file, from.size, value)
	if from and text then
		local walk = { file = file, size = from.size, budget = file:seek "end", visit = visit }
		local root = string.unpack("<i8", value)
		if visit_tree(walk, text, root == 0 and offset + 16 or root * from.size, 1) then return true end
	end
	return nil, ("%s is not a readable etcd database: its bucket %q is damaged, or the file has another format")
		:format(path, name), "parse"
end

-- Returns the last key of a tree, "" if it is empty, or nil if it is unreadable.
local function last_key(file, size, text)
	for _ = 1, DEPTH do
		if not text or #text < HEADER then return nil end
		local _, kind, count = string.unpack("<i8I2I2", text)
		if kind ~= BRANCH and kind ~= LEAF then return nil end
		if count == 0 then return "" end
		local key, _, below = element(text, kind, count)
		if kind == LEAF then return key end
		text = below and page(file, size, below)
	end
end

local function main_revision(key)
	return key and #key >= 8 and math.max(0, (string.unpack(">i8", key))) or 0
end

---Returns the revision, and that of the last stored key, which is lower if compaction removed the last deletions.
---@param path string
---@return integer?, integer?
function database.revision(path)
	local found = at_one_time(path, function(file, from)
		local keys = find(file, from.size, page(file, from.size, from.root), "key")
		local last = keys and last_key(file, from.size, bucket(file, from.size, keys))
		local compacted = main_revision(in_bucket(file, from, "meta", "scheduledCompactRev"))
		return last and { math.max(1, compacted, main_revision(last)), main_revision(last) }
	end)
	if not found then return nil end
	return found[1], found[2]
end

---Returns whether a compaction has begun and not finished. An unreadable database counts as compacting.
---@param path string
---@return boolean
function database.compacting(path)
	return not at_one_time(path, function(file, from)
		return main_revision(in_bucket(file, from, "meta", "finishedCompactRev"))
			>= main_revision(in_bucket(file, from, "meta", "scheduledCompactRev"))
	end)
end

---Returns whether authentication is enabled. An unreadable database gives true, the safe guess, and a message.
---@param path string
---@return boolean, string?
function database.auth_enabled(path)
	local flag, message = at_one_time(path, function(file, from)
		local value = in_bucket(file, from, "auth", "authEnabled")
		return value == false and "" or value
	end)
	return flag == nil or flag == "\1", message
end

---Returns a user's stored record, which has a hash of its password; false if there is none; nil if it is unreadable.
---@param path string
---@param name string
---@return string|false|nil
function database.user(path, name)
	local found = at_one_time(path, function(file, from)
		local value = in_bucket(file, from, "authUsers", name)
		return value ~= nil and { value } or nil
	end)
	return found and found[1]
end

local function valid_urls(list)
	local urls = {}
	for _, text in ipairs(type(list) == "table" and list or {}) do
		urls[#urls + 1] = (type(text) == "string" and net.url(text) or {}).url
	end
	return urls
end

---Returns the members that the database lists, as far as it is readable.
---@param path string
---@return {id: Id?, name: string, peer_urls: string[], client_urls: string[]}[]
function database.members(path)
	local members = {}
	database.each(path, "members", function(key, value)
		local member = json.decode(value)
		members[#members + 1] = type(member) == "table" and {
			id = etcd.decimal(key), name = type(member.name) == "string" and member.name or "",
			peer_urls = valid_urls(member.peerURLs), client_urls = valid_urls(member.clientURLs),
		} or nil
		return true
	end)
	return members
end

---Returns whether the database lists a member.
---@param path string
---@param id string  hexadecimal
---@return boolean
function database.has_member(path, id)
	return at_one_time(path, function(file, from) return in_bucket(file, from, "members", id) end) ~= nil
end

-- Returns the cluster version that the database records, such as "3.5.0".
---@return string?
function database.cluster_version(path)
	local version = at_one_time(path, function(file, from) return in_bucket(file, from, "cluster", "clusterVersion") end)
	return version and version:match "^%d+%.%d+%.%d+$"
end

-- Whether the database has no keys, only empty buckets at most: etcd creates such a database before it creates its
-- log.  With `begun` it may have the one key that etcd writes between its log and the log's first entry.
function database.blank(path, begun)
	local file <close> = open(path)
	if not file then return false end
	if file:seek "end" == 0 then return true end
	local from = meta(file)
	local buckets = from and leaf(page(file, from.size, from.root))
	for _, one in ipairs(buckets or {}) do
		local keys = one.bucket and leaf(bucket(file, from.size, one.value))
		if not keys then return false end
		for _, had in ipairs(keys) do
			if not begun or had.key ~= "authRevision" or had.value ~= FIRST_REVISION then return false end
		end
	end
	return buckets ~= nil
end

-- Whether it holds a key that some client has put.
function database.written(path)
	local file <close> = open(path)
	local from = file and meta(file)
	local first = from and bucket(file, from.size, (find(file, from.size, page(file, from.size, from.root), "key")))
	return first ~= nil and #first >= HEADER and string.unpack("<I2", first, 11) > 0
end

-- Returns whether the database records the removal of this member.
function database.removed(path, id)
	return at_one_time(path, function(file, from) return in_bucket(file, from, "members_removed", etcd.hex(id)) end) ~= nil
end

-- Why etcd 3.MINOR must not start on this database -> message | nil
-- After an upgrade from 3.4 etcd 3.5 may have noted living members as removed, which 3.6 believes.
---@param path string
---@param members Member[]
---@param minor integer
---@return string?
function database.disowns(path, members, minor)
	local noted = minor == 6 and at_one_time(path, function(file, from)
		local names = {}
		for _, member in ipairs(members) do
			if in_bucket(file, from, "members_removed", etcd.hex(member.id)) then table.insert(names, member.name) end
		end
		return names
	end)
	if not noted or not noted[1] then return nil end
	return ("the local database wrongly marks %s as removed, so etcd 3.6 would shut down each marked member "
		.. "permanently. Stay on etcd 3.5 and replace each one in turn"):format(table.concat(noted, ", "))
end

return database
