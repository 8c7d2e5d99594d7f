-- The steps of the scenario `problems`. A step that injects a fault returns the function that undoes it.
--
--   certificate NODE expiring|expired|foreign [live|reboot]   by default the service keeps running
--   key NODE [live|reboot]                     the node cannot read its key
--   block NODE peer|client|both drop|reject    the others cannot connect to these ports
--   stop NODES                                 the service is stopped
--   fill NODE                                  the disk of the data directory is full
--   store down|hung                            on every node
--   hang NODE                                  etcd gets SIGSTOP
--   unlist NODE OTHER                          the node's instance list lacks the other
--   policy NODE                                the node reboots with an invalid policy
--   wait                                       the faults outlast the time for which a supervisor holds problems back
--   undo                                       every fault ends; the advice must start stopped services
--   rollout, replace OLD NEW                   these go well, so no node may report anything
-- SPDX-License-Identifier: MIT
local certificates = require "tools.chaos.certificates"
local fleet = require "tools.chaos.fleet"
local lists = require "tools.chaos.lists"
local processes = require "tools.chaos.processes"
local task = require "core.task"
local world = require "spec.integration.world"

---@type table<string, fun(trial: ProblemsTrial, nodes: ChaosNode[], ...: string): function|"skipped"|nil>
local steps = {}

local PORTS = { peer = { 2380 }, client = { 2379 }, both = { 2379, 2380 } }
local LONG = 15 -- seconds

local function reboot(trial, node)
	trial.fleet:power_off(node)
	trial.fleet:start(node)
end

local function apply_certificate(trial, node, how)
	if how == "reboot" then reboot(trial, node) end
	return function()
		certificates.replace(trial.fleet, node, nil)
		if how == "reboot" then reboot(trial, node) end
	end
end

function steps.certificate(trial, nodes, fault, how)
	assert(lists.contains({ "expiring", "expired", "foreign" }, fault), "unknown fault of a certificate")
	certificates.replace(trial.fleet, nodes[1], fault)
	return apply_certificate(trial, nodes[1], how)
end

function steps.key(trial, nodes, how)
	certificates.deny_key(nodes[1])
	return apply_certificate(trial, nodes[1], how)
end

function steps.block(trial, nodes, ports, how)
	local cut = trial.fleet:partition(nodes,
		{ ports = assert(PORTS[ports], "unknown ports"), reject = how == "reject", one_way = true, inbound = true })
	return function() trial.fleet:mend(cut) end
end

function steps.stop(trial, nodes)
	trial.fleet:stop(nodes)
	return function() end -- left to the operator
end

function steps.fill(trial, nodes)
	trial.fleet:fill_disk(nodes[1])
	return function() trial.fleet:limit_disk(nodes[1].name, nil) end
end

function steps.store(trial, _, state)
	trial.fleet:set_store(trial.members, state)
	return function() trial.fleet:set_store(trial.members, "up") end
end

function steps.hang(trial, nodes)
	trial.fleet:pause(nodes, "etcd")
	return function() trial.fleet:resume(nodes) end
end

function steps.unlist(trial, nodes)
	local node = nodes[1]
	trial:set_list(node, trial:without(nodes[2]))
	node.partial = true
	return function()
		trial:set_list(node, trial.members)
		node.partial = nil
	end
end

function steps.policy(trial, nodes)
	local node = nodes[1]
	node.options.policy, node.mistake = { intervall = "1" }, "invalid policy"
	reboot(trial, node)
	return function()
		node.options.policy, node.mistake = nil, nil
		trial.fleet:spawn(node, "check"):exit() -- writes the policy file
	end
end

function steps.wait()
	task.sleep(LONG)
end

function steps.undo(trial)
	if not trial.undo[1] then return "skipped" end
	while trial.undo[1] do table.remove(trial.undo)() end
	trial:follow_advice()
	trial:await_health()
	trial:check_canary()
end

function steps.rollout(trial)
	if trial.undo[1] then return "skipped" end
	local value = tostring(200 + #trial.played)
	local function has_restarted(node)
		return processes.read(fleet.etcd(node) or 0, "environ"):find("ETCD_MAX_TXN_OPS=" .. value, 1, true)
	end
	trial.oracle:expect_quiet("during a rollout", function()
		world.write(trial.setting, value)
		trial.fleet:reload(trial.members)
		world.wait(function() return lists.all(trial.members, has_restarted) end, 30, "every etcd has the new setting")
		trial:await_health()
	end)
end

function steps.replace(trial, nodes)
	if trial.undo[1] then return "skipped" end
	local old, new = nodes[1], nodes[2]
	trial.oracle:expect_quiet("during a replacement", function()
		trial:set_members(lists.concat(trial:without(old), { new }), old)
		trial.fleet:stop(old)
		trial.fleet:start(new)
		trial:await_health()
	end)
end

return steps
