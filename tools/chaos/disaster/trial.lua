-- One run of a sequence: the nodes, the store, the clients and the history, and the checks that follow every step.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.disaster.client"
local fleet = require "tools.chaos.disaster.fleet"
local history = require "tools.chaos.disaster.history"
local invariants = require "tools.chaos.disaster.invariants"
local json = require "core.json"
local serving = require "tools.chaos.disaster.serving"
local store = require "tools.chaos.disaster.store"
local task = require "core.task"
local workload = require "tools.chaos.disaster.workload"
local world = require "spec.integration.world"

local trial = {}

-- These pace a sequence, and no check depends on them: a step that comes early is just another interleaving.
local QUIET, SETTLE_TIMEOUT = 1.5, 12 -- seconds

---@class DisasterTrial
---@field setup DisasterSetup
---@field fleet DisasterFleet
---@field store DisasterStore
---@field history DisasterHistory
---@field origins table<string, DisasterOrigin>  by cluster ID
---@field owners table<DisasterEntry, string>  cluster IDs
---@field recovering {node: DisasterNode, origin: DisasterOrigin}?  the `recover` that is running
---@field orders table<DisasterNode|string, string>  each node's last ordered successor, and what each of those replaces
---@field cancelled table<string, true>  the successors of cancelled orders
---@field tasks table<DisasterNode|string, Task>
---@field skipped Writes?  what a diverged member lacks, while a majority contradicts it
---@field auth boolean?  authentication was enabled
---@field violation Violation?  the first
---@field began number
local Trial = {}
Trial.__index = Trial

---@param format string
function Trial:log(format, ...)
	io.stderr:write(("%6.1f  "):format(task.now() - self.began), format:format(...), "\n")
end

---Records a violation, which `check` raises. Background tasks cannot raise it themselves.
---@param violation Violation?
function Trial:report(violation)
	self.violation = self.violation or violation
end

local function background(self, body, node)
	return task.spawn(function()
		local ok, message = xpcall(body, debug.traceback, self, node)
		if not ok then self:report { kind = "error", message = message } end
	end)
end

---@return DisasterNode[]
function Trial:serving()
	return self.fleet:select(function(node) return node.serving and self.history.timelines[node.cluster] end)
end

function Trial:scan_store()
	self.store:scan(function(backup)
		local timeline = self.history.timelines[backup.cluster]
		if timeline then timeline.recorded, timeline.origin.saved = true, true end
		if timeline and timeline.origin.drill then
			self:report(invariants.violation("6 (a drill wrote to the store)", "the store holds %s", backup.name))
		end
		if timeline and timeline.corrupt then return "CORRUPT alarm" end
		for number in pairs(self.skipped or {}) do
			if self.history.acknowledged[number] == backup.cluster and not backup.writes[number] then
				return "diverged member"
			end
		end
	end)
end

---Raises the first violation, if there is one.
function Trial:check()
	self:scan_store()
	self:report(invariants.good_backup_remains(self.store.backups))
	if self.violation then error(self.violation, 0) end
end

---(waits) Returns the first true value of `condition`, or nil after the timeout.
---@param condition fun(): any
---@param seconds number
---@return any
function Trial:await(condition, seconds)
	local deadline = task.now() + seconds
	repeat
		self:check()
		local value = condition()
		if value then return value end
		task.sleep(0.2)
	until task.now() > deadline
end

-- Returns a cluster with quorum that the node can find and can prove to be the successor of its own.
local function visible_successor(self, node)
	local old = self.history.timelines[node.holds]
	for _, other in ipairs(self:serving()) do
		local timeline = self.history.timelines[other.cluster]
		local provable = timeline.cause == "recover" and timeline.parent == old
			or timeline.recorded and self.fleet:has_store(node)
		local visible = node.sees[other.name] and self.fleet:reaches(node, other) and not timeline.origin.drill
		if visible and provable and history.descends(timeline, old) and client.writes(other) then
			return timeline
		end
	end
end

-- Returns the successor that the node has recorded for its data.
local function recorded_successor(self, node)
	local record = json.decode(world.read(node.data .. ".state/superseded.json") or "")
	return record and record.cluster_id == node.holds and self.history.timelines[record.by] or nil
end

local function has_decided(self, node)
	return node.cluster or not fleet.running(node) or recorded_successor(self, node)
end

