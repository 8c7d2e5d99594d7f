-- The methods of a mistakes trial: its writers, and the checks of a mistake.
--
-- No check depends on the machine's speed: it either waits long for a condition, or rests on refused connections.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local exceptions = require "tools.chaos.scenarios.mistakes.exceptions"
local files = require "tools.chaos.scenarios.mistakes.files"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local http = require "core.http"
local lists = require "tools.chaos.lists"
local policies = require "config.load"
local policy = require "tools.chaos.scenarios.mistakes.policy"
local task = require "core.task"
local world = require "spec.integration.world"

local TIMEOUT = tonumber(os.getenv "CHAOS_TIMEOUT") or 60 -- seconds for whatever must happen
local BUSY_LOAD = 12 -- above this load average, the timeout grows in proportion
local WRITE_INTERVAL, SLOW = 0.4, 1 -- seconds
local ACTIONS = { reload = "reload", restart = "stop", power = "power_off" } -- the fleet's methods
-- These only give a mistake the time to do harm.
local QUIET, SETTLE_TIMEOUT = 1.5, 12 -- seconds

---@class MistakesTrial: ChaosTrial
---@field setup MistakesSetup
---@field cluster string?  its ID
---@field acknowledged integer[]
---@field written integer  the number of the last write that was sent
---@field outage boolean  two members may be down at once
local Trial = {}

local function report(self, kind, format, ...)
	self:report { kind = ("8 (%s)"):format(kind), message = format:format(...) }
end

-- Two members were down at once if one refused a connection between two refusals by the other.
local function note_refusal(self, node, sent)
	for _, other in ipairs(self.fleet.nodes) do
		local refusal = other ~= node and node.down_since and other.refusal
		local between = refusal and refusal[1] > node.down_since and refusal[2] < sent
		if between and not self.outage then
			report(self, "quorum lost", "etcd was down on %s and %s at once", node.name, other.name)
		end
	end
	node.refusal = not self.outage and { sent, task.now() } or nil
	node.down_since = node.down_since or task.now()
end

local function write(self, node)
	self.written = self.written + 1
	local number, sent = self.written, task.now()
	local cluster, message = client.put(node, number)
	if task.now() - sent > SLOW then node.slow_at = task.now() end
	node.error = not cluster and message or nil
	if not cluster and message:lower():find "connection refused" then return note_refusal(self, node, sent) end
	node.down_since = nil
	if not cluster then return end
	self.cluster, node.written_at = self.cluster or cluster, sent
	table.insert(self.acknowledged, number)
	if cluster ~= self.cluster then
		report(self, "writes lost", "%s acknowledged a write for cluster %s, not %s", node.name, cluster, self.cluster)
	end
end

-- Returns what the node's supervisor has logged since the last call.
local function news(node)
	local log = node.service:log()
	local from = node.log_of == node.service and node.log_length or 0
	node.log_of, node.log_length = node.service, #log
	local lines = {}
	for line in log:sub(from + 1):gmatch "etcd%-bootstrap: ([^\n]*)" do table.insert(lines, line) end
	return lines
end

-- On an overloaded machine, a probe can run into the correct policy's timeout while our open connection still works.
local function note_probe(node, line)
	if line:find "^info: %l+: .-local etcd" then
		node.timed_out = line:find " within [1-9]%d* s" or line:find " timed out after [1-9]%d* s"
	end
end

-- A node that starts after the others have quorum joins from a wrong data directory. It leaves that directory only if
-- they have quorum at its next start too, so it needs a restart of its own after one of all nodes.
local function note_relocation(node, line)
	node.relocated = node.relocated or line:find "joins without that data"
	node.needs_restart = node.needs_restart or node.relocated and line:find "starting etcd as it last ran, because"
end

