-- The steps that a sequence consists of. Each takes the nodes that it names, and then its other arguments.
-- A step whose precondition does not hold is skipped, so any part of a sequence can be replayed.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local commands = require "tools.chaos.scenarios.disaster.commands"
local faults = require "tools.chaos.scenarios.disaster.faults"
local fleet = require "tools.chaos.fleet"
local follow = require "tools.chaos.scenarios.disaster.follow"
local fs = require "core.fs"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local orders = require "tools.chaos.scenarios.disaster.orders"
local staging = require "tools.chaos.scenarios.disaster.staging"
local task = require "util.task"
local world = require "spec.integration.world"

---@class DisasterStep
---@field requires? fun(node: DisasterNode, trial: DisasterTrial): any  of each node; absent if the step takes none
---@field run fun(trial: DisasterTrial, nodes: DisasterNode[], ...: string)

---@type table<string, DisasterStep>
local steps = {}

local WAIT = 35 -- seconds; longer than a supervisor waits for an election, or between two attempts to register
local CUTS = {
	drop = {}, reject = { reject = true }, outbound = { one_way = true }, inbound = { one_way = true, inbound = true },
	peer = { ports = { 2380 } }, client = { ports = { 2379 } },
}

local function listed(node) return node.listed end
local function stopped(node) return not fleet.running(node) end
local function serving(node, trial) return node.serving and trial.history.timelines[node.cluster] end
local function in_healthy_cluster(node, trial) return node.listed and trial.size > 1 and trial:healthy() end

local function has_data(node)
	return (node.listed or node.staging) and (fs.stat(node.data .. "/member/snap/db") ~= nil)
end

-- An automatic restore first waits for a response through the store, which Trial:settle would take for a standstill.
local function allow_automatic_restore(trial)
	local function any(test) return trial.fleet:select(function(node) return node.listed and test(node) end)[1] end
	if trial.setup.restore ~= "auto" or any(function(node) return node.holds or stopped(node) end) then return end
	trial:await(function() return any(function(node) return node.serving end) end, WAIT)
end

-- `stop NODE...`: a power failure. The first one also leaves the image for `rollback`.
steps.stop = { requires = fleet.running, run = function(trial, nodes)
	trial:stop(nodes)
	if nodes[1].listed and has_data(nodes[1]) and not nodes[1].image then
		fleet.save_image(nodes[1])
		nodes[1].image = { holds = nodes[1].holds, diverged = nodes[1].diverged }
	end
end }

-- `start NODE...`: a node that was replaced still has its old instance list.
steps.start = { requires = stopped, run = function(trial, nodes) trial:start(nodes) end }

-- `reboot NODE...`
steps.reboot = { requires = fleet.running, run = function(trial, nodes)
	trial:stop(nodes)
	trial:start(nodes)
end }

