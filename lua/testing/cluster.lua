-- cluster.lua - `testing.cluster`: a simulated cluster in virtual time, with its events and queries.
-- The parts of the model are in testing/model/; docs/guides/simulation.md says what it leaves out.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local clusters = require "facts.clusters"
local etcd = require "testing.model.etcd"
local guarded = require "script.guarded"
local history = require "testing.model.history"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local journal = require "facts.journal"
local nearest = require "util.nearest"
local process = require "testing.model.process"
local provider = require "testing.model.provider"
local tables = require "util.tables"

---@class model.Node
---@field name string
---@field index integer  its position in the order of launches
---@field instance Instance
---@field side integer  nodes reach each other only if this is the same
---@field stopped boolean?  neither etcd-bootstrap nor etcd runs
---@field leaving boolean?
---@field terminated boolean?
---@field etcd boolean  etcd is running
---@field process model.Process?
---@field wal model.Wal?
---@field claim Claim?
---@field claimed number?  when the claim was written
---@field state {journal: Journal, members: Member[]?}  the state directory
---@field removed boolean?  the supervisor has moved its data aside
---@field misplaced string?  why the supervisor last stopped etcd
---@field finished boolean?  without a supervisor: `finish` has exited, or is not used

---@class model.World
---@field policy Policy
---@field system_clock {read: boolean?}?  set if os.time and os.date return the virtual time to `decide`
---@field needs_approval boolean  the policy's `approve` is called
---@field supervised boolean
---@field zones string[]
---@field overrides table<string, boolean>
---@field observers Observer[]?
---@field on_tick fun()?
---@field skip_idle boolean  false only to test that skipping changes nothing
---@field now number
---@field revision integer  increases whenever a node could observe something new
---@field nodes model.Node[]  in the order of their launches
---@field named table<string, model.Node>  the last node of each name
---@field addresses table<string, model.Node>  the last node at each peer URL
---@field provider model.Provider
---@field clusters model.EtcdCluster[]
---@field cluster model.EtcdCluster?  the last one that had quorum
---@field marker Marker?
---@field history model.Entry[]
---@field violation string?  the first invariant that was broken
---@field timed_out boolean?  the violation is that the policy exceeded its CPU time limit

---@class testing.Cluster
---@field world model.World
local Cluster = {}
Cluster.__index = Cluster

local cluster = { START = 1796119200 } -- 2026-12-01 10:00 UTC, as in testing.facts

local MAX_LAUNCHES = 1000

-- The helpers raise at level 3, which is the line of the spec that called the method.
local function argument(method, validate, value)
	local expected, converted, got = validate(value)
	if expected then error(("cluster:%s: expected %s, got %s"):format(method, expected, got or check.shown(value)), 3) end
	return converted or value
end

local function find(world, method, name)
	local node = world.named[name]
	if node and not node.terminated then return node end
	error(node and ("cluster:%s: node %s is terminated"):format(method, name)
		or ("cluster:%s: unknown node %s%s"):format(method, check.shown(name),
			nearest.hint(tostring(name), tables.sorted(world.named))), 3)
end

local function happened(world, action, node, detail)
	history.add(world, { kind = "event", action = action, node = node, reason = detail })
	etcd.update(world)
end

local function halt(node)
	node.etcd, node.process, node.removed, node.misplaced = false, nil, nil, nil
end

local function erase(node)
	halt(node)
	node.wal, node.claim, node.state = nil, nil, { journal = journal.new() }
end

-- Returns the first of the zones with the fewest nodes, as a cloud's group would choose.
local function emptiest_zone(world)
	local counts, best = {}, nil
	for _, node in ipairs(world.nodes) do
		if not node.terminated then counts[node.instance.zone] = (counts[node.instance.zone] or 0) + 1 end
	end
	for _, zone in ipairs(world.zones) do
		if not best or (counts[zone] or 0) < (counts[best] or 0) then best = zone end
	end
	return best
end