local function is_isolated(self, node)
	local network = self.fleet.site.network
	return not self.fleet:select(function(other)
		return other.name ~= node.name and other.cluster == node.cluster and not other.clone
			and (network:reaches(node.address, other.address) or network:reaches(other.address, node.address))
	end)[1]
end

---Records that a fault may have cost the clusters of these nodes their quorum. That of an isolated node keeps it.
---@param nodes DisasterNode[]
function Trial:disturb(nodes)
	for _, node in ipairs(nodes) do
		local timeline = self.history.timelines[node.cluster]
		if timeline and (node.steady or not timeline.steady_since or not is_isolated(self, node)) then
			timeline.disturbed_at, timeline.steady_since, timeline.answering_since = task.now(), nil, nil
			for _, other in ipairs(self.fleet.nodes) do other.steady = other.steady ~= timeline and other.steady or nil end
		end
	end
end

---(waits) Applies a fault to these nodes.
---@param nodes DisasterNode[]
---@param fault fun()
function Trial:inject(nodes, fault)
	local before = {}
	for i, node in ipairs(nodes) do
		before[i] = { name = node.name, address = node.address, cluster = node.cluster, steady = node.steady }
	end
	self:disturb(nodes)
	fault()
	self:disturb(before)
	for _, node in ipairs(self.fleet.nodes) do node.serving = node.steady and node.serving end
end

---Starts the service on the nodes where it is not running.
---@param nodes DisasterNode[]
---@param ... string  arguments of the service's command
function Trial:start(nodes, ...)
	local successors = {}
	for _, node in ipairs(nodes) do
		successors[node] = not fleet.running(node) and not ... and visible_successor(self, node) or nil
	end
	for _, node in ipairs(nodes) do
		if not fleet.running(node) then
			self:stop { node }
			node.started, node.service = task.now(), self.fleet:spawn(node, self.setup.command, ...)
			self.tasks[node] = background(self, workload.write, node)
		end
	end
	for node, successor in pairs(successors) do
		local old = node.holds
		self:await(function() return has_decided(self, node) end, SETTLE_TIMEOUT)
		if old and node.cluster == old and visible_successor(self, node) then node.superseded[old] = successor end
	end
end

---Cuts the power of the nodes.
---@param nodes DisasterNode[]
function Trial:stop(nodes)
	self:scan_store()
	self:inject(nodes, function()
		for _, node in ipairs(nodes) do
			if self.tasks[node] then self.tasks[node]:cancel() end
			if node.cluster then self.skipped = nil end
			self.tasks[node] = nil
		end
		for _, node in ipairs(nodes) do self.fleet:kill(node) end
	end)
end

-- Returns where a process and its children are waiting.
local function whereabouts(pid)
	local function proc(name) return (world.read(("/proc/%s/%s"):format(pid, name)) or ""):gsub("%s+$", "") end
	local lines = { ("%s\n%s\n%s"):format(proc "stat", proc "syscall", proc "stack") }
	for child in proc(("task/%s/children"):format(pid)):gmatch "%d+" do table.insert(lines, whereabouts(child)) end
	return table.concat(lines, "\n")
end

---(waits) Waits for a command. Returns its exit status, its stdout, and all of its output.
---@param run table
---@param text string  its arguments
---@param seconds number  on an idle machine
---@return integer, string, string
function Trial:await_command(run, text, seconds)
	local ended, status = pcall(run.exit, run, seconds)
	if not ended then
		error(invariants.violation("5 (a command hangs)", "%s$ %s\n%s%s", run.name, text, run:log(), whereabouts(run.pid)), 0)
	end
	self:log("%s$ %s: status %d %s", run.name, text, status, run:log():match "([^\n]*)\n*$")
	return status, run:stdout(), run:stdout() .. run:log()
end

---(waits) Runs an etcd-bootstrap command on a node. Returns its exit status, its stdout, and all of its output.
---@param node DisasterNode
---@param ... string  the command and its arguments
---@return integer, string, string
function Trial:command(node, ...)
	return self:await_command(self.fleet:spawn(node, ...), table.concat({ ... }, " "), 30)
end

local function without_nulls(value)
	if value == json.null then return nil end
	for key, field in pairs(type(value) == "table" and value or {}) do value[key] = without_nulls(field) end
	return value
end

