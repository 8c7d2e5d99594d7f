-- The methods of a membership trial: each node's service manager, the provider, the limit on lost disks, and the
-- playing of a schedule. Nothing here is random.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local faults = require "tools.chaos.scenarios.membership.faults"
local fleet = require "tools.chaos.fleet"
local fs = require "core.fs"
local generator = require "tools.chaos.scenarios.membership.generator"
local json = require "core.json"
local lists = require "tools.chaos.lists"
local settings = require "tools.chaos.settings"
local tables = require "util.tables"
local task = require "core.task"
local world = require "spec.integration.world"

local POLL, RESTART = 0.03, 0.3 -- seconds; the service manager's interval, and its delay before a restart
local CONDITION_TIMEOUT = 12 -- seconds until an act that waits for a condition takes place anyway

---@class MembershipNode: ChaosNode
---@field slot integer
---@field off_until number  infinite before its first boot, and while an act works on its disk
---@field gone boolean?  it was terminated
---@field since integer?  when, if the provider reports that
---@field has_successor boolean?  it is being replaced launch-first
---@field leaving boolean?  the provider reports that
---@field untagged boolean?  it was terminated, and the provider finds it only by its ID
---@field no_etcd boolean?  its `run` works, but its etcd never starts
---@field configured boolean?  that `run` has succeeded

---@class MembershipTrial: ChaosTrial
---@field setup MembershipSetup
---@field supervised boolean
---@field slots MembershipNode[]  the current nodes
---@field dead MembershipNode[]  that the provider still lists
---@field forgotten string[]  the names of the other terminated nodes
---@field evictions table[]  the processes of `evict`
---@field listed integer  how many slots the provider knows
---@field destroyed table<string, true>  the nodes whose disks were lost since the cluster was last healthy
---@field node_options fun(node: MembershipNode): table  for World:boot
---@field call ChaosCall  on any node that responds
local Trial = {}

local function is_powered(node) return not node.gone and task.now() >= node.off_until end
local function has_failed(run) return run and run.done and run.done.status ~= 0 end

-- `run` becomes etcd, and `finish` follows it. When the one exits or the other fails, both are started again.
local function manage_service(self, node)
	while not node.gone and not node.configured do
		if is_powered(node) then
			self.fleet:start(node, node.no_etcd and "--no-exec" or nil)
			node.finish = not self.supervised and not self.setup.no_finish and self.fleet:spawn(node, "finish") or nil
			while fleet.running(node) and not has_failed(node.finish) and is_powered(node) do task.sleep(POLL) end
			if has_failed(node.finish) then self:log("%s: finish exited with status %d", node.name, node.finish:exit()) end
			node.configured = node.no_etcd and node.run.done and not has_failed(node.run)
			self.fleet:power_off(node)
			task.sleep(RESTART)
		else
			task.sleep(POLL)
		end
	end
end

---(waits) Puts a new node into a slot, and returns it. The caller publishes that.
---@param slot integer
---@param options {off: number, address: string?, no_etcd: boolean?}  it boots after `off` seconds
---@return MembershipNode
function Trial:add(slot, options)
	self.created = self.created + 1
	local node = self.fleet:node("m" .. self.created,
		{ address = options.address, volume = self.setup.schedule.volumes and "volume" or nil })
	node.slot, node.off, node.off_until, node.list = slot, true, task.now() + options.off, node.dir .. "/list.json"
	node.host, node.options = self.fleet.network:called(node.name, node.address), self.node_options(node)
	self.slots[slot], node.no_etcd = node, options.no_etcd
	self:background(manage_service, self, node)
	return node
end

---(waits) Cuts a node's power for this many seconds, unless it is off for longer anyway.
---@param node MembershipNode
---@param seconds number
function Trial:power_off(node, seconds)
	node.off_until = math.max(node.off_until < math.huge and node.off_until or 0, task.now() + seconds)
	self.fleet:power_off(node)
end

---(waits) Cuts a node's power, calls `body`, and returns its result. The node boots `seconds` later at the earliest.
---@param node MembershipNode
---@param seconds number
---@param body fun(): any
---@return any
function Trial:while_off(node, seconds, body)
	local earliest = node.off_until < math.huge and node.off_until or 0
	self:power_off(node, math.huge)
	local result = body()
	node.off_until = math.max(earliest, task.now() + seconds)
	return result
