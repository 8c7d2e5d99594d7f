-- Reads the kernel's table of the TCP sockets in this network namespace.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local tables = require "util.tables"

---@class Socket
---@field host string
---@field port integer
---@field remote string  the address of the other end
---@field listens boolean
---@field queued integer  of a listener: the connections that wait to be accepted
---@field retransmits integer?  of an established connection, since the other end last acknowledged anything
---@field inode integer  0 if no process holds it

local sockets = {}

local TABLES = { "/proc/self/net/tcp", "/proc/self/net/tcp6" }
local ROW = "^ *%d+: (%x+):(%x%x%x%x) (%x+):%x+ (%x%x) %x+:(%x+) %S+ (%x+) +%d+ +%d+ (%d+)"
local MAPPED = ("\0"):rep(10) .. "\xff\xff"
local STARTUP_FILES = 32 -- a server's listeners are among its first descriptors

-- The kernel prints an address as 32-bit words in the host's byte order.
local function decode(hex)
	if #hex ~= 8 and #hex ~= 32 then return nil end
	local bytes = hex:gsub("........", function(word) return string.pack("=I4", tonumber(word, 16)) end)
	if #bytes == 4 or bytes:sub(1, 12) == MAPPED then return ("%d.%d.%d.%d"):format(bytes:byte(-4, -1)) end
	return (net.address(("%x"):rep(8, ":"):format(string.unpack((">I2"):rep(8), bytes))))
end

---Parses a line of /proc/net/tcp or tcp6. Returns nil for any other line.
---@param line string
---@return Socket?
function sockets.parse(line)
	local host, port, remote, state, queued, retransmits, inode = line:match(ROW)
	host, remote = decode(host or ""), decode(remote or "")
	return host and remote and { host = host, port = tonumber(port, 16), remote = remote, listens = state == "0A",
		queued = tonumber(queued, 16), inode = tonumber(inode, 10),
		retransmits = state == "01" and tonumber(retransmits, 16) or nil }
end

-- Visits the sockets of each table until `visit` returns true.
local function scan(visit)
	for _, path in ipairs(TABLES) do
		local file <close> = io.open(path)
		for line in function() return file and file:read() end do
			local socket = sockets.parse(line)
			if socket and visit(socket) then break end
		end
	end
end

---Returns the listeners. They come first in the table, so the number of connections does not affect the cost.
---@return Socket[]
function sockets.listeners()
	local found = {}
	scan(function(socket)
		if socket.listens then table.insert(found, socket) end
		return not socket.listens
	end)
	return found
end

---Returns the listeners at which connections wait to be accepted.
---@return Socket[]
function sockets.backlogged()
	return tables.filter(sockets.listeners(), function(socket) return socket.queued > 0 end)
end

---Returns whether a listener receives the connections to an address.
---@param listener Socket
---@param to {host: string, port: integer}
---@return boolean
function sockets.serves(listener, to)
	return listener.port == to.port and (listener.host == to.host or listener.host == "0.0.0.0" or listener.host == "::")
end

---Counts the open connections that a listener has accepted, and finds the remote address with the most.
---@param listener Socket
---@return {open: integer, top_client: string?, top_count: integer}
function sockets.clients(listener)
	local found, counts, seen = { open = 0, top_count = 0 }, {}, {}
	scan(function(socket)
		if socket.listens or socket.inode == 0 or seen[socket.inode] or not sockets.serves(listener, socket) then return end
		seen[socket.inode] = true -- the kernel can repeat a row if the table changes while it is read
		local count = (counts[socket.remote] or 0) + 1
		found.open, counts[socket.remote] = found.open + 1, count
		if count > found.top_count then found.top_client, found.top_count = socket.remote, count end
	end)
	return found
end

---Returns the established connections that have come in to a port.
---@param port integer
---@return Socket[]
function sockets.inbound(port)
	local found = {}
	scan(function(socket)
		if socket.port == port and socket.retransmits then table.insert(found, socket) end
	end)
	return found
end

local function holds(process, listener)
	for fd = 3, STARTUP_FILES do
		local stat = fs.stat(("%s/fd/%d"):format(process, fd), { follow = true })
		if stat and stat.type == "other" and stat.inode == listener.inode then return true end
	end
end

---Returns a listener's process and the name of its program, if this user can see it.
---@param listener Socket
---@param part string  of that name. With "", this examines every process's files, and may block on a network mount
---@return integer? pid, string? name
function sockets.owner(listener, part)
	for _, pid in ipairs(fs.list "/proc" or {}) do
		local name = pid:find "^%d+$" and (fs.read(("/proc/%s/comm"):format(pid)) or ""):match "[^\n]+"
		if name and name:find(part, 1, true) and holds("/proc/" .. pid, listener) then return tonumber(pid, 10), name end
	end
end

---Like `owner`, for the listener that receives the connections to an address.
---@param to {host: string, port: integer}
---@param part string
---@return integer? pid, string? name
function sockets.owner_at(to, part)
	for _, listener in ipairs(sockets.listeners()) do
		if sockets.serves(listener, to) then return sockets.owner(listener, part) end
	end
end

---Returns the open-file limit of a listener's process, if this user can see it.
---@param listener Socket
---@param name string  a part of the program's name
---@return integer?
function sockets.file_limit(listener, name)
	local pid = sockets.owner(listener, name)
	local limits = pid and fs.read(("/proc/%d/limits"):format(pid)) or ""
	return math.tointeger(tonumber(limits:match "Max open files +(%d+)")) -- external text: Linux
end

return sockets
