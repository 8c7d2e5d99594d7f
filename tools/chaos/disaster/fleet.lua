-- The nodes of one sequence: their policy, instance lists, services, disks, clocks and network.
-- SPDX-License-Identifier: MIT
local client = require "tools.chaos.disaster.client"
local entries = require "tools.chaos.disaster.entries"
local fs = require "core.fs"
local http = require "core.http"
local json = require "core.json"
local site = require "tools.chaos.site"
local world = require "spec.integration.world"

local fleet = {}

-- Without the strict check, etcd accepts a new member at once instead of after five seconds.
local ETCD_SETTINGS = [[{ ETCD_HEARTBEAT_INTERVAL = "100", ETCD_ELECTION_TIMEOUT = "700", ETCD_BCRYPT_COST = "4",
	ETCD_STRICT_RECONFIG_CHECK = "false", ETCD_LOG_LEVEL = "error" }]]
local KEEP = [[{ interval = 0.5, lease = 10, listen = "%s:2382", stop_timeout = 20, restart = { 0.2, 1 } }]]

---@class DisasterNode
---@field name string
---@field address string
---@field data string  the data directory
---@field listed boolean  false once it was replaced; its own instance list then stays as it was
---@field staging boolean?  it belongs to the second environment
---@field spare boolean?  a staging node in production's instance list
---@field firewall ChaosCut?  between a staging node and all others
---@field retired boolean?  a staging node that was terminated
---@field clone {of: DisasterNode, cluster: string, registered: boolean?}?  it began with a copy of that node's disk
---@field restore "auto"?  replaces the setup's backup.restore
---@field started number?  when its service was last started
---@field steady DisasterTimeline?  see serving.lua
---@field forked DisasterTimeline?  it has reported a fork of this cluster of its own
---@field commanded boolean?  a command is running that may stop its etcd
---@field order DisasterOrder?  its last command with --cluster
---@field asides table<string, true>?  the data that it had moved aside when it began to run its cluster
---@field sees table<string, true>  the names in its instance list
---@field service table?  the process of `run` or `supervise`
---@field finish table?  the process of `finish` that follows `run`
---@field cluster string?  the ID of the cluster whose etcd runs here now
---@field holds string?  the ID of the cluster that its data belongs to
---@field serving boolean?  its last request reached a quorum
---@field superseded table<string, DisasterTimeline>  the successors that it has seen, by old cluster ID
---@field image {holds: string?, diverged: boolean?}?  an earlier copy of its disk exists
---@field diverged boolean?  its database lacks writes that it reports as applied
---@field rolled_back boolean?
---@field blank boolean?  it began to join, and has not had quorum since
---@field clock string?  the offset of its wall clock, such as "+2d"
---@field token string?  for etcd's authentication

---@class DisasterFleet
---@field site ChaosSite
---@field world table
---@field size integer  of production
---@field entries DisasterEntries
---@field store ShareState  for new nodes
---@field nodes DisasterNode[]  also by name
---@field skewed integer[]  the processes that were started with a wrong clock
local Fleet = {}
Fleet.__index = Fleet

---@param node DisasterNode
---@return boolean
function fleet.running(node)
	return node.service ~= nil and not node.service.done
end

---@param nodes DisasterNode[]
---@return string[]
function fleet.names(nodes)
	local names = {}
	for i, node in ipairs(nodes) do names[i] = node.name end
	return names
end