---(waits) Returns the output of `diagnose --json` on a node, without its null fields.
---@param node DisasterNode
---@return table
function Trial:diagnose(node)
	local run = self.fleet:spawn(node, "diagnose", "--json")
	run:exit(30)
	local report = assert(json.decode(run:stdout()), "diagnose printed no JSON: " .. run:log())
	local advice = table.concat(report.advice, " | ")
	self:log("%s$ diagnose: %s", node.name, advice)
	if os.getenv "BINARY" and not report.successor and not report.fork and advice:find("--rejoin --yes", 1, true) then
		report.successor = { responds = not advice:find("--override superseded", 1, true) } -- 0.3.0 has only the text
	end
	return without_nulls(report)
end

local function note_superseded(self, node)
	local successor = node.service and not node.cluster and recorded_successor(self, node)
	if successor then node.superseded[node.holds] = successor end
end

-- Returns a string that changes when anything happens, and whether every running node serves.
local function activity(self)
	local parts, complete = {}, true
	for _, node in ipairs(self.fleet:select(fleet.running)) do
		local finishing = node.finish and not node.finish.done
		local _, lines = node.service:log():gsub("etcd%-bootstrap: ", "")
		table.insert(parts, ("%s %s %s %s %d"):format(node.name, node.cluster, node.serving, finishing, lines))
		complete = complete and node.serving and not finishing
	end
	return table.concat(parts, ";"), complete
end

-- A cluster must never lose what it acknowledged, which it would if a new one reused its ID.
local function check_data(self, node)
	local timeline = self.history.timelines[node.cluster]
	if not timeline or node.diverged then return end
	local expected = self.history:expected(timeline)
	local writes = client.writes(node)
	local lost = writes and node.cluster == timeline.id and self.history:lost(writes, expected) or {}
	if lost[1] and not timeline.rolled_back then
		self:report(invariants.violation("1 (writes vanished)", "cluster %s lacks %d of its acknowledged writes on node %s",
			timeline.id, #lost, node.name))
	end
	for _, number in ipairs(lost) do self.history.excused[number] = true end
end

---(waits) Lets the nodes react until all of them serve or nothing changes any more, then checks their data.
function Trial:settle()
	local last, since
	self:await(function()
		local current, complete = activity(self)
		if current ~= last then last, since = current, task.now() end
		return task.now() - since > (complete and 0.3 or QUIET)
	end, SETTLE_TIMEOUT)
	for _, node in ipairs(self:serving()) do check_data(self, node) end
	for _, node in ipairs(self.fleet.nodes) do note_superseded(self, node) end
	self.fleet:reclaim_space()
	serving.check(self)
	self:check()
end

---(waits) Returns whether the listed nodes are the voters of one cluster that has no alarm and takes writes.
---@return boolean
function Trial:healthy()
	local nodes = self.fleet:listed()
	for _, node in ipairs(nodes) do
		if not node.serving or node.cluster ~= nodes[1].cluster then return false end
	end
	local list, alarms = client.call(nodes[1], "cluster/member/list", {}), client.alarms(nodes[1])
	return list ~= nil and #list.members == #nodes and alarms ~= nil and not alarms[1]
end

---(waits) Bootstraps the cluster and takes its first backup, so that there is always something to restore.
function Trial:bootstrap()
	self:start(self.fleet:fill())
	self.tasks.watcher = background(self, workload.watch)
	self.tasks.monitor = background(self, serving.monitor)
	assert(self:await(function() return self:healthy() end, 120), "the first cluster did not become healthy")
	assert(self:await(function() return self:command(self.fleet.nodes.a, "backup") == 0 end, 30), "cannot take a backup")
	assert(not self.setup.name or self:await(function() return self.owners.name end, 60), "the name was not registered")
	self:settle()
end

---Stops everything. Returns the end of every process's log.
---@return string
function Trial:close()
	for _, running in pairs(self.tasks) do running:cancel() end
	local logs = self.fleet.world:tails()
	self.fleet:close()
	return logs
end

---@param setup DisasterSetup
---@return DisasterTrial
function trial.new(setup)
	local nodes = fleet.new(setup)
	local self = setmetatable({ setup = setup, fleet = nodes, store = store.new(nodes.site.share.directory .. "/backups"),
		history = history.new(), origins = {}, owners = {}, orders = {}, cancelled = {}, tasks = {},
		began = task.now() }, Trial)
	self:log("%s on etcd %s in %s", world.binary, world.etcd_version(), nodes.world.root)
	return self
end

return trial
