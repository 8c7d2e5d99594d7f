-- The methods of a disaster trial, which keep its history in step with the faults, and the checks after every step.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.client"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local history = require "tools.chaos.scenarios.disaster.history"
local invariants = require "tools.chaos.scenarios.disaster.invariants"
local inventory = require "tools.chaos.scenarios.disaster.inventory"
local json = require "core.json"
local processes = require "tools.chaos.processes"
local serving = require "tools.chaos.scenarios.disaster.serving"
local task = require "core.task"
local workload = require "tools.chaos.scenarios.disaster.workload"
local world = require "spec.integration.world"

-- These pace a sequence, and no check depends on them: a step that comes early is just another interleaving.
local QUIET, SETTLE_TIMEOUT = 1.5, 12 -- seconds

---@class DisasterTrial: ChaosTrial
---@field setup DisasterSetup
---@field size integer  of production
---@field entries DisasterEntries
---@field store_state ShareState  for new nodes
---@field store DisasterStore
---@field history DisasterHistory
---@field origins table<string, DisasterOrigin>  by cluster ID
---@field owners table<DisasterEntry, string>  cluster IDs
---@field recovering {node: DisasterNode, origin: DisasterOrigin}?  the `recover` that is running
---@field orders table<DisasterNode|string, string>  each node's last ordered successor, and what each of those replaces
---@field cancelled table<string, true>  the successors of cancelled orders
---@field orphan {node: DisasterNode, successor: string, since: number}?  see ordered.note_orphan
---@field uncancelled {successor: string, revision: integer}?  the recorded timeline that a `--cancel` was refused for
---@field followers table<DisasterNode, true>?  see ordered.followers; as of the last advised restore or recovery
---@field writers table<DisasterNode, Task>
---@field skipped Writes?  what a diverged member lacks, while a majority contradicts it
---@field auth boolean?  authentication was enabled
local Trial = {}

---@return DisasterNode[]
function Trial:listed()
	return self.fleet:select(function(node) return node.listed end)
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

function Trial:inspect()
	self:scan_store()
	self:report(invariants.good_backup_remains(self.store.backups))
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
	local network = self.fleet.network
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
			self.fleet:start(node, ...)
			self.writers[node] = self:background(workload.write, self, node)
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
			if self.writers[node] then self.writers[node]:cancel() end
			if node.cluster then self.skipped = nil end
			self.writers[node] = nil
		end
		self.fleet:power_off(nodes)
		for _, node in ipairs(nodes) do node.cluster, node.serving, node.token = nil, nil, nil end
	end)
end

---(waits) Empties the disk of a stopped node.
---@param node DisasterNode
function Trial:wipe(node)
	self.fleet:wipe(node)
	node.holds, node.blank, node.forked, node.order, node.asides, node.superseded = nil, nil, nil, nil, nil, {}
end

---(waits) Ends every pause, store outage and cut, except the firewall of a staging node.
function Trial:heal()
	self.store_state = "up"
	self.fleet:heal()
end

-- Returns where a process and its children are waiting.
local function whereabouts(root)
	local parts = {}
	for _, pid in ipairs(processes.tree(root)) do
		for _, name in ipairs { "stat", "syscall", "stack" } do table.insert(parts, processes.read(pid, name)) end
	end
	return table.concat(parts)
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

-- Deletes the WAL files of data that was moved aside, because each takes 64 MB.
local function reclaim_space(self, node)
	for _, aside in ipairs(self.world:asides(node.name)) do
		local wal = ("%s/%s/wal"):format(node.data, aside)
		for _, file in ipairs(fs.list(wal) or {}) do fs.remove(wal .. "/" .. file) end
	end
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
	for _, node in ipairs(self.fleet.nodes) do reclaim_space(self, node) end
	serving.check(self)
	self:check()
end

---(waits) Returns whether the listed nodes are the voters of one cluster that has no alarm and takes writes.
---@return boolean
function Trial:healthy()
	local nodes = self:listed()
	for _, node in ipairs(nodes) do
		if not node.serving or node.cluster ~= nodes[1].cluster then return false end
	end
	local list, alarms = client.call(nodes[1], "cluster/member/list", {}), client.alarms(nodes[1])
	return list ~= nil and #list.members == #nodes and #nodes == self.size and alarms ~= nil and not alarms[1]
end

---(waits) Bootstraps the cluster and takes its first backup, so that there is always something to restore.
function Trial:bootstrap()
	self:start(inventory.fill(self))
	self:background(workload.watch, self)
	self:background(serving.monitor, self)
	assert(self:await(function() return self:healthy() end, 120), "the first cluster did not become healthy")
	assert(self.fleet.command == "run" or self:await(function()
		self:scan_store()
		return self.store.backups[1]
	end, 60), "the coordinator did not take its first backup")
	assert(self:await(function() return self:command(self.fleet.nodes.a, "backup") == 0 end, 30), "cannot take a backup")
	assert(not self.setup.name or self:await(function() return self.owners.name end, 60), "the name was not registered")
	self:settle()
end

return Trial
