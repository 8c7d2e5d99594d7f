-- The methods of a trial of the scenario `autoscaling`: they start and stop nodes as the simulated group says.
-- SPDX-License-Identifier: MIT
local autoscaling = require "spec.integration.autoscaling"
local fleet = require "tools.chaos.fleet"
local generator = require "tools.chaos.scenarios.autoscaling.generator"
local invariants = require "tools.chaos.scenarios.autoscaling.invariants"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local tables = require "util.tables"
local task = require "core.task"
local templates = require "tools.chaos.scenarios.autoscaling.templates"
local world = require "spec.integration.world"

local SPEED = 10 -- AWS's seconds in one of ours
local POLL = 0.2 -- seconds
local DRAINING = 300 -- AWS's seconds; the default of a target group
local ROLLOUT_TIMEOUT = 1800 -- half of AWS's hour
local RESTART_DELAY, GATE_TIMEOUT = 5 / SPEED, 600 // SPEED -- as in the templates' user data
local HOST = "10.77.255.254"
local HASTY = world.here .. "/tools/chaos/scenarios/autoscaling/hasty.lua"

-- The template's policy, on this node's paths and with its times divided by SPEED.
local POLICY = [[
local policy = (function()
%s
end)()
local SPEED, ETCD, DIR, ADDRESS, BACKUPS = %d, %q, %q, %q, %q
local discover = policy.discover
function policy.discover(ask)
	local list, message, code = discover(ask)
	if list then list.lag = list.lag / SPEED end
	return list, message, code
end
policy.decide, policy.interval = steady { evict_after = 60 / SPEED }, 0.5
policy.exec, policy.output = { ETCD, "--logger=zap" }, { [DIR .. "/etcd.env"] = "env" }
policy.etcd.data_dir, policy.etcd.connect_timeout, policy.etcd.probe_timeout = DIR .. "/data", 1, 2
policy.etcd.extra = { ETCD_LOG_LEVEL = "error" }
if policy.backup then policy.backup.to = directory { path = BACKUPS } end
policy.keep = policy.keep or {}
policy.keep.interval, policy.keep.lease, policy.keep.restart = 10 / SPEED, 4, { 0.2, 1 }
policy.keep.stop_timeout = 4
policy.keep.listen = ADDRESS .. ":%d"
return policy
]]

---@class AutoScalingNode: ChaosNode
---@field instance table  the simulator's last word on it
---@field cut ChaosCut?
---@field isolated boolean?  if it is impaired, it keeps running, and reaches AWS but no other node
---@field impaired_at number?
---@field recovered_at number?

---@class AutoScalingTrial: ChaosTrial
---@field setup AutoScalingSetup
---@field template GroupTemplate
---@field group table  see spec/integration/autoscaling.lua
---@field readings table<string, boolean>
---@field state table  of the simulator
---@field list table  the instance list, for the oracle
---@field misnamed boolean?
---@field void string?  why the faults alone have cost quorum
---@field rollout_began number?  when the refresh or update that is in progress began
local trial = { SPEED = SPEED }

---@param node AutoScalingNode
function trial:write_policy(node)
	local text = self.template.policy:gsub('hook = "', self.misnamed and "%0wrong-" or "%0")
	world.write(node.dir .. "/policy.lua", POLICY:format(text, SPEED, world.etcd, node.dir, node.address,
		self.fleet.share:path(node.name) .. "/backups", fleet.STATUS_PORT))
end

local function add_node(self, instance)
	local node = self.fleet:node(instance.id)
	assert(node.address == instance.address, "the simulator and the network disagree on an address")
	node.env, node.static_list, node.off = self.group:environment(instance, node.dir), self.list, true
	node.env.GOMAXPROCS, node.env.GOGC = "1", "400"
	function node.command_line(command, ...)
		local program = command == "supervise" and { world.binary, "lua", HASTY, tostring(SPEED) } or { world.binary }
		return lists.concat(program, { command, node.dir .. "/policy.lua", ... })
	end
	self:write_policy(node)
	return node
end

-- Does what the user data does after it has enabled the service.
local function signal(self, node)
	local function gone() return not node.instance.powered end
	self:await(function() return gone() or not node.instance.impaired and self.world:health(node.name) end, math.huge)
	if gone() then return end
	local finish = self.template.gate and self.fleet:spawn(node, "finish", "--gate", "--timeout", tostring(GATE_TIMEOUT))
		or self.fleet:spawn(node, "finish")
	self:await(function() return finish.done end, math.huge)
	if not gone() then self.group:control("signal", { id = node.name, success = finish.done.status == 0 }) end