---Copies the supervisors' logs to ours, and reports a healthy etcd that was killed.
function Trial:inspect()
	for _, node in ipairs(self.fleet.nodes) do
		for _, line in ipairs(node.service and news(node) or {}) do
			self:log("%s: %s", node.name, line:sub(1, 400))
			self.active_at = task.now()
			node.complained = node.complained or line:find "^warn" or line:find "^error"
			node.needs_restart = node.needs_restart or line:find "restart the service" or line:find "a restart of the service"
			note_relocation(node, line)
			note_probe(node, line)
			local slow = node.timed_out or task.now() - (node.slow_at or -math.huge) <= SETTLE_TIMEOUT
			if line:find "local etcd is hung" and not slow then
				report(self, "healthy etcd killed", "%s: %s", node.name, line)
			end
		end
	end
end

-- By how much a second counts for less while the machine is overloaded.
local function slowdown()
	return math.max(1, tonumber(world.read("/proc/loadavg"):match "%S+") / BUSY_LOAD)
end

---(waits) Raises a violation of this kind unless the condition comes true.
---@param kind string
---@param condition fun(): any, string?
function Trial:expect(kind, condition)
	local began, waited = task.now(), 0
	local value, reason
	while not value and waited < TIMEOUT do
		value, reason = self:await(condition, 1)
		waited = waited + 1 / slowdown()
	end
	if not value then report(self, kind, "after %.0f s, %s", task.now() - began, reason) end
	self:check()
end

---(waits) Lets the supervisors react, for at least this long.
---@param seconds number
function Trial:settle(seconds)
	local earliest = task.now() + seconds
	self:await(function() return task.now() > math.max(earliest, self.active_at + QUIET) end, SETTLE_TIMEOUT)
end

---(waits) Expects the cluster to acknowledge a new write.
function Trial:expect_quorum()
	local since = task.now()
	self:expect("quorum lost", function()
		local errors = {}
		for i, node in ipairs(self.fleet.nodes) do
			if (node.written_at or 0) > since then return true end
			errors[i] = ("%s: %s"):format(node.name, node.error)
		end
		return false, "no member takes writes: " .. table.concat(errors, "; ")
	end)
end

local function node_health(node, since)
	if (node.written_at or 0) < since then return false, "takes no writes: " .. tostring(node.error) end
	local metrics = fleet.page(node, "/readyz") and fleet.page(node, "/metrics")
	if not metrics then return false, "is not ready" end
	local problem = metrics:match "\netcd_bootstrap_(pending_restart 1)"
		or metrics:match "\netcd_bootstrap_(policy_valid 0)"
	return not problem, problem and "reports " .. problem
end

local function health(self, since)
	local nodes = self.fleet.nodes
	for _, node in ipairs(nodes) do
		local healthy, reason = node_health(node, since)
		if not healthy then return false, node.name .. " " .. reason end
	end
	local list, alarms, voters = client.call(nodes[1], "cluster/member/list", {}), client.alarms(nodes[1]), 0
	for _, member in ipairs(list and list.members or {}) do voters = voters + (member.isLearner and 0 or 1) end
	if voters ~= #nodes or #list.members ~= #nodes then return false, ("the cluster has %d voters"):format(voters) end
	return alarms and not alarms[1], "the cluster has an alarm"
end

-- Some corrections, such as that of a port, take effect only at a restart. The operator does as the log says.
local function restart_if_asked(self)
	local asking = self.fleet:select(function(node) return node.needs_restart end)
	if not asking[1] then return end
	self.outage = true
	self:apply("restart", asking)
end

---(waits) Expects three voters without an alarm or a pending restart, each of which holds every acknowledged write.
---@param kind string
function Trial:expect_health(kind)
	local since = task.now()
	self:expect(kind, function()
		restart_if_asked(self)
		return health(self, since)
	end)
	self.outage = false
	for _, node in ipairs(self.fleet.nodes) do
		local count, writes, lost = #self.acknowledged, nil, 0
		self:expect(kind, function()
			writes = client.writes(node)
			return writes, node.name .. " serves no reads"
		end)
		for i = 1, count do lost = lost + (writes[self.acknowledged[i]] and 0 or 1) end
		if lost > 0 then report(self, "writes lost", "%s lacks %d of %d acknowledged writes", node.name, lost, count) end
	end
	self:check()