end

---(waits) Gives a node the volume of its WAL back. A WAL in its place means that its data was overlooked.
---@param node MembershipNode
function Trial:remount(node)
	if not node.unmounted or node.gone then return end
	self:power_off(node, 0)
	if not node.unmounted then return end -- it was wiped meanwhile
	if self.world:has_log(node.name) then
		self.wrong = self.wrong or node.name .. ": etcd was started without its WAL, as if its disk were empty"
	end
	fleet.remount(node)
	self:log("%s has the volume of its WAL again", node.name)
end

---(waits) Terminates a node. The caller publishes that.
---@param node MembershipNode
---@param act {listed: boolean?, untagged: boolean?}  the provider still knows it; but only by its ID
function Trial:terminate(node, act)
	node.gone, node.untagged = true, act.untagged
	self:power_off(node, 0)
	if act.listed then table.insert(self.dead, node) else table.insert(self.forgotten, node.name) end
end

---(waits) Terminates a node and launches its successor. Returns false if that has happened already.
---@param node MembershipNode
---@param act table  with the options of `terminate` and `add`; with `same`, the address is reused
---@return boolean
function Trial:replace(node, act)
	if node.gone or node.has_successor then return false end
	self:terminate(node, act)
	local new = self:add(node.slot, { off = act.off, address = act.same and node.address or nil, no_etcd = act.no_etcd })
	self:log("%s at %s replaces %s", new.name, new.address, node.name)
	self:publish()
	return true
end

-- Returns whether this disk was promised a vote in a bootstrap, which may have begun without it.
local function is_initial_member(node)
	return (world.read((node.wal or node.data .. "/member/wal") .. "/claim.json") or ""):find '"founding"' ~= nil
end

-- An etcd that is killed at its first start may have removed the claim and not yet written the WAL.
local function has_lost_vote(self, node)
	return not node.unmounted and fs.stat(node.data .. "/member/snap/db") ~= nil and not self.world:has_log(node.name)
		and not is_initial_member(node)
end

---Returns a new set of the disks that count as lost if this one is: those destroyed since the cluster was last healthy,
---those of nodes that may be terminated at any moment, and those that have lost their vote.
---@param node MembershipNode
---@return table<string, true>
function Trial:lost_with(node)
	local lost = { [node.name] = true }
	for name in pairs(self.destroyed) do lost[name] = true end
	for _, other in ipairs(self.slots) do
		lost[other.name] = lost[other.name] or other.ending or has_lost_vote(self, other) or nil
	end
	return lost
end

---@param lost table<string, true>
---@return boolean
function Trial:is_minority(lost)
	return #tables.sorted(lost) <= (#self.slots - 1) // 2
end

---Returns whether a disk may be lost, and counts it as lost if so. A majority of the disks must remain, and every WAL
---while the cluster grows. A disk without a WAL or a vote holds nothing yet.
---@param node MembershipNode
---@return boolean
function Trial:may_destroy(node)
	local has_wal = node.unmounted or self.world:has_log(node.name)
	if not has_wal and not is_initial_member(node) and not has_lost_vote(self, node) then return true end
	local lost = self:lost_with(node)
	if not settings.LOSE and (not self:is_minority(lost) or self.growing and has_wal) then
		self:log("%s is spared: a majority of the disks would be lost", node.name)
		self:count("faults left out", "to keep a majority of the disks")
		return false
	end
	self.destroyed = lost
	if not self:is_minority(lost) then
		self.void = self.void or "a majority of the disks was destroyed: " .. table.concat(tables.sorted(lost), " ")
	end
	return true
end

-- Lost disks no longer count once all nodes are healthy voters.
local function forget_losses(self)
	while true do
		task.sleep(0.3)
		local before, nodes = self.destroyed, { table.unpack(self.slots) }
		if (next(before) or self.growing) and self.fleet:is_converged(nodes) and self.destroyed == before
			and lists.all(nodes, function(node) return self.slots[node.slot] == node end) then
			self.destroyed, self.growing = {}, false
			self:log "all nodes are healthy voters"
		end
	end
