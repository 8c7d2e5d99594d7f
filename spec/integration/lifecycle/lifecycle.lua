-- Takes a deployment through the events of a cluster's life, under a writer. After each event, the nodes must be three
-- voters of the same cluster with every acknowledged write. etcd must never start without its configuration, or as an
-- earlier member on an empty disk.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local manual = require "spec.integration.lifecycle.manual"
local nodes = require "spec.integration.lifecycle.nodes"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local lifecycle = {}

---@class Deployment
---@field kind NodeKind?  of the nodes; by default they have the packages
---@field image string?  the script that builds the machine image; without a `kind`, manual.DEB by default
---@field instances {id: string, address: string}[]?  by default a, b and c
---@field prepare fun(node: table)?  writes to a node's disk before its first boot
---@field policy string?  saved as /etc/etcd-bootstrap.lua, with the nodes' addresses in its static list
---@field setup string?  the script that an operator runs on a new node
---@field rejoin string?  if nothing calls `run` at boot, the script that an operator runs after a lost disk
---@field check fun(node: table)?  waits for and checks further results of the first boot
---@field events string[]?  those after the first boot; by default lifecycle.FULL
---@field own_events table<string, fun(life: table)>?  further events, which `events` can name

lifecycle.FULL = { "reboot_one", "reboot_all", "lost_disk", "replacement" }
lifecycle.REBOOT = { "reboot_all" }

local INSTANCES = { { id = "a", address = "10.0.0.11" }, { id = "b", address = "10.0.0.12" }, { id = "c", address = "10.0.0.13" } }
local ETCD_STARTS = '"msg":"starting an etcd server"[^\n]*\n'
local WAL_CREATED = '"msg":"starting local member","local%-member%-id":"(%x+)"'
local FENCED = "found no WAL in /var/lib/etcd.*proxy"

-- Checks every start of etcd in the journals. A member creates its WAL once in its life.
local function check_starts(life)
	local created = {}
	for _, node in ipairs(life.all) do
		for number, boot in ipairs(node.boots) do
			local journal = boot:stdout()
			-- Before the user data has run, nothing of ours is installed.
			if number == 1 then journal = journal:match "running 'modules:final'.*" or journal end
			for line in journal:gmatch(ETCD_STARTS) do
				assert(line:find(life.world:peer(node.name), 1, true), node.name .. " started etcd without its configuration")
				assert(number == 1 or line:find '"member%-initialized":true' or line:find '"initial%-cluster%-state":"existing"',
					node.name .. " started etcd on an empty disk, as a member of a new cluster")
			end
			for id in journal:gmatch(WAL_CREATED) do
				assert(not created[id], node.name .. " started an earlier member on an empty disk")
				created[id] = true
			end
		end
	end
end

local function await(life, holds, what)
	return world.wait(function()
		world.invariant(check_starts, life)
		return holds()
	end, 45, what, 0.5)
end

-- Returns the member IDs by node, if the nodes are exactly the healthy voters.
local function voters(life)
	local ids = {}
	for _, node in ipairs(life.nodes) do
		local members = life.world:health(node.name) and life.world:members(node.name)
		local status = members and cluster.status(life.world:client(node.name))
		if not status or #members.all ~= #life.nodes or members.waiting > 0 then return nil, node.name end
		life.cluster_id = life.cluster_id or members.cluster_id
		world.invariant(assert.equal, life.cluster_id, members.cluster_id, "there are two clusters")
		ids[node.name] = status.header.member_id
	end
	return ids
end

local function verify(life, event)
	local ids = await(life, function() return voters(life) end, "three voters after " .. event)
	for name, id in pairs(life.ids) do world.invariant(assert.equal, id, ids[name], name .. " did not return with its data") end
	life.ids = ids
	for _, node in ipairs(life.nodes) do
		node:await(ETCD_STARTS) -- check_starts relies on these lines
		if #node.boots == 1 then node:await(WAL_CREATED) end
		node:await "Startup finished"
	end
	local count = life.writer.count
	await(life, function() return life.writer.count > count + 5 end, "writes after " .. event)
	world.invariant(assert.falsy, life.writer:rivals())
	for _, node in ipairs(life.nodes) do
		local lost = await(life, function() return life.writer:missing(life.world:client(node.name)) end, "a read")
		world.invariant(assert.same, {}, lost, ("%s lost writes in %s"):format(node.name, event))
	end