end

local function keep_running(self, node)
	local service = node.service
	if not service then
		self.fleet:start(node)
		if self:is_active "update" then self:background(signal, self, node) end
	elseif service.done and service.done.status ~= 0 and task.now() - node.started > RESTART_DELAY then
		assert(service.done.status ~= 2, service:log())
		node.finish = nil
		self.fleet:start(node)
	elseif self.fleet.command == "run" and not node.finish and fleet.etcd(node) then
		node.finish = self.fleet:spawn(node, "finish")
	end
end

local function follow_instance(self, node)
	local instance = node.instance
	local impaired = instance.powered and instance.impaired
	if node.service and not instance.powered then
		invariants.before_power_off(self, node)
		self.fleet:power_off(node)
	end
	if impaired and not node.cut then
		node.cut, node.impaired_at = self.fleet:partition(node), task.now()
		if not node.isolated then self.fleet:pause(node) end
	elseif node.cut and not impaired then
		self.fleet:mend(node.cut)
		self.fleet:resume(node)
		node.cut, node.impaired_at, node.isolated, node.recovered_at = nil, nil, nil, task.now()
	end
	node.ending = instance.powered and instance.lifecycle:find "^Terminat" ~= nil or nil
	if instance.powered and not impaired then keep_running(self, node) end
end

local function describe(event)
	local words = { event.kind }
	for _, key in ipairs(tables.sorted(event)) do
		local shown = key ~= "kind" and key ~= "index" and key ~= "time"
		words[#words + 1] = shown and ("%s=%s"):format(key, json.encode(event[key]):gsub('"', "")) or nil
	end
	return table.concat(words, " ")
end

local function follow_group(self)
	local seen = 0
	while true do
		local state = self.group:state(seen)
		self.state, self.list.desired = state, state.desired
		for i, instance in ipairs(state.instances) do
			local node = self.fleet.nodes[instance.id] or add_node(self, instance)
			node.instance = instance
			self.list.instances[i] = { name = instance.id, state = instance.ec2_state == "terminated" and "dead" or "live" }
		end
		local rolling = self:is_active "refresh" or self:is_active "update"
		self.rollout_began = rolling and (self.rollout_began or task.now()) or nil
		for _, event in ipairs(state.events) do
			seen = event.index
			if event.code ~= "ValidationError" and event.code ~= "Unavailable" then self:log("aws: %s", describe(event)) end
			invariants.event(self, event)
		end
		for _, node in ipairs(self.fleet.nodes) do follow_instance(self, node) end
		task.sleep(POLL)
	end
end

---@param rollout "refresh"|"update"
---@return boolean
function trial:is_active(rollout)
	local status = (self.state[rollout] or {}).status or ""
	return status == "Pending" or status:find "InProgress$" ~= nil or status:find "IN_PROGRESS$" ~= nil
end

---Returns the nodes whose instances are running and not impaired.
---@return AutoScalingNode[]
function trial:working()
	return self.fleet:select(function(node)
		return node.instance and node.instance.powered and not node.instance.impaired
	end)
end

---(waits) Creates the group, and follows it from now on.
function trial:create_group()
	local setup, template = self.setup, templates.read(self.setup.template)
	self.template, self.misnamed, self.list = template, setup.misnamed, { instances = {} }
	self.group = autoscaling.start(HOST, self.world.root)
	self:defer(function() self.group:stop() end)
	self.readings = generator.readings(setup, tables.sorted(self.group:control "readings"))
	self:log("readings: %s", table.concat(lists.filter(tables.sorted(self.readings), function(name)
		return self.readings[name]
	end), " "))
	self.group:create {
		size = setup.size, hooks = json.list(template.hooks), allowed_actions = template.actions, speed = SPEED,
		seed = setup.aws, readings = self.readings, draining = setup.draining and DRAINING or 0,
		health_check_grace_period = template.grace_period, address_prefix = self.fleet.network.range .. ".",
		timing = { rollout_timeout = ROLLOUT_TIMEOUT },
		tags = template.update and { ["aws:cloudformation:stack-name"] = "etcd" },
	}
	self.state = self.group:state(0)
	self:background(follow_group, self)
end

return trial
