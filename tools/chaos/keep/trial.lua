-- The supervised cluster of one seed: its policy, its writer, and what the test knows about each node.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local sites = require "tools.chaos.site"
local task = require "core.task"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local trial = {}

trial.START_TIMEOUT = 12 -- seconds; keep.rollout.timeout in the operations whose faults must outlast it

local TIMEOUT = 300 -- seconds for anything that must happen eventually; half the time for which a lock is renewed
local WRITE_PAUSE = 1 -- seconds

-- Idle members would otherwise take half of a seed's CPU time.
local ENV = { GOMAXPROCS = "1", GOGC = "400", ETCD_HEARTBEAT_INTERVAL = "200" }

-- No file system crashes here, so fsync would only make the seeds depend on each other's load.
local EXTRA = [[{ ETCD_LOG_LEVEL = "error", ETCD_UNSAFE_NO_FSYNC = %s, ETCD_QUOTA_BACKEND_BYTES = fs.read %q }]]
local KEEP = [[{ interval = 1, lease = 4, listen = "%s:2382", stop_timeout = 20, restart = { 0.2, 1 }, repair = true,
	defrag = { min_size = 2000000 }, restart_hung = 4, rollout = { timeout = %d }, house = fs.read %q ~= %q }]]

---@class KeepNode
---@field name string
---@field address string
---@field faulty boolean?  a fault was aimed at it
---@field off boolean?
---@field paused boolean?  with its supervisor
---@field hung integer?  the process ID of its etcd, which is stopped
---@field damaged boolean?  its data is, so it may not be a voter
---@field restarting boolean?  its supervisor has stopped etcd, and has not started it yet

---@class KeepTrial
---@field plan KeepPlan
---@field site ChaosSite
---@field world table
---@field nodes KeepNode[]
---@field writer table
---@field disrupted KeepNode[]  each node whose member a supervisor has taken out of service, in order
---@field faults string[]
---@field state KeepState?  nil without faults
---@field violation string?
---@field ca string?  the directory of the CA
---@field events string[]
---@field began number
local Trial = {}
Trial.__index = Trial

---@param text string
function Trial:note(text)
	table.insert(self.events, ("%6.2f %s"):format(task.now() - self.began, text))
end