end

local function save_policy(life)
	if not life.deployment.policy then return "" end
	local list = {}
	for i, node in ipairs(life.all) do
		list[i] = (node.dead and '{ address = %q, state = "dead" }' or "%q"):format(node.address)
	end
	local discover = ("static { %s }, decide = steady { evict_after = 1 }"):format(table.concat(list, ", "))
	return manual.save("/etc/etcd-bootstrap.lua", (life.deployment.policy:gsub("static %b{}", discover)))
end

local function launch(life, instances)
	local launched, setups = {}, {}
	for i, instance in ipairs(instances) do
		local node = life.site:add(instance.id, instance.address)
		if life.deployment.prepare then life.deployment.prepare(node) end
		node:power_on()
		launched[i], life.all[#life.all + 1], life.nodes[#life.nodes + 1] = node, node, node
	end
	for i, node in ipairs(launched) do setups[i] = node:spawn(save_policy(life) .. (life.deployment.setup or "")) end
	for _, wait in ipairs(setups) do wait() end
end

-- Reboots a node with an empty /var/lib/etcd. Its data is then in /var/lib/volume.
local function reboot_without_data(node)
	nodes.power_off { node }
	world.succeed("sh", "-ec", 'cd "$0/var/lib"; mv etcd volume; mkdir -m 0700 etcd; chown --reference=volume etcd', node.disk)
	node:power_on()
end

local function await_guard(life, node)
	await(life, function()
		world.invariant(assert.is_nil, node:journal():match(WAL_CREATED), node.name .. " started etcd on an empty disk")
		return node:journal():find(FENCED)
	end, node.name .. " reports that it has no data")
end

local events = {}

function events.reboot_one(life)
	life.nodes[1]:shut_down()
	life.nodes[1]:power_on()
end

function events.reboot_all(life)
	nodes.power_off(life.nodes)
	for _, node in ipairs(life.nodes) do node:power_on() end
end

function events.lost_disk(life)
	local node = life.nodes[2]
	life.ids[node.name] = nil
	reboot_without_data(node)
	if life.deployment.rejoin then
		await_guard(life, node)
		node:run(life.deployment.rejoin)
	end
end

-- The mount does not survive a reboot, so this event must be the last.
function events.late_mount(life)
	local node = life.nodes[1]
	reboot_without_data(node)
	await_guard(life, node)
	node:run "mount --bind /var/lib/volume /var/lib/etcd"
end

function events.replacement(life)
	local old = table.remove(life.nodes)
	old.dead, life.ids[old.name] = true, nil
	nodes.power_off { old }
	launch(life, { { id = "d", address = "10.0.0.14" } })
end

---Runs a deployment on a site of nodes.lua.
---@param deployment Deployment
function lifecycle.run(site, deployment)
	if deployment.image or not deployment.kind then site:build_image(deployment.image or manual.DEB) end
	local life = { world = site.world, site = site, deployment = deployment, all = {}, nodes = {}, ids = {} }
	life.writer = writer.start(function()
		local clients = {}
		for i, node in ipairs(life.nodes) do clients[i] = life.world:client(node.name) end
		return clients
	end, nil, 0.25)
	local _ <close> = setmetatable({}, { __close = function() life.writer:stop() end })
	launch(life, deployment.instances or INSTANCES)
	for _, node in ipairs(deployment.check and life.nodes or {}) do deployment.check(node) end
	verify(life, "the first boot")
	for _, event in ipairs(deployment.events or lifecycle.FULL) do
		local happen = events[event] or deployment.own_events[event]
		happen(life)
		verify(life, event)
	end
end

---Declares the test of a deployment.
---@param deployment Deployment
function lifecycle.it(name, deployment)
	local missing = nodes.missing(deployment.kind)
	if missing then return busted.pending(name .. ": " .. missing) end
	world.it(name, function(w)
		local site <close> = nodes.site(w, deployment.kind)
		lifecycle.run(site, deployment)
	end)
end

return lifecycle
