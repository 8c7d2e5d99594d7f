-- Measures the time until three voters are healthy: from the start, after a replacement and after a lost disk. A script
-- that knows the members and uses etcdctl takes turns with `run` and `supervise`, which have the default `interval`.
-- Usage: etcd-bootstrap lua tools/bench/healthy.lua ROUNDS
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local etcd = require "core.etcd"
local task = require "core.task"
local world = require "spec.integration.world"

local METHODS = { "script", "run", "supervise" }
local CASES = { { "new cluster", 2 }, { "replacement", 1.3 }, { "wiped node", 1.3 } } -- with the goal for the ratio
local POLL = 0.01 -- seconds
local CONNECTED = 5.5 -- seconds; etcd rejects changes until its peers have been connected for 5

local SCRIPT = [[
set -e
if [ -n "$OLD" ]; then
	etcdctl-3.6 member remove "$OLD"
	etcdctl-3.6 member add "$ETCD_NAME" --peer-urls "$ETCD_LISTEN_PEER_URLS"
fi
exec "$0" --logger=zap]]

---Starts a node. The first of `names` is the leader if the node takes the place of the member `old`.
---@param names string[]
---@param old Id?
local function start(w, method, name, names, old)
	if method ~= "script" then return w:boot(name, { verb = method }) end
	local peers = {}
	for i, peer in ipairs(names) do peers[i] = ("%s=%s"):format(peer, w:peer(peer)) end
	return w:process(name, { "sh", "-c", SCRIPT, world.etcd, env = {
		OLD = old and etcd.hex(old) or "", ETCDCTL_ENDPOINTS = w:client(names[1]),
		ETCD_NAME = name, ETCD_DATA_DIR = w:machine(name).data,
		ETCD_LISTEN_PEER_URLS = w:peer(name), ETCD_INITIAL_ADVERTISE_PEER_URLS = w:peer(name),
		ETCD_LISTEN_CLIENT_URLS = w:client(name), ETCD_ADVERTISE_CLIENT_URLS = w:client(name),
		ETCD_INITIAL_CLUSTER = table.concat(peers, ","), ETCD_INITIAL_CLUSTER_STATE = old and "existing" or "new",
	} })
end

---@return number seconds  since `began`
local function await_voters(w, names, began)
	for _, name in ipairs(names) do
		world.wait(function() return w:health(name) end, 15, name .. " is healthy", POLL)
	end
	world.wait(function()
		local members = w:members(names[1])
		return members and members.names == table.concat(names, " ") and members.waiting == 0
	end, 15, "three voters", POLL)
	return task.now() - began
end

---Powers a follower off, and starts the empty node d.
---@return number seconds
local function replace(w, method, lost)
	w:settle("a b " .. lost)
	task.sleep(CONNECTED)
	local names, old = { "a", "b", "d" }, assert(cluster.status(w:client(lost))).header.member_id
	w:kill(lost)
	w:wipe(lost)
	w:list { "a", "b", { "c", state = "dead" }, "d" }
	local began = task.now()
	start(w, method, "d", names, old)
	return await_voters(w, names, began)
end

---@return number[] seconds  for each of CASES
local function play(w, method)
	local names = { "a", "b", "c" }
	w:list(names)
	local began = task.now()
	for _, name in ipairs(names) do start(w, method, name, names) end
	local formed = await_voters(w, names, began)
	local replaced = replace(w, method, "c")
	return { formed, replaced, replace(w, method, "d") }
end

---@return number[]
local function measure(method)
	local w = world.new {
		policy = { interval = false, decide = "steady { evict_after = 0 }", keep = "{ listen = false }" },
		etcd = { connect_timeout = false, probe_timeout = false },
	}
	local ok, result = pcall(play, w, method)
	if not ok then io.stderr:write(w:tails(), "\n") end
	w:close()
	return ok and result or error(result, 0)
end

---@return number median, string text  with the range
local function summarize(rounds, method, case)
	local seconds = {}
	for i, round in ipairs(rounds) do seconds[i] = round[method][case] end
	table.sort(seconds)
	local median = seconds[(#seconds + 1) // 2]
	return median, ("%.2f (%.2f-%.2f)"):format(median, seconds[1], seconds[#seconds])
end

local rounds = {}
for i = 1, assert(tonumber((...))) do
	rounds[i] = {}
	for _, method in ipairs(METHODS) do rounds[i][method] = measure(method) end
end
for i, case in ipairs(CASES) do
	for _, method in ipairs(METHODS) do
		local median, text = summarize(rounds, method, i)
		print(("%s, %s: seconds"):format(case[1], method), text)
		if method ~= "script" then
			print(("%s, %s: against the script"):format(case[1], method),
				("%.2f"):format(median / summarize(rounds, "script", i)), "<= " .. case[2])
		end
	end
end
