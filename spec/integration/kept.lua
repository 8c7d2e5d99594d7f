-- kept.lua - what the specs of `supervise` share: machines of a world that are supervised, and what these say.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local kept = {}

-- Starts a supervisor on a machine, whose pages are at its own address.  more, etcd: fields of its policy, as a world
-- takes them.
function kept.keep(w, name, more, etcd)
	local set = { keep = ("{ interval = 0.5, lease = 2, stop_timeout = 20, restart = { 0.2, 2 }, listen = %q }"):format(
		w:address(name) .. ":2382") }
	for key, value in pairs(more or {}) do set[key] = value end
	return w:boot(name, { verb = "supervise", policy = set, etcd = etcd })
end

-- On an overloaded host, the supervisor may drop a client that is slow to send its request.
function kept.get(w, name, path)
	local response, message, code
	for _ = 1, 3 do
		response, message, code = http.request { url = ("http://%s:2382%s"):format(w:address(name), path), timeout = 20 }
		if response or code == "refused" then break end
	end
	return response, message, code
end

function kept.status(w, name)
	local response = kept.get(w, name, "/status")
	return response and json.decode(response.body)
end

-- Waits until a machine says that only a person can help -> what it says
function kept.person(w, name)
	return world.wait(function()
		local said = kept.status(w, name)
		return said and said.supervise.state == "person" and said.supervise.person
	end, 20, name .. " needs a person")
end

function kept.ready(w, name)
	local response = kept.get(w, name, "/readyz")
	return response and response.status == 200, response and response.body
end

-- Waits until every node knows the first backup and its size, which the coordinator publishes through etcd.
local function await_first_backup(w, names)
	for name in names:gmatch "%S+" do
		world.wait(function()
			local response = kept.get(w, name, "/metrics")
			return response and response.body:find "\netcd_bootstrap_last_backup_bytes "
		end, 30, name .. " knows the first backup")
	end
end

-- Waits until supervised nodes have settled as in World:settle. Besides, all are ready, and the leader's node is the
-- coordinator. With `backs_up`, the first backup is taken. Returns the cluster's ID and the leader's name.
function kept.settle(w, names, backs_up)
	if backs_up then await_first_backup(w, names) end -- before the leader moves, or two coordinators could take one each
	local id, leader = w:settle(names)
	for name in names:gmatch "%S+" do
		world.wait(function() return kept.ready(w, name) end, 20, name .. " is ready")
	end
	world.wait(function()
		local coordinators = table.concat(kept.keepers(w, names), " ")
		if coordinators ~= leader then w:lead(leader, names) end -- an overloaded host can cause an election
		return coordinators == leader, "it is " .. coordinators
	end, 30, leader .. " is the only coordinator")
	return id, leader
end

-- Bootstraps a cluster of these nodes under `supervise`, and returns its ID once it has settled.
function kept.founded(w, names, more)
	local list = {}
	for name in names:gmatch "%S+" do list[#list + 1] = name end
	w:list(list)
	for _, name in ipairs(list) do kept.keep(w, name, more) end
	return (kept.settle(w, names, w.policy.backup or more and more.backup))
end

-- The etcd that a supervisor has as its child -> process id
function kept.child(w, name)
	local pid = w.machines[name].run.pid
	local text = world.read(("/proc/%d/task/%d/children"):format(pid, pid)) or ""
	return tonumber(text:match "%d+")
end

function kept.kill(pid, signal) assert(proc.run { "kill", "-" .. signal, tostring(pid), timeout = 5 }) end

-- How many etcds run in this world.
function kept.running(w)
	local n = 0
	for _, pid in ipairs(fs.list "/proc") do
		local environ = pid:find "^%d+$" and world.read("/proc/" .. pid .. "/environ") or ""
		local name = world.read("/proc/" .. pid .. "/comm") or ""
		if environ:find(w.root, 1, true) and name == world.etcd .. "\n" then n = n + 1 end
	end
	return n
end

-- Stops these nodes at the same moment. Each must exit with status 0.
function kept.stop_together(w, names)
	for name in names:gmatch "%S+" do w.machines[name].run:kill "TERM" end
	for name in names:gmatch "%S+" do assert.equal(0, w.machines[name].run:exit(30), name) end
end

-- Likewise, but the leader stops last. It would spend 7 s on handing over to a member that is shutting down.
function kept.stop_all(w, names)
	local leader = ""
	for name in names:gmatch "%S+" do
		local status = names ~= name and cluster.call(w:client(name), "/v3/maintenance/status", {}, w.tls, 1)
		if status and status.leader == status.header.member_id then leader = name end
	end
	kept.stop_together(w, table.concat(kept.others(names, leader), " "))
	kept.stop_together(w, leader)
end

-- Machines whose supervisors say that they do the housekeeping.
function kept.keepers(w, names)
	local list = {}
	for name in names:gmatch "%S+" do
		local said = kept.status(w, name)
		if said and said.supervise.keeper then list[#list + 1] = name end
	end
	return list
end

function kept.keeper(w, names)
	return world.wait(function()
		local list = kept.keepers(w, names)
		return #list == 1 and list[1]
	end, 20, "one of " .. names .. " does the housekeeping")
end

-- Waits until one of these machines has said the plain text -> which
function kept.says(w, names, text)
	return world.wait(function()
		for _, name in ipairs(names) do
			if w.machines[name].run:log():find(text, 1, true) then return name end
		end
	end, 20, ("one of %s says: %s"):format(table.concat(names, " "), text))
end

function kept.others(names, but)
	local list = {}
	for name in names:gmatch "%S+" do
		if name ~= but then list[#list + 1] = name end
	end
	return list
end

return kept