local function make_instance(world, name, fields)
	local index = #world.nodes + 1
	if index > MAX_LAUNCHES then return nil, ("at most %d nodes can be launched"):format(MAX_LAUNCHES) end
	if world.named[name] and not world.named[name].terminated then return nil, ("node %s already exists"):format(name) end
	local wrong, given = check.options("node " .. name, fields or {},
		{ address = check.text, zone = check.text, region = check.text, tags = check.table })
	if wrong or not given then return nil, wrong end
	given.id, given.name = world.named[name] and ("%s#%d"):format(name, index) or name, name
	given.address = given.address or ("10.0.%d.%d"):format(index // 200, 10 + index % 200)
	given.launched, given.zone = math.floor(world.now), given.zone or emptiest_zone(world)
	local list, message = inventory.make { self = given.id, instances = { given } }
	if not list then return nil, message end
	assert(identity.derive(world.policy, list))
	local instance = list.instances[1]
	if not instance.peer_url then return nil, ("node %s: the address must be an IPv4 address"):format(name) end
	local holder = world.addresses[instance.peer_url]
	if holder and not holder.terminated then
		return nil, ("node %s has the address %s"):format(holder.name, given.address)
	end
	return instance
end

local function launch(world, name, fields)
	local expected = check.member_name(name)
	if expected then return nil, ("expected %s, got %s"):format(expected, check.shown(name)) end
	local instance, message = make_instance(world, name, fields)
	if not instance then return nil, message end
	local node = { name = name, index = #world.nodes + 1, instance = instance, side = 0 }
	erase(node)
	world.nodes[node.index], world.named[name], world.addresses[instance.peer_url] = node, node, node
	provider.report(world, node, "live")
	happened(world, "launch", name)
	return node
end

---Launches an empty node.
---@param name string
---@param fields {address: string?, zone: string?, region: string?, tags: table?}?
function Cluster:launch(name, fields)
	local node, message = launch(self.world, name, fields)
	if not node then error("cluster:launch: " .. message, 2) end
end

---Terminates a node and destroys its disk.
---@param name string
---@param options {listed: boolean?}?  listed = false: the provider drops it from the list instead of reporting it dead
function Cluster:terminate(name, options)
	local node = find(self.world, "terminate", name)
	options = check.read("cluster:terminate", options or {}, { listed = { check.boolean, default = true } })
	erase(node)
	node.terminated, node.stopped = true, true
	provider.report(self.world, node, options.listed and "dead" or nil)
	happened(self.world, "terminate", name)
end

---Makes the provider report that it is taking a node out of service. The node keeps running.
---@param name string
function Cluster:leaving(name)
	local node = find(self.world, "leaving", name)
	node.leaving = true
	provider.report(self.world, node, "leaving")
	happened(self.world, "leaving", name)
end

---Stops a node's service. The provider still lists it as live.
---@param name string
function Cluster:stop(name)
	local node = find(self.world, "stop", name)
	halt(node)
	node.stopped = true
	happened(self.world, "stop", name)
end

---Starts a stopped node.
---@param name string
function Cluster:start(name)
	find(self.world, "start", name).stopped = nil
	happened(self.world, "start", name)
end

---Erases a node's data and state directories. A running node restarts; a stopped one stays stopped.
---@param name string
function Cluster:wipe(name)
	erase(find(self.world, "wipe", name))
	happened(self.world, "wipe", name)
end

---Cuts these nodes off from all others. They still reach each other and the provider.
---@param names string[]
function Cluster:partition(names)
	local nodes, side = {}, self.world.revision
	for i, name in ipairs(argument("partition", check.texts, names)) do nodes[i] = find(self.world, "partition", name) end
	for _, node in ipairs(nodes) do node.side = side end
	happened(self.world, "partition", nil, table.concat(names, " "))
end

---Ends all partitions.
function Cluster:heal()
	for _, node in ipairs(self.world.nodes) do node.side = 0 end
	happened(self.world, "heal")
end

---Makes discovery fail on every node, or work again.
---@param state "down"|"up"
function Cluster:provider(state)
	self.world.provider.down = argument("provider", check.one_of("down", "up"), state) == "down"
	happened(self.world, "provider", nil, state)
end

---Sets the provider's desired size, without launching or terminating a node.
---@param size integer
function Cluster:resize(size)
	self.world.provider.desired = argument("resize", check.size, size)
	happened(self.world, "resize", nil, tostring(size))
end

---Returns the sorted names of the voters, including those that are down. It is empty until a cluster has had quorum.
---@return string[]
function Cluster:voters()
	local world, names = self.world, {}
	for i, member in ipairs(world.cluster and clusters.voters(world.cluster) or {}) do
		names[i] = etcd.name(world, member)
	end
	table.sort(names)
	return names
end

---@return boolean
function Cluster:has_quorum()
	return self.world.cluster ~= nil and self.world.cluster.leader ~= nil
end

---Returns whether the cluster has the desired number of members, and all of them are connected voters.
---@return boolean
function Cluster:is_whole()
	local current, desired = self.world.cluster, self.world.policy.size or self.world.provider.desired
	return current ~= nil and current.healthy_since ~= nil and #current.members == desired
		and #clusters.voters(current) == desired
end

---Returns the events, plans and refusals so far, oldest first.
---@return model.Entry[]
function Cluster:history()
	return guarded.copy(self.world.history)
end

function Cluster:__tostring()
	return table.concat(history.lines(self.world.history), "\n")
end

---Advances virtual time until `done` returns true, an invariant breaks or the time is up.
---@param world model.World
---@param seconds number
---@param done (fun(): boolean)?
function cluster.advance(world, seconds, done)
	local deadline, pending = world.now + seconds, world.provider.pending
	while not world.violation and not (done and done()) do
		if world.on_tick then world.on_tick() end
		local time, first = pending[1] and pending[1].at or math.huge, nil
		for _, node in ipairs(world.nodes) do
			local due = process.due(world, node)
			if due < time then time, first = due, node end
		end
		world.now = math.min(time, deadline)
		if time > deadline then return end
		if first then process.tick(world, first) else provider.publish(world) end
	end
end

---Lets time pass. Raises an error if there are two clusters or a live member is evicted.
---@param duration number|string
function Cluster:run(duration)
	local world, seconds = self.world, argument("run", check.seconds_or_none, duration)
	if seconds == math.huge then error("cluster:run: expected a finite duration", 2) end
	for _, node in ipairs(world.nodes) do process.wake(node) end
	cluster.advance(world, seconds)
	if world.violation then error(("%s\n%s"):format(world.violation, self), 2) end
end

-- Members are named after their nodes, and addressed by the model, whatever the policy's provider would report.
local function model_policy(policy, options)
	local settings = setmetatable({ address = "private_v4", token = "etcd-cluster", name = function(instance)
		return instance.name
	end }, { __index = policy.etcd })
	return setmetatable({ etcd = settings, size = options.size, finish = options.supervised or nil }, { __index = policy })
end

---@class testing.ClusterOptions
---@field policy Policy
---@field nodes (string|table)[]  names, or tables with `name` and the fields of Cluster:launch
---@field zones string[]?  over which the nodes without a zone are spread
---@field now integer
---@field lag number
---@field supervised boolean
---@field virtual_os_time boolean?
---@field approve boolean?  true: every approval is taken as granted, and the policy's function is not called
---@field size integer?  replaces the policy key `size`
---@field overrides string[]  safety rules to disable
---@field observers Observer[]?  of every pass
---@field on_tick fun()?  called before each step of virtual time

---Returns why a policy cannot be simulated, or nil.
---@param policy Policy
---@return string?
function cluster.unsupported(policy)
	if policy.etcd.data_dir == false then return "a policy with etcd.data_dir = false cannot be simulated" end
end

---Returns a cluster whose nodes have just been launched, or nil and why it cannot be simulated.
---@param options testing.ClusterOptions
---@return testing.Cluster?, string?
function cluster.new(options)
	local unsupported = cluster.unsupported(options.policy)
	if unsupported then return nil, unsupported end
	local world = {
		policy = model_policy(options.policy, options), supervised = options.supervised, overrides = {}, skip_idle = true,
		now = options.now, revision = 1, nodes = {}, named = {}, addresses = {}, clusters = {}, history = {},
		observers = options.observers, on_tick = options.on_tick, zones = options.zones or {},
		system_clock = options.virtual_os_time and {} or nil,
		needs_approval = options.policy.approve ~= nil and not options.approve,
		provider = { lag = options.lag, desired = #options.nodes, listed = {}, pending = {} },
	}
	for _, rule in ipairs(options.overrides) do world.overrides[rule] = true end
	for _, given in ipairs(options.nodes) do
		local fields = type(given) == "table" and guarded.copy(given) or { name = given }
		local name = fields.name
		fields.name = nil
		local node, message = launch(world, name, fields)
		if not node then return nil, "nodes: " .. message end
		provider.publish(world)
	end
	return (setmetatable({ world = world }, Cluster))
end

return cluster