---@param test fun(node: DisasterNode): any
---@return DisasterNode[]
function Fleet:select(test)
	local list = {}
	for _, node in ipairs(self.nodes) do list[#list + 1] = test(node) and node or nil end
	return list
end

---@return DisasterNode[]
function Fleet:listed()
	return self:select(function(node) return node.listed end)
end

---Sets a node's instance list.
---@param node DisasterNode
---@param nodes DisasterNode[]
function Fleet:show(node, nodes)
	local list = fleet.names(nodes)
	node.sees = {}
	for _, name in ipairs(list) do node.sees[name] = true end
	list.desired = node.staging and 1 or self.size
	self.world:list(list, node.name)
end

---Gives every listed node the current instance list.
function Fleet:publish()
	local visible = self:select(function(node) return node.listed or node.spare end)
	for _, node in ipairs(self:listed()) do self:show(node, visible) end
end

---(waits) Adds an unlisted node with the next free name and a new address.
---@return DisasterNode
function Fleet:add()
	local machine = self.world:machine(string.char(("a"):byte() + #self.nodes))
	local node = { name = machine.name, address = machine.address, data = machine.data, superseded = {}, sees = {} }
	self.site.share:set(node.name, self.store)
	self.nodes[#self.nodes + 1], self.nodes[node.name] = node, node
	return node
end

---Adds nodes on new addresses until the list is full, and returns them.
---@return DisasterNode[]
function Fleet:fill()
	local added = {}
	for i = 1, self.size - #self:listed() do
		added[i] = self:add()
		added[i].listed = true
	end
	self:publish()
	return added
end

---Starts an etcd-bootstrap command on a node, and returns its process.
---@param node DisasterNode
---@param command string
---@param ... string  arguments
---@return table
function Fleet:spawn(node, command, ...)
	local run = self.world:beside(node.name, command, { ... })
	if node.clock then table.insert(self.skewed, run.pid) end
	return run
end

---Kills every process of a node, as a power failure does.
---@param node DisasterNode
function Fleet:kill(node)
	self.site:kill(node.name)
	node.service, node.finish, node.cluster, node.serving, node.token = nil, nil, nil, nil, nil
end

---Deletes the data directory and the state directory of a stopped node.
---@param node DisasterNode
function Fleet:wipe(node)
	self.world:wipe(node.name)
	node.holds, node.diverged, node.rolled_back, node.blank, node.superseded = nil, nil, nil, nil, {}
	node.forked, node.order, node.asides = nil, nil, nil
end

---Copies the disk of a stopped node, as a volume snapshot does.
---@param node DisasterNode
function Fleet:save_image(node)
	local image = self.world:machine(node.name).dir .. "/image"
	assert(fs.mkdir(image))
	world.succeed("cp", "-a", "--sparse=always", node.data, node.data .. ".state", image)
	node.image = { holds = node.holds, diverged = node.diverged }
end

---Replaces the disk of a stopped node with its image.
---@param node DisasterNode
function Fleet:roll_back(node)
	local dir = self.world:machine(node.name).dir
	self:wipe(node)
	world.succeed("mv", dir .. "/image/data", dir .. "/image/data.state", dir)
	node.holds, node.diverged, node.rolled_back, node.image = node.image.holds, node.image.diverged, true, nil
end

---Deletes the WAL files of data that was moved aside, because each takes 64 MB.
function Fleet:reclaim_space()
	for _, node in ipairs(self.nodes) do
		for _, aside in ipairs(self.world:asides(node.name)) do
			local wal = ("%s/%s/wal"):format(node.data, aside)
			for _, file in ipairs(fs.list(wal) or {}) do fs.remove(wal .. "/" .. file) end
		end
	end
end

---Sets the wall clock of the processes that a node starts from now on. Go programs, such as etcd, ignore it.
---@param node DisasterNode
---@param offset string?  nil for the right time
function Fleet:set_clock(node, offset)
	node.clock = offset
	self.world:machine(node.name).env = offset and { LD_PRELOAD = "/usr/$LIB/faketime/libfaketime.so.1",
		FAKETIME = offset, FAKETIME_DONT_FAKE_MONOTONIC = "1", NO_FAKE_STAT = "1" }
end

---(waits) Cuts nodes off from the other nodes, but not from the DNS server.
---@param nodes DisasterNode[]
---@param options table  see Site:partition
---@return ChaosCut
function Fleet:cut(nodes, options)
	local all = { except = self.entries.server and self.entries.server.host }
	for key, value in pairs(options) do all[key] = value end
	return self.site:partition(table.concat(fleet.names(nodes), " "), all)
end

---(waits) Ends every pause, store outage and cut, except the firewall of a staging node.
function Fleet:heal()
	local network = self.site.network
	network.cuts, self.store = {}, "up"
	for _, node in ipairs(self.nodes) do
		if node.firewall then network.cuts[node.firewall] = true end
		self.site:resume(node.name)
	end
	network:mend()
	self.site.share:heal()
end

---@param node DisasterNode
---@return boolean
function Fleet:is_paused(node)
	return self.site.paused[node.name] ~= nil
end

---@param node DisasterNode
---@return boolean
function Fleet:has_store(node)
	return self.site.share:state(node.name) == "up"
end

---Returns whether one node gets a response from another on every port.
---@param node DisasterNode
---@param other DisasterNode
---@return boolean
function Fleet:reaches(node, other)
	return self.site.network:reaches(node.address, other.address) and not self:is_paused(other)
end

---Returns whether a node reaches every other one that runs its cluster.
---@param node DisasterNode
---@return boolean
function Fleet:reaches_members(node)
	return not self:select(function(other)
		return other.cluster == node.cluster and not other.clone and not self:reaches(node, other)
	end)[1]
end

---@param node DisasterNode
---@return boolean
function Fleet:reaches_dns(node)
	return self.entries.server ~= nil and self.site.network:reaches(node.address, self.entries.server.host)
end

---(waits) Returns the jobs that the node's supervisor reports.
---@param node DisasterNode
---@return {name: string, condition: string}[]
function fleet.jobs(node)
	local response = http.request { url = ("http://%s:2382/status"):format(node.address), timeout = 2, proxy = false }
	local status = response and json.decode(response.body)
	return status and status.supervise and status.supervise.jobs or {}
end

---Kills every process and deletes every file.
function Fleet:close()
	self.entries:close()
	self.site:close()
	for _, pid in ipairs(self.skewed) do -- libfaketime leaves these behind if a process is killed
		fs.remove("/dev/shm/faketime_shm_" .. pid)
		fs.remove("/dev/shm/sem.faketime_sem_" .. pid)
	end
end

-- Releases that lack backup.continuous reject the key, whatever its value.
local function backup_policy(self, setup, node)
	return ("{ to = directory { path = %q }, keep = %d, restore = %q%s%s }"):format(
		self.site.share:path(node.name) .. "/backups", setup.schedule and 6 or 2, node.restore or setup.restore,
		setup.archive and ", continuous = 0.5" or "", setup.schedule and ", every = 6" or "")
end

---@param setup DisasterSetup
---@return DisasterFleet
function fleet.new(setup)
	local place = site.new(setup.command)
	local w = place.world
	local self = setmetatable({ site = place, world = w, size = setup.single and 1 or setup.five and 5 or 3,
		entries = entries.new(place, setup), store = "up", nodes = {}, skewed = {} }, Fleet)
	assert(fs.write(w.root .. "/password", client.PASSWORD, { mode = "0600" }))
	w.etcd = { connect_timeout = "1", probe_timeout = "3", extra = ETCD_SETTINGS, user = ("%q"):format(client.USER),
		password_file = ("%q"):format(w.root .. "/password") }
	w.policy.finish, w.policy.interval, w.policy.timeout = "true", "0.5", "600"
	function w.policy.keep(machine) return KEEP:format(machine.address) end
	function w.policy.backup(machine) return backup_policy(self, setup, self.nodes[machine.name]) end
	return self
end

return fleet