end

-- A policy that does not load shows in the metrics, and a member that is down in the log or at /readyz.
local function visibility(nodes, invalid, elsewhere)
	for _, node in ipairs(nodes) do
		if invalid and not (fleet.page(node, "/metrics") or ""):find "\netcd_bootstrap_policy_valid 0" then
			return false, node.name .. " does not report its invalid policy"
		end
		local unreported = node.down_since and not elsewhere and not node.complained
			and (fleet.page(node, "/readyz") or not fleet.page(node, "/livez"))
		if unreported then return false, node.name .. " is down, and does not report that" end
	end
	return true
end

-- A supervisor saves a replaced binary at its next pass. A power cut before that would leave no binary to return to.
local function has_saved_binary(nodes)
	return lists.all(nodes, function(node) return fs.stat(node.dir .. "/data.state/etcd.previous") end)
end

---(waits) Reloads, restarts or power-cycles the nodes, all at once. A service that has exited is started.
---@param action "reload"|"restart"|"power"
---@param nodes ChaosNode[]
function Trial:apply(action, nodes)
	self:check()
	self:log("-- %s", action)
	self.outage = self.outage or action ~= "reload" and #nodes > 1
	for _, node in ipairs(nodes) do node.needs_restart = nil end
	self.fleet[ACTIONS[action]](self.fleet, nodes)
	self.fleet:start(nodes)
end

---(waits) Makes a mistake, applies it, undoes it, and checks each stage.
---@param step MistakeStep
function Trial:play(step)
	local nodes = self.fleet:list(step.nodes)
	for _, node in ipairs(nodes) do
		node.complained, node.relocated = nil, nil
		files.make_mistake(self, node, step)
	end
	if step.kind == "etcd" or step.target == "bin/etcd" then
		self:await(function() return has_saved_binary(nodes) end, TIMEOUT)
	end
	local invalid, visible = not policies.load(nodes[1].dir .. "/policy.lua"), true
	local reason, elsewhere
	local function shows() return visibility(nodes, invalid, elsewhere) end
	for _, action in ipairs(step.actions) do
		reason, elsewhere = exceptions.outage(self.setup, step, action)
		local ordered = #nodes > 1 and reason
		if ordered then self:log("-- an outage is allowed: %s", ordered) end
		self.outage = self.outage or ordered and true
		self:apply(action, nodes)
		self:settle(action == "reload" and not invalid and policy.HUNG_AFTER + 2 * QUIET or QUIET)
		if not ordered then self:expect_quorum() end
		visible = visible and self:await(shows, QUIET)
	end
	if not visible then self:expect("not visible", shows) end
	self:log "-- the mistake is undone"
	for _, node in ipairs(nodes) do files.correct(self, node) end
	self:apply(step.undo, nodes)
	self:settle(QUIET)
	self:expect_health "undoing is not enough"
end

local function has_backup(self)
	local names = fs.list(self.world.root .. "/backups") or {}
	return lists.any(names, function(name) return name:find "%.db" end), "there is no backup"
end

---(waits) Bootstraps the cluster, starts the writers and waits for the first backup.
function Trial:bootstrap()
	self.acknowledged, self.written, self.outage = {}, 0, true
	files.create_nodes(self)
	for _, node in ipairs(self.fleet.nodes) do
		self.fleet:start(node)
		self:background(function()
			local _ <close> = http.hold()
			while true do
				write(self, node)
				task.sleep(WRITE_INTERVAL)
			end
		end)
	end
	self:expect_quorum()
	if self.setup.auth then
		self:expect("bootstrap", function()
			client.enable_auth(self.fleet.nodes[1])
			return self.fleet.nodes[2].token, "authentication is not enabled"
		end)
	end
	self:expect("bootstrap", function() return has_backup(self) end)
	self:expect_health "bootstrap"
end

return Trial
