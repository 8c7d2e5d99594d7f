-- The operations of the maintenance scenario. Their number must have no factor in common with that of the faults.
-- SPDX-License-Identifier: MIT
local Trial = require "tools.chaos.scenarios.maintenance.trial"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local fleet = require "tools.chaos.fleet"
local pki = require "spec.integration.pki"
local tables = require "util.tables"
local world = require "spec.integration.world"

---@class MaintenanceOperation
---@field name string
---@field prepare (fun(trial: MaintenanceTrial): MaintenanceNode?)?  returns its subject; by default the leader
---@field start fun(trial: MaintenanceTrial, subject: MaintenanceNode): (fun(): any)  returns the test for its end
---@field during_faults fun(trial: MaintenanceTrial)?
---@field disruptions integer?  how many members it takes out of service before the faults; by default all have a turn
---@field hold number?  the least number of seconds that the faults last
---@field tls boolean?
---@field sizes integer[]?  to draw from, like the next three
---@field versions string[]?
---@field moments string[]?
---@field targets string[]?

local PAST_START_TIMEOUT = Trial.START_TIMEOUT + 5 -- seconds
local GARBAGE = { key = crypto.base64 "garbage", value = crypto.base64(("x"):rep(500000)) }

local function on_every_node(trial, test)
	return function() return trial.fleet:all(test) end
end

local rollout = { name = "rollout", hold = PAST_START_TIMEOUT, targets = { "subject", "subject", "other" } }

function rollout.start(trial)
	trial:configure { quota = "200000000" }
	return on_every_node(trial, function(node) return trial:metric(node, "etcd_server_quota_backend_bytes") == 2e8 end)
end

local upgrade = { name = "upgrade", versions = { "3.5" }, hold = PAST_START_TIMEOUT }

function upgrade.start(trial)
	trial:configure { previous = assert(cluster.binary "3.5"), binary = assert(cluster.binary "3.6") }
	return on_every_node(trial, function(node)
		return ((cluster.status(trial:client(node)) or {}).version or ""):find "^3%.6"
	end)
end

local restart = { name = "restart command", disruptions = 1, moments = { "before", "before", "first" } }

-- A power failure or a pause may end the command.
function restart.start(trial, node)
	local command = not node.off and trial.world:beside(node.name, "restart")
	return function()
		if command and command.done and command.done.status == 0 then return true end
		if not command or command.done then command = trial.world:beside(node.name, "restart") end
	end
end

local ca = { name = "CA replacement", tls = true, sizes = { 3 }, hold = 10, targets = { "other" },
	moments = { "before", "first", "last", "last" } }

local function certificate(node)
	return world.read(node.data .. ".state/node.crt")
end

-- etcd reads its CA file only when it starts.
local function check_trust(trial, issued)
	local ignorant = trial.fleet:select(function(node) return issued[node].etcd == fleet.etcd(node) end)[1]
	local renewed = trial.fleet:select(function(node) return certificate(node) ~= issued[node].certificate end)[1]
	if not ignorant or not renewed or issued[ignorant].etcd ~= fleet.etcd(ignorant) then return end
	error(("%s uses a certificate of the new CA, which %s does not trust"):format(renewed.name, ignorant.name), 0)
end

function ca.start(trial)
	local new, issued = pki.authority(trial.world.root .. "/new-ca"), {}
	for _, node in ipairs(trial.fleet.nodes) do
		issued[node] = { certificate = certificate(node), etcd = fleet.etcd(node) or 0 }
	end
	world.write(trial.ca .. "/ca.crt", world.read(trial.ca .. "/ca.crt") .. world.read(new .. "/ca.crt"))
	return function()
		check_trust(trial, issued)
		local renewed = trial.fleet:all(function(node) return certificate(node) ~= issued[node].certificate end)
		if renewed then trial.fleet.nodes[1].mistake = nil end
		return renewed
	end
end

-- The faults hold up the restarts, so this comes too early.
function ca.during_faults(trial)
	trial.fleet.nodes[1].mistake = "CA key replaced before the restarts"
	world.write(trial.ca .. "/ca.key", world.read(trial.world.root .. "/new-ca/ca.key"))
end

local defragmentation = { name = "defragmentation" }

function defragmentation.prepare(trial)
	for _ = 1, 5 do
		trial:expect("etcd takes a large value", function()
			return cluster.call(trial:client(trial.fleet.nodes[1]), "/v3/kv/put", GARBAGE)
		end)
	end
end

function defragmentation.start(trial)
	local function compact()
		for _, node in ipairs(trial.fleet:select(function(node) return not node.faulty end)) do
			local deleted = cluster.call(trial:client(node), "/v3/kv/deleterange", { key = GARBAGE.key })
			local revision = deleted and deleted.header.revision
			if revision and cluster.call(trial:client(node), "/v3/kv/compaction", { revision = revision }) then return true end
		end
	end
	local compacted = compact()
	return function()
		compacted = compacted or compact()
		return trial.fleet:all(function(node)
			return (tonumber((cluster.status(trial:client(node)) or {}).dbSize) or 2e6) < 2e6
		end)
	end
end

local repair = { name = "repair", disruptions = 1, sizes = { 3, 5, 5 }, moments = { "first" }, targets = { "other" } }

function repair.prepare(trial)
	local node, key = trial.fleet.nodes[math.random(#trial.fleet.nodes)], tables.sorted(trial.writer.acked)[1]
	trial.world:must_get(node.name, key, key)
	trial.world:must_put(node.name, "later", "entry") -- damage at the very end of a WAL counts as a torn write
	trial.world:must_put(node.name, "last", "entry")
	return node
end

function repair.start(trial, node)
	trial:power_off(node)
	fleet.corrupt(node, "wal", tables.sorted(trial.writer.acked)[1])
	trial.fleet:start(node)
	return function() return trial.world:asides(node.name)[1] and trial.world:health(node.name) end
end

local hang = { name = "restart of a hung leader", disruptions = 0, targets = { "other" } }

function hang.start(trial, node)
	local pid = trial:hang(node)
	return function() return fleet.etcd(node) ~= pid end
end

local coordination = { name = "backups by a follower", disruptions = 0, moments = { "first" }, targets = { "subject" } }

function coordination.prepare(trial)
	local leader = trial:leader()
	trial:configure { no_house = leader.name }
	return trial:expect("a follower coordinates", function()
		local node = trial:coordinator()
		return node ~= leader and node and trial:metric(node, "etcd_bootstrap_archive_lag_seconds") and node
	end)
end

function coordination.start(trial)
	return function() return trial:coordinator() end
end

---@type MaintenanceOperation[]
return { rollout, ca, repair, hang, upgrade, coordination, defragmentation, restart }
