-- The methods of a maintenance trial: its policy, its writer, and what the test knows about each node.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local fleet = require "tools.chaos.fleet"
local http = require "core.http"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

local TIMEOUT = 300 -- seconds for anything that must happen eventually; half the time for which a lock is renewed
local WRITE_PAUSE = 1 -- seconds

-- Idle members would otherwise take half of a seed's CPU time.
local ENV = { GOMAXPROCS = "1", GOGC = "400", ETCD_HEARTBEAT_INTERVAL = "200" }

-- No file system crashes here, so fsync would only make the seeds depend on each other's load.
local EXTRA = [[{ ETCD_LOG_LEVEL = "error", ETCD_UNSAFE_NO_FSYNC = %s, ETCD_QUOTA_BACKEND_BYTES = fs.read %q }]]
local KEEP = [[{ interval = 1, lease = 4, listen = "%s:2382", stop_timeout = 20, restart = { 0.2, 1 }, repair = true,
	defrag = { min_size = 2000000 }, restart_hung = 4, rollout = { timeout = %d }, house = fs.read %q ~= %q }]]

---@class MaintenanceNode: ChaosNode
---@field faulty boolean?  a fault was aimed at it
---@field hung integer?  the process ID of its etcd, which is stopped
---@field restarting boolean?  its supervisor has stopped etcd, and has not started it yet

---@class MaintenanceTrial: ChaosTrial
---@field setup MaintenanceSetup
---@field disrupted MaintenanceNode[]  each node whose member a supervisor has taken out of service, in order
---@field state MaintenanceState?  nil without faults
---@field ca string?  the directory of the CA
---@field finished (fun(): any)?  whether the operation has finished
local Trial = {}

Trial.START_TIMEOUT = 12 -- seconds; keep.rollout.timeout in the operations whose faults must outlast it

---(waits) Waits for a condition. Raises an error on a timeout, or as soon as an invariant is violated.
---@param what string
---@param holds fun(): any
---@param interval number?
---@return any
function Trial:expect(what, holds, interval)
	local value = self:await(holds, TIMEOUT, interval or 0.3)
	self:check()
	return value or self:fail("3 to 5", "after %d s still not: %s", TIMEOUT, what)
end

---@param node MaintenanceNode
---@return string
function Trial:client(node)
	return self.world:client(node.name)
end

---(waits) Returns a sample of the supervisor's metrics, or of etcd's if the name is one of those.
---@param node MaintenanceNode
---@param name string
---@return number?
function Trial:metric(node, name)
	local base = name:find "^etcd_bootstrap_" and ("http://%s:2382"):format(node.address) or self:client(node)
	local response = http.request { url = base .. "/metrics", tls = self.world.tls, timeout = 5, proxy = false }
	return response and tonumber(response.body:match("\n" .. name .. " (%S+)"))
end

---(waits) Returns the node whose etcd leads.
---@return MaintenanceNode
function Trial:leader()
	return self:expect("a member leads", function()
		for _, node in ipairs(self.fleet.nodes) do
			local status = not (node.off or node.paused) and cluster.status(self:client(node), self.world.tls)
			if status and status.leader == status.header.member_id then return node end
		end
	end)
end

---(waits) Returns the coordinator, if a running supervisor reports that it is.
---@return MaintenanceNode?
function Trial:coordinator()
	return self.fleet:select(function(node)
		local responsive = not (node.off or fleet.is_paused(node, "supervisor"))
		return responsive and self:metric(node, "etcd_bootstrap_keeper") == 1
	end)[1]
end

---Changes files that the policy reads, and reloads it on every node that has power.
---@param settings {quota: string?, binary: string?, previous: string?, no_house: string?}
function Trial:configure(settings)
	for name, value in pairs(settings) do world.write(self.world.root .. "/" .. name, value) end
	self.fleet:reload(self.fleet.nodes)
end

---(waits) Cuts the power of a node.
---@param node MaintenanceNode
function Trial:power_off(node)
	self.fleet:power_off(node)
	node.hung = nil
end

---(waits) Stops a node's etcd with SIGSTOP, and returns its process ID.
---@param node MaintenanceNode
---@return integer?
function Trial:hang(node)
	node.hung = fleet.etcd(node)
	self.fleet:pause(node, "etcd")
	return node.hung
end

---(waits) Ends every fault.
function Trial:heal()
	self:log "-- the faults stop"
	self.state = nil
	self.fleet:heal()
	for _, node in ipairs(self.fleet.nodes) do
		node.hung = nil
		if node.off then self.fleet:start(node) end
	end
end

local function write_policy(self)
	local w, version = self.world, self.setup.version
	local start_timeout = (self.setup.operation.hold or 0) > Trial.START_TIMEOUT and Trial.START_TIMEOUT or TIMEOUT
	local function file(name) return w.root .. "/" .. name end
	w.etcd.probe_timeout, w.etcd.connect_timeout = "3", "2"
	w.etcd.extra = EXTRA:format(version ~= "3.4" and '"true"' or "nil", file "quota")
	w.policy.interval = "0.5"
	w.policy.exec = ('{ fs.read %q, "--logger=zap" }'):format(file "binary")
	w.policy.upgrade = ("fs.read %q and { from = fs.read %q }"):format(file "previous", file "previous")
	w.policy.keep = function(m) return KEEP:format(m.address, start_timeout, file "no_house", m.name) end
	w.policy.backup = function(m)
		local path = self.fleet.share:path(m.name) .. "/backups"
		return ("{ to = directory { path = %q }, every = 5, continuous = 1 }"):format(path)
	end
end

---(waits) Bootstraps the cluster, and starts the writer.
function Trial:bootstrap()
	local w, operation = self.world, self.setup.operation
	for name in ("abcde"):sub(1, self.setup.size):gmatch "%l" do self.fleet:node(name, { env = ENV }) end
	w:list(fleet.names(self.fleet.nodes))
	if operation.tls then self.ca = pki.self_issuing(w) end
	write_policy(self)
	self:configure { quota = "100000000", binary = operation.versions and assert(cluster.binary(self.setup.version))
		or world.etcd }
	self.fleet:start(self.fleet.nodes)
	w:converge(table.concat(fleet.names(self.fleet.nodes), " "))
	self.disrupted = {}
	self:start_writer(function() return self.fleet:clients(self.fleet.nodes) end, WRITE_PAUSE)
	self:expect("every supervisor is ready", function()
		return self.writer.count > 0 and self.fleet:all(function(node) return kept.ready(w, node.name) end)
			and self:coordinator()
	end)
end

return Trial
