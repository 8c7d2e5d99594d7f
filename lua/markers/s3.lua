-- s3.lua - a marker that is an object in S3, or, with a prefix in the place of a key, backups that are objects there:
--
--	marker = s3 { bucket = "etcd-prod", key = "marker.json", region = "eu-west-1" }
--	backup = { to = s3 { bucket = "etcd-prod", prefix = "backups/" } }
--
-- S3 itself decides who wins: the first version is made only where there is none, and a later one only
-- in the place of the version that was read.  That there is none is believed of a bucket that is there
-- and says so of the key; whoever may not list the bucket is denied instead, and learns nothing.
--
-- Some stores that speak S3's language take no notice of these conditions, and would let two machines each reserve the
-- marker for a founding of its own.  So before every write the store has to refuse one whose condition does not hold.
-- That takes an object: a blank one is made first, which is no marker.
-- SPDX-License-Identifier: MIT
local arguments = require "sdk.aws.api.arguments"
local check = require "util.check"
local marker = require "cluster.marker"
local s3 = require "sdk.aws.s3"

local NOBODYS <const> = { if_match = '"00000000000000000000000000000000"' } -- a condition that no object meets

local function named(o)
	return ("the marker s3://%s/%s"):format(o.bucket, o.key)
end

local function is_blank(text)
	return not text:find "%S"
end

local function read(o, deadline)
	local text, tag, code = s3.get { bucket = o.bucket, key = o.key, region = o.region, deadline = deadline }
	if text and is_blank(text) or not text and code == "missing" then return false end
	if not text then return nil, ("cannot read %s: %s"):format(named(o), tag), code end
	local m, why
	m, why, code = marker.parse(text)
	if not m then return nil, ("cannot read %s: %s"):format(named(o), why), code end
	return m, tag
end

local ABSENT <const> = { if_none_match = "*" } -- the condition that there is no object

-- Why a store that has this object cannot be trusted with a marker -> nil: it refuses what it must | message, code
-- It is asked to write the text that is there, so that nothing is lost where it does; with a blank more, since s3.put,
-- where it had to ask twice, takes a text that is there for written.
local function distrust(o, put, text, conditions)
	for _, condition in ipairs(conditions) do
		local done, why, code = put(text .. "\n", condition)
		if done then
			return ("%s cannot be trusted: its store writes whether or not the condition of a write holds; use S3 itself, or a "
				.. "store that heeds If-None-Match and If-Match"):format(named(o)), "usage"
		elseif code ~= "conflict" then
			return "cannot tell whether the store heeds conditions: " .. why, code
		end
	end
end

local function write(o, m, tag, deadline)
	local function put(body, condition)
		local new, why, code = s3.put {
			bucket = o.bucket, key = o.key, region = o.region, deadline = deadline, body = body,
			if_match = condition.if_match, if_none_match = condition.if_none_match,
		}
		return new, not new and ("cannot write %s: %s"):format(named(o), why) or nil, code
	end
	if not tag then
		local made, why, code = put("", ABSENT)
		if not made and code ~= "conflict" then return nil, why, code end
	end
	local text, now, unread = s3.get { bucket = o.bucket, key = o.key, region = o.region, deadline = deadline }
	if not text and unread ~= "missing" then return nil, ("cannot read %s: %s"):format(named(o), now), unread end
	if not text or now ~= (tag or now) or not tag and not is_blank(text) then
		return nil, named(o) .. " has been changed meanwhile", "conflict"
	end
	local why, code = distrust(o, put, text, tag and { NOBODYS } or { NOBODYS, ABSENT })
	if why then return nil, why, code end
	return put(marker.text(m), { if_match = now })
end

local function key(value)
	return check.text(value) and "the marker's key, or for backups a prefix such as \"etcd/\","
end

local OPTIONS = {
	bucket = { arguments.bucket, needed = true }, key = { key, needed = true }, region = arguments.region,
}
local OF_BACKUPS = { bucket = OPTIONS.bucket, prefix = arguments.text, region = arguments.region }

-- Where backups are kept; see BackupStore.
local function store(o)
	local function object(name)
		return { bucket = o.bucket, key = o.prefix .. name, region = o.region }
	end
	return {
		what = ("s3://%s/%s"):format(o.bucket, o.prefix),
		list = function() return s3.list(o) end,
		get = function(name) return s3.reader(object(name)) end,
		put = function(name, parts) return s3.write(object(name), parts) end,
		remove = function(name) return s3.remove(object(name)) end,
	}
end

local function make(_, given)
	if type(given) == "table" and given.prefix then return store(check.read("s3", given, OF_BACKUPS)) end
	local o = check.read("s3", given, OPTIONS)
	return {
		read = function(ask) return read(o, ask and ask.deadline) end,
		write = function(m, tag, ask) return write(o, m, tag, ask and ask.deadline) end,
	}
end

return setmetatable({}, { __call = make })
