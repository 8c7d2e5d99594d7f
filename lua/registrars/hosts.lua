-- Publishes the healthy members in this node's hosts file.
--
--	register = { hosts { name = "etcd.example.com" } }
--
--	path      default "/etc/hosts"
--	name      resolves to the address of every member
--	members   true: also MEMBER.NAME for the address of each; or function(member) -> label
--
-- Only the block between two comment lines changes. The file is replaced atomically, so it cannot be a bind mount.
-- SPDX-License-Identifier: MIT
local dns = require "sdk.dns"
local fs = require "fs"
local options = require "sdk.options"
local subprocess = require "sdk.subprocess"

local function marks(name)
	local words = "# %s of what etcd-bootstrap keeps for %s" -- existing files have this text: do not reword it
	return words:format("begin", name), words:format("end", name)
end

-- Where the line stands alone -> its first byte, the byte after it | nil.  A second one is an error.
local function find_line(text, line)
	local found, after
	for at, one, next_one in text:gmatch "()([^\n]*)\n?()" do
		if one:gsub("%f[%s]%s+$", "") == line then
			if found then return nil, ("the comment line %q occurs twice; remove the duplicate"):format(line) end
			found, after = at, next_one
		end
	end
	return found, after
end

-- The text around our lines, and those -> before, ours, after | nil, message, code
local function split(text, name)
	local first, last = marks(name)
	local from, lines = find_line(text, first)
	local to, after = find_line(text, last)
	if not from and lines then return nil, lines, "conflict" end
	if not to and after then return nil, after, "conflict" end
	if not from and not to then
		return text .. (text:find "[^\n]$" and "\n" or ""), "", ""
	elseif not from or not to or to < from then
		return nil, ("the comment lines around the entries for %s are unpaired or out of order. "
			.. "Put %q before the entries and %q after them"):format(name, first, last), "conflict"
	end
	return text:sub(1, from - 1), text:sub(lines, to - 1), text:sub(after)
end

-- A line that somebody else wrote for one of the names -> the line, the name
local function find_other(text, names)
	for line in text:gmatch "[^\n]+" do
		for word in line:gsub("#.*", ""):gmatch "%s(%S+)" do
			if names[dns.normalize(word)] then return line, dns.normalize(word) end
		end
	end
end

local function lines_of(text)
	local list = {}
	for line in text:gmatch "[^\n]+" do table.insert(list, line) end
	return list
end

-- What the file should be -> {text, changed, values, wanted} | nil, message, code.  Pure.
local function compare(text, o, wanted)
	local before, ours, after = split(text, o.name)
	if not before then return nil, ours, after end
	local lines, names = {}, {}
	for _, set in ipairs(wanted) do
		names[set.name] = true
		for _, address in ipairs(set.values) do table.insert(lines, address .. " " .. set.name) end
	end
	local other, name = find_other(before .. after, names)
	if other then
		return nil, ("%s is already in the entry %q, which was not written by etcd-bootstrap; "
			.. "remove that entry, or change the option `name`"):format(name, other), "conflict"
	end
	local new, first, last = table.concat(lines, "\n") .. "\n", marks(o.name)
	return { text = ("%s%s\n%s%s\n%s"):format(before, first, new, last, after), changed = ours ~= new,
		values = lines_of(ours), wanted = lines }
end

-- The file's text, and the mode and the owner that it keeps.  One that is not there yet is made.
local function read(path)
	local text, why, code = fs.read(path)
	if code == "missing" then return "", { mode = "0644" } end
	if not text then return nil, why, code end
	local stat
	stat, why, code = fs.stat(path, { follow = true })
	if not stat then return nil, why, code end
	local owner = subprocess.uid() == 0 and { uid = stat.uid, gid = stat.gid } or nil -- only root can set it
	return text, { mode = ("%04o"):format(stat.mode & 511), owner = owner }
end

local function settle(o, want)
	local wanted, why, code = dns.member_records(o, want)
	if not wanted then return nil, why, code end
	local text, as, plan
	text, as, code = read(o.path)
	if not text then return nil, as, code end
	plan, why, code = compare(text, o, wanted)
	if not plan then return nil, ("%s: %s"):format(o.path, why), code end
	if plan.changed and not want.dry then
		fs.sweep(o.path)
		local done
		done, why, code = fs.write(o.path, plan.text, as)
		if not done then return nil, why, code end
		plan.values = plan.wanted
	end
	return { what = "hosts " .. o.name, values = plan.values, wanted = plan.wanted, changed = plan.changed }
end

local SHARED = dns.zone_options {}
local OPTIONS = { path = { options.text, default = "/etc/hosts" }, name = SHARED.name, members = SHARED.members }

return setmetatable({}, {
	__call = function(_, given)
		local o = options.read("hosts", given, OPTIONS)
		o.name, o.ttl = dns.normalize(o.name), 0
		return dns.publishes(function(want) return settle(o, want) end, o.name, o.members)
	end,
})
