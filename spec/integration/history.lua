-- What the specs of timelines share: a backup store, and operator commands.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local world = require "spec.integration.world"

local history = {}

-- Gives every policy a store, and shortens elections and probes. Returns the store's path.
function history.configure(w, more)
	for name in ("a b c d e f"):gmatch "%S" do
		w:machine(name).env = { ETCD_ELECTION_TIMEOUT = "500", ETCD_HEARTBEAT_INTERVAL = "100" }
	end
	w.etcd.probe_timeout = "2"
	w.policy.finish = "true"
	w.policy.backup = ("{ to = directory { path = %q }, %s }"):format(w.root .. "/store", more or "")
	return w.root .. "/store"
end

-- Runs a command and checks its exit status. Returns its stdout and its log together.
function history.command(w, name, status, verb, ...)
	local run = w:beside(name, verb, { ... })
	assert.equal(status, run:exit(180), run:stdout() .. run:log())
	return run:stdout() .. run:log()
end

-- Runs the first command with a policy that a message prints, as `history.command` does.
function history.follow(w, name, status, message)
	local words, verb, rest = {}, message:match "`etcd%-bootstrap (%l+) %S+%.lua([^`]*)`"
	for word in assert(rest, message):gmatch "%S+" do words[#words + 1] = word end
	return history.command(w, name, status, verb, table.unpack(words))
end

-- Writes the key "k" and takes a backup. Returns its name.
function history.back_up(w, name, value)
	if value then w:must_put(name, "k", value) end
	return (assert(history.command(w, name, 0, "backup"):match "^(%S+)%.db"))
end

-- Restores on each node, checks that all agree, and returns the new cluster's hexadecimal ID.
function history.restore(w, names, ...)
	local id
	for name in names:gmatch "%S+" do
		local printed = assert(history.command(w, name, 0, "restore", ...)
			:match "locks and leader elections return.*as new cluster (%x+)")
		assert.equal(id or printed, printed)
		id = printed
	end
	return id
end

-- Starts the nodes, or only the stopped ones, and returns their cluster's hexadecimal ID.
function history.start(w, names, stopped)
	w:boot_all(stopped or names)
	return etcd.hex(w:converge(names))
end

function history.kill(w, names)
	for name in names:gmatch "%S+" do w:kill(name) end
end

function history.revision(w, name)
	return math.tointeger(tonumber(cluster.status(w:client(name)).header.revision))
end

-- Returns the names of the complete backups, in the order of `backup --list`.
function history.listed(w, name)
	local names, run = {}, w:beside(name, "backup", { "--list", "--json" })
	assert.equal(0, run:exit(), run:log())
	local entries = json.decode(run:stdout()).backups
	for i, entry in ipairs(entries) do names[i] = entry.name:sub(1, -4) end
	return names, entries
end

-- Gives a backup the date that a wrong clock would have. Returns its new name.
function history.redate(w, name, at)
	local old = w.root .. "/store/" .. name
	local new = old:gsub("[^-]*$", os.date("!%Y%m%dT%H%M%SZ", at))
	local meta = json.decode(world.read(old .. ".json"))
	meta.taken = at
	world.write(old .. ".json", json.encode(meta))
	for _, kind in ipairs { ".db", ".json" } do assert(fs.rename(old .. kind, new .. kind)) end
	return new:match "[^/]*$"
end

function history.alarm(w, name, action, kind)
	local member = cluster.status(w:client(name)).header.member_id
	assert(cluster.change(w:client(name), "/v3/maintenance/alarm", { action = action, memberID = member, alarm = kind }))
end

return history