---@param test fun(node: KeepNode): any
---@return KeepNode[]
function Trial:select(test)
	local list = {}
	for _, node in ipairs(self.nodes) do list[#list + 1] = test(node) and node or nil end
	return list
end

---@param test fun(node: KeepNode): any
---@return boolean
function Trial:all(test)
	for _, node in ipairs(self.nodes) do
		if not test(node) then return false end
	end
	return true
end

---@return string  separated by spaces
function Trial:names()
	return (("abcde"):sub(1, #self.nodes):gsub("%l", "%0 "))
end

---(waits) Waits for a condition. Raises an error on a timeout, or as soon as an invariant is violated.
---@param what string
---@param holds fun(): any
---@param interval number?
---@return any
function Trial:await(what, holds, interval)
	local deadline = task.now() + TIMEOUT
	while true do
		local value = holds()
		if self.violation then error(self.violation, 0) end
		if value then return value end
		if task.now() > deadline then error(("after %d s still not: %s"):format(TIMEOUT, what), 0) end
		task.sleep(interval or 0.3)
	end
end

---@param node KeepNode
---@return string
function Trial:client(node)
	return self.world:client(node.name)
end

---@param node KeepNode
---@return table  the process of its supervisor
function Trial:service(node)
	return self.world:machine(node.name).run
end

---(waits) Returns a sample of the supervisor's metrics, or of etcd's if the name is one of those.
---@param node KeepNode
---@param name string
---@return number?
function Trial:metric(node, name)
	local base = name:find "^etcd_bootstrap_" and ("http://%s:2382"):format(node.address) or self:client(node)
	local response = http.request { url = base .. "/metrics", tls = self.world.tls, timeout = 5, proxy = false }
	return response and tonumber(response.body:match("\n" .. name .. " (%S+)"))
end

---(waits) Returns the node whose etcd leads.
---@return KeepNode
function Trial:leader()
	return self:await("a member leads", function()
		for _, node in ipairs(self.nodes) do
			local status = not (node.off or node.paused or node.hung) and cluster.status(self:client(node), self.world.tls)
			if status and status.leader == status.header.member_id then return node end
		end
	end)
end

---(waits) Returns the coordinator, if a running supervisor reports that it is.
---@return KeepNode?
function Trial:coordinator()
	return self:select(function(node)
		return not (node.off or node.paused) and self:metric(node, "etcd_bootstrap_keeper") == 1
	end)[1]
end

---Changes files that the policy reads, and reloads it on every node that has power.
---@param settings {quota: string?, binary: string?, previous: string?, no_house: string?}
function Trial:configure(settings)
	for name, value in pairs(settings) do world.write(self.world.root .. "/" .. name, value) end
	for _, node in ipairs(self.nodes) do
		if not node.off and self:service(node) then self:service(node):kill "HUP" end
	end
end

---@param node KeepNode
function Trial:power_off(node)
	self.site:kill(node.name)
	node.off, node.hung, node.paused = true, nil, nil
end

---@param node KeepNode
function Trial:power_on(node)
	self.site:start(node.name)
	node.off = nil
end

---@param node KeepNode
---@return integer?  the process ID of its etcd
function Trial:etcd(node)
	local pid = self:service(node).pid
	for child in (world.read(("/proc/%d/task/%d/children"):format(pid, pid)) or ""):gmatch "%d+" do
		local environment = world.read(("/proc/%s/environ"):format(child)) or ""
		if environment:find("ETCD_DATA_DIR=" .. self.world:machine(node.name).data .. "\0", 1, true) then
			return math.tointeger(child)
		end
	end
end

---(waits) Bootstraps the cluster, and starts the writer.
function Trial:start()
	local w, clients = self.world, {}
	for i, node in ipairs(self.nodes) do clients[i] = self:client(node) end
	self.site:start(self:names())
	w:converge(self:names())
	self.writer = writer.start(function() return clients end, w.tls, WRITE_PAUSE)
	self:await("every supervisor is ready", function()
		return self.writer.count > 0 and self:all(function(node) return kept.ready(w, node.name) end) and self:coordinator()
	end)
end

---(waits) Ends every fault.
function Trial:heal()
	self:note "healing"
	self.state = nil
	self.site:heal()
	for _, node in ipairs(self.nodes) do
		node.paused, node.hung = nil, nil
		if node.off then self:power_on(node) end
	end
end

---@return string
function Trial:logs()
	return table.concat(self.events, "\n") .. "\n" .. self.world:tails()
end

---@return string[] orphans  process IDs
function Trial:close()
	if self.writer then self.writer:stop() end
	return self.site:close()
end

local function write_policy(site, plan)
	local w, version = site.world, plan.version
	local start_timeout = (plan.operation.hold or 0) > trial.START_TIMEOUT and trial.START_TIMEOUT or TIMEOUT
	local function file(name) return w.root .. "/" .. name end
	w.etcd.probe_timeout, w.etcd.connect_timeout = "3", "2"
	w.etcd.extra = EXTRA:format(version ~= "3.4" and '"true"' or "nil", file "quota")
	w.policy.interval = "0.5"
	w.policy.exec = ('{ fs.read %q, "--logger=zap" }'):format(file "binary")
	w.policy.upgrade = ("fs.read %q and { from = fs.read %q }"):format(file "previous", file "previous")
	w.policy.keep = function(m) return KEEP:format(m.address, start_timeout, file "no_house", m.name) end
	w.policy.backup = function(m)
		return ("{ to = directory { path = %q }, every = 5, continuous = 1 }"):format(site.share:path(m.name) .. "/backups")
	end
end

---@param plan KeepPlan
---@return KeepTrial
function trial.new(plan)
	local site, entries = sites.new "supervise", {}
	local self = setmetatable({ plan = plan, site = site, world = site.world, nodes = {}, disrupted = {}, faults = {},
		events = {}, began = task.now() }, Trial)
	for name in ("abcde"):sub(1, plan.size):gmatch "%l" do
		table.insert(self.nodes, { name = name, address = site.world:machine(name, { env = ENV }).address })
		table.insert(entries, name)
	end
	site.world:list(entries)
	if plan.operation.tls then self.ca = pki.self_issuing(site.world) end
	write_policy(site, plan)
	local chosen = not plan.operation.versions and os.getenv "ETCD"
	self:configure { quota = "100000000", binary = chosen or assert(cluster.binary(plan.version)) }
	return self
end

return trial