-- `return NODE...`: replaced nodes start with an instance list that also has the current nodes.
steps["return"] = {
	requires = function(node) return stopped(node) and not node.listed and not node.staging end,
	run = function(trial, nodes)
		local visible = table.move(nodes, 1, #nodes, trial.size + 1, trial:listed())
		for _, node in ipairs(nodes) do inventory.show(trial, node, visible) end
		trial:start(nodes)
	end,
}

-- `wipe NODE...`: the nodes come back with empty disks on the same addresses.
steps.wipe = { requires = listed, run = function(trial, nodes)
	trial:stop(nodes)
	for _, node in ipairs(nodes) do trial:wipe(node) end
	trial:start(nodes)
	allow_automatic_restore(trial)
end }

-- `replace NODE...`: nodes with the next free names and new addresses take their place. The old disks stay.
steps.replace = {
	requires = function(node, trial) return node.listed and #trial.fleet.nodes <= 25 - trial.size end,
	run = function(trial, nodes)
		trial:stop(nodes)
		for _, node in ipairs(nodes) do node.listed = false end
		trial:start(inventory.fill(trial))
		allow_automatic_restore(trial)
	end,
}

-- `terminate NODE...`: the instance list shows them as dead. Successors start only when the advice asks for them.
steps.terminate = { requires = listed, run = function(trial, nodes)
	trial:stop(nodes)
	for _, node in ipairs(nodes) do node.listed, node.retired, node.terminated, node.order = false, true, true, nil end
	inventory.publish(trial)
end }

-- `damage NODE...`: the nodes restart with a flipped bit in their WAL.
steps.damage = { requires = in_healthy_cluster, run = function(trial, nodes)
	trial:stop(nodes)
	for _, node in ipairs(nodes) do fleet.corrupt(node, "wal", "write/") end
	trial:start(nodes)
end }

-- `rollback NODE`: the node restarts with the disk that it had at an earlier `stop`.
steps.rollback = {
	requires = function(node) return node.listed and node.image end,
	run = function(trial, nodes)
		local node, image = nodes[1], nodes[1].image
		trial:stop { node }
		trial:wipe(node)
		trial.fleet:roll_back(node)
		node.holds, node.diverged, node.image = image.holds, image.diverged, nil
		local timeline = trial.history.timelines[node.holds]
		if timeline then timeline.rolled_back = true end
		trial:start { node }
	end,
}

-- `join NODE claim|blank`
steps.join = { requires = in_healthy_cluster, run = function(trial, nodes, stage)
	faults.interrupt_join(trial, nodes[1], stage)
end }

-- `diverge NODE`
steps.diverge = {
	requires = function(node, trial) return not next(trial.history.excused) and in_healthy_cluster(node, trial) end,
	run = function(trial, nodes) faults.diverge(trial, nodes[1]) end,
}

-- `alarm NODE CORRUPT|NOSPACE`
steps.alarm = { requires = serving, run = function(trial, nodes, alarm) faults.alarm(trial, nodes[1], alarm) end }

-- `auth NODE`
steps.auth = { requires = serving, run = function(trial, nodes)
	trial.auth = true
	trial.fleet.unarchivable = trial.setup.archive and world.etcd_version():find "^3%.4%." ~= nil
	client.enable_auth(nodes[1])
end }

-- `clock NODE OFFSET`, such as +2d
steps.clock = { requires = listed, run = function(trial, nodes, offset) trial.fleet:set_clock(nodes[1], offset) end }

-- `store up|down|hung`: for every node
steps.store = { run = function(trial, _, state)
	trial.store_state = state
	trial.fleet:set_store(trial.fleet.nodes, state)
end }

local function cut(trial, nodes, what)
	local dns = trial.entries.server
	if CUTS[what] then return trial:inject(nodes, function() trial.fleet:partition(nodes, CUTS[what]) end) end
	assert(what == "dns" or what == "store" or what == "hung", "unknown cut: " .. what)
	if what ~= "dns" then return trial.fleet:set_store(nodes, what == "hung" and "hung" or "down") end
	if dns then trial.fleet:partition(nodes, { to = { { address = dns.host } } }) end
end

-- `cut NODE... WHAT...`: from the other nodes (drop, reject, outbound, inbound, or only the peer or client port), from
-- the store (store, hung), and from the DNS server (dns).
steps.cut = { requires = function(node) return node.listed or fleet.running(node) end, run = function(trial, nodes, ...)
	for _, what in ipairs { ... } do cut(trial, nodes, what) end
end }

-- `split NODE NODE`: the two cannot reach each other, but still all others.
steps.split = { requires = fleet.running, run = function(trial, nodes)
	trial:inject(nodes, function() trial.fleet:partition(nodes[1], { to = nodes[#nodes] }) end)
end }

-- `pause NODE... etcd|supervisor|all`
steps.pause = { requires = fleet.running, run = function(trial, nodes, what)
	trial:inject(what == "supervisor" and {} or nodes, function()
		trial.fleet:pause(nodes, what ~= "all" and what or nil)
	end)
end }

-- `heal`: ends the cuts, the pauses and the store's outages.
steps.heal = { run = function(trial) trial:heal() end }

-- `wait`
steps.wait = { run = function(trial) trial:await(function() return false end, WAIT) end }

-- `staging restore|named|drill|auto|clone [listed] [firewall]`: see staging.lua. The node gets the next free name.
-- `restore` takes `latest`, and `named` the newest good backup by its name.
steps.staging = { run = function(trial, _, how, ...)
	local options = {}
	for _, word in ipairs { ... } do options[word] = true end
	staging.create(trial, how, options)
end }

-- `retire NODE`
steps.retire = { requires = function(node) return node.staging end, run = staging.retire }

-- `backup NODE`
steps.backup = { requires = serving, run = function(trial, nodes) trial:command(nodes[1], "backup") end }

local function point(trial, which)
	local good, chunks = trial.store:good(), trial.store.chunks
	if which == "latest" or which == "recover" then return which end
	if which == "file" then return "file " .. good[1].name end
	if which ~= "earlier" then return good[math.min(tonumber(which), #good)].name end
	return chunks[1] and "latest --to-revision " .. chunks[math.max(1, #chunks - 3)].revision
end

-- `restore latest|earlier|N`: N names the Nth newest good backup, or the oldest if there are fewer. `earlier` is a
-- revision a few chunks before the end of the archive.
steps.restore = { run = function(trial, _, which)
	local wanted = point(trial, which)
	return wanted and commands.restore(trial, wanted)
end }

-- `restore-on NODE... [N]`: `restore` on only these nodes, whatever the others are doing; by default of `latest`.
steps["restore-on"] = { requires = listed, run = function(trial, nodes, which)
	commands.restore(trial, point(trial, which or "latest"), { nodes = nodes })
end }

-- `recover NODE [marker]`: with `marker`, that rule is overridden.
steps.recover = { requires = has_data, run = function(trial, nodes, rule)
	commands.recover(trial, nodes[1], rule and { "--override", rule } or {})
end }

-- `rejoin NODE`
steps.rejoin = { requires = has_data, run = function(trial, nodes) commands.rejoin(trial, nodes[1]) end }

local function is_supervised(node, trial)
	return node.listed and fleet.running(node) and not fleet.is_paused(node) and trial.setup.command == "supervise"
end

-- `order NODE... recover|latest|earlier|file|N [FAULT STAGE [slow]]`: the command with --cluster, on all these nodes at
-- once. orders.lua lists the faults, and the stages at which they can strike.
steps.order = { requires = is_supervised, run = function(trial, nodes, which, fault, stage, pace)
	local wanted = point(trial, which)
	if not wanted then return end
	local how = { fault = fault, stage = stage, slow = pace == "slow" }
	if not nodes[2] then return orders.issue(trial, nodes[1], wanted, how) end
	assert(task.map(nodes, function(node) return (orders.issue(trial, node, wanted, { fault = "rival" })) end))
end }

-- `rerun NODE`: the node's last command with --cluster, after starting its service.
steps.rerun = {
	requires = function(node) return node.listed and node.order and node.order.open and not fleet.is_paused(node) end,
	run = function(trial, nodes)
		trial:start { nodes[1] }
		trial:settle()
		orders.rerun(trial, nodes[1])
	end,
}

-- `cancel NODE`
steps.cancel = { requires = is_supervised, run = function(trial, nodes) orders.cancel(trial, nodes[1]) end }

-- `follow NODE cancel|latest|earlier|N`: `restore --cancel` or `restore --cluster`, even if the service is stopped, and
-- then whatever the refusals print.
steps.follow = {
	requires = function(node) return node.listed and not fleet.is_paused(node) end,
	run = function(trial, nodes, which)
		if which == "cancel" then return follow.run(trial, nodes[1], "etcd-bootstrap restore --cancel") end
		local wanted = point(trial, which)
		return wanted and follow.run(trial, nodes[1], ("etcd-bootstrap restore %s --cluster"):format(wanted))
	end,
}

return steps