end

---@return table[]  the true instance list; before the cluster grows, it has only the first slots
function Trial:instances()
	local list = json.list {}
	local function add(node, state)
		table.insert(list, { id = node.name, name = node.name, state = state, since = node.since,
			address = not (self.setup.ec2 and state == "dead") and node.address or nil,
			tags = not node.untagged and { group = "etcd" } or nil })
	end
	for i = 1, self.listed do add(self.slots[i], self.slots[i].leaving and "leaving" or "live") end
	if self.outgoing then add(self.outgoing, "leaving") end -- its successor already has its slot
	for _, node in ipairs(self.dead) do add(node, "dead") end
	return list
end

---@param instances table[]
---@param options {complete: boolean, lag: number?}
---@return string  the content of a node's list file
function Trial:encode(instances, options)
	return json.encode { instances = instances, desired = self.desired or self.listed, complete = options.complete,
		lag = options.lag or generator.LAG, gone = self.setup.ec2 and "unknown" or "dead",
		forgotten = self.setup.ec2 and self.forgotten or nil }
end

---Gives the true list to every node that has no fault in its list.
function Trial:publish()
	local text = self:encode(self:instances(), { complete = true })
	if self.outgoing then world.write(self.outgoing.list, text) end
	for _, node in ipairs(self.slots) do
		if not node.stale and not node.partial then world.write(node.list, text) end
	end
end

---(waits) Clears every alarm, which needs quorum.
function Trial:disarm()
	fleet.disarm(self.fleet.nodes, self.call)
end

local function play(self, acts)
	for _, act in ipairs(acts) do
		task.sleep(act.after)
		if act.wait then self:await(faults.conditions[act.wait](self, act), act.patience or CONDITION_TIMEOUT, 0.01) end
		task.sleep(act.pause or 0)
		if self.void then return end
		local node = self.slots[act.slot]
		local done = faults.acts[act.kind](self, node, act)
		self:log("%s: %s%s", node.name, generator.describe(act), done and "" or " (did not happen)")
		if generator.FIELDS[act.kind] then self:count("faults", act.kind, done and 1 or 0) end
	end
end

---(waits) Plays the sequences of a schedule concurrently.
---@param sequences table[][]
function Trial:play_all(sequences)
	local players = {}
	self.healed = false
	for i, acts in ipairs(sequences) do players[i] = self:background(play, self, acts) end
	for _, player in ipairs(players) do player:join() end
	self:check()
end

---Calls a function after this many seconds, unless the faults end before.
---@param seconds number
---@param body fun()
function Trial:later(seconds, body)
	table.insert(self.timers, self:background(function()
		task.sleep(seconds)
		body()
	end))
end

---(waits) Ends the faults: every node runs, and gets the true list.
function Trial:heal()
	self.healed, self.listed = true, #self.slots
	for _, timer in ipairs(self.timers) do timer:cancel() end
	self.fleet:heal()
	for _, node in ipairs(self.slots) do
		node.stale, node.partial, node.off_until = nil, nil, 0
		self:remount(node)
	end
	self:publish()
	self:background(function()
		while self.alarmed and self.healed do -- an alarm whose request timed out may still be raised
			self:disarm()
			task.sleep(0.5)
		end
	end)
	self:log "-- the faults stop"
end

---(waits) Creates the nodes, all without power, and starts the writer.
function Trial:create_nodes()
	local size, listed = self.setup.size, self.setup.schedule.listed
	self.slots, self.dead, self.created, self.timers, self.destroyed = {}, {}, 0, {}, {}
	self.forgotten, self.evictions = json.list {}, {}
	self.listed, self.growing, self.supervised = listed, listed < size, self.setup.command == "supervise"
	function self.call(path, body)
		for _, url in ipairs(self.fleet:clients(self.slots)) do
			local response = cluster.call(url, "/v3/" .. path, body, self.world.tls)
			if response then return response end
		end
	end
	for slot = 1, size do self:add(slot, { off = math.huge }) end
	self:publish()
	self:background(forget_losses, self)
	self:start_writer(function() return self.fleet:clients(self.slots) end)
end

return Trial
