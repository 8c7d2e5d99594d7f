-- The nodes of one trial, with their services, network and backup store. Faults are injected and recorded here, and
-- `Fleet:faults` returns those that are in force.
-- SPDX-License-Identifier: MIT
local damage = require "spec.integration.damage"
local fs = require "core.fs"
local http = require "core.http"
local lists = require "tools.chaos.lists"
local network = require "tools.chaos.network"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local processes = require "tools.chaos.processes"
local share = require "tools.chaos.share"
local tables = require "util.tables"
local task = require "core.task"
local world = require "spec.integration.world"

local fleet = {}

fleet.STATUS_PORT = 2382

local KEEP = "{ interval = 0.5, lease = 3, listen = false, stop_timeout = 20, restart = { 0.2, 1 } }"

---A machine of the world, with further fields. A scenario may add its own.
---@class ChaosNode: ChaosFaults
---@field name string
---@field address string
---@field dir string
---@field data string  the data directory
---@field volume string?  the directory that holds the WAL, if that has its own disk
---@field env table<string, string>?  of its processes
---@field options table?  of its service and commands, for World:boot
---@field command_line (fun(command: string): table)?  for World:process, if the scenario writes the policy file
---@field service table?  the process of `run` or `supervise`
---@field finish table?  the process of `finish` that follows `run`
---@field started number?  when its service was last started
---@field orphans integer[]  the children of a supervisor that was killed
---@field originals table<string, string>  the content of each damaged file
---@field clock_file string?
---@field signals integer?  how often it was reloaded, or a part of it was killed

---The faults of one node. Scenarios set the last five, which only they can inject.
---@class ChaosFaults
---@field off boolean?  it has no power, or its service is stopped
---@field paused table<integer, "etcd"|"supervisor">?  by process ID
---@field clock string?  the offset of its wall clock, such as "+2d"
---@field disk_limit string?  the size of its data directory's file system
---@field unmounted string?  where the volume of its WAL is meanwhile
---@field damaged boolean?  its data was damaged since the last wipe
---@field rolled_back boolean?  its disk was replaced with an earlier image
---@field damaged_file string?
---@field certificate "expiring"|"expired"|"foreign"|nil  see certificates.lua
---@field unreadable boolean?  it cannot read its key
---@field alarm string?  raised for its member; a supervisor may have cleared it since
---@field diverged boolean?  its database lacks writes that it reports as applied
---@field mistake string?  in its policy or its etcd package
---@field stale boolean?  its instance list is not updated
---@field partial boolean?  its instance list is incomplete
---@field ending boolean?  the provider has announced its termination
local FAULTS = { "off", "paused", "clock", "disk_limit", "unmounted", "damaged", "rolled_back", "damaged_file", "alarm",
	"certificate", "unreadable", "diverged", "mistake", "stale", "partial", "ending" }

---@alias ChaosNodes string|ChaosNode|ChaosNode[]  names are separated by spaces
---@alias ChaosCall fun(path: string, body: table): table?  (waits) calls etcd's JSON gateway, below /v3/

---@class ChaosFleet
---@field command "run"|"supervise"  the nodes' service
---@field nodes ChaosNode[]  also by name
---@field world table  see spec/integration/world.lua; it holds the policy and the instance lists
---@field network ChaosNetwork
---@field share ChaosShare  the backup store
---@field exempt string?  the address of a server that only a partition with `to` cuts off
---@field unarchivable boolean?  a WAL had passwords, and the policy archives it without encryption
---@field private mounts string[]
---@field private skewed table<string, true>  the nodes whose clock was ever set
local Fleet = {}
Fleet.__index = Fleet

---(waits) Returns the node of this name, and creates it on first use.
---@param name string
---@param options table?  for World:machine
---@return ChaosNode
function Fleet:node(name, options)
	if not self.nodes[name] then
		local node = self.world:machine(name, options)
		node.orphans, node.originals = {}, {}
		self.nodes[#self.nodes + 1], self.nodes[name] = node, node
	end
	return self.nodes[name]
end

---@param nodes ChaosNodes
---@return ChaosNode[]
function Fleet:list(nodes)
	if type(nodes) == "table" then return nodes.name and { nodes } or nodes end
	local list = {}
	for name in nodes:gmatch "%S+" do table.insert(list, self:node(name)) end
	return list
end

---@param test fun(node: ChaosNode): any
---@return ChaosNode[]
function Fleet:select(test)
	return lists.filter(self.nodes, test)
end

---@param test fun(node: ChaosNode): any
---@return boolean
function Fleet:all(test)
	return lists.all(self.nodes, test)
end

---@param nodes ChaosNode[]
---@return string[]
function fleet.names(nodes)
	local names = {}
	for i, node in ipairs(nodes) do names[i] = node.name end
	return names
end

---@param nodes ChaosNodes
---@return string[]  their client URLs
function Fleet:clients(nodes)
	local urls = {}
	for i, node in ipairs(self:list(nodes)) do urls[i] = self.world:client(node.name) end
	return urls
end

---(waits) Returns whether exactly these nodes are the healthy voters of one cluster, or false and the reason.
---@param nodes ChaosNode[]
---@return boolean, string
function Fleet:is_converged(nodes)
	return pcall(self.world.converge, self.world, table.concat(fleet.names(nodes), " "), 0)
end

---@param node ChaosNode
---@return boolean
function fleet.running(node)
	return node.service ~= nil and not node.service.done
end

---Returns the process ID of a node's etcd.
---@param node ChaosNode
---@return integer?
function fleet.etcd(node)
	return lists.filter(fleet.running(node) and processes.tree(node.service.pid) or {}, function(pid)
		return processes.read(pid, "environ"):find("ETCD_DATA_DIR=" .. node.data .. "\0", 1, true)
	end)[1]
end

---(waits) Returns the body of one of the supervisor's endpoints, if its status is 200.
---@param node ChaosNode
---@param path string
---@return string?
function fleet.page(node, path)
	local url = ("http://%s:%d%s"):format(node.address, fleet.STATUS_PORT, path)
	local response = http.request { url = url, timeout = 2, proxy = false }
	return response and response.status == 200 and response.body or nil
end

---Starts an etcd-bootstrap command on a node, and returns its process.
---@param node ChaosNode
---@param command string
---@param ... string  arguments
---@return table
function Fleet:spawn(node, command, ...)
	if node.command_line then return self.world:process(node.name, node.command_line(command, ...)) end
	local options = { ... }
	for key, value in pairs(node.options or {}) do options[key] = value end
	return self.world:beside(node.name, command, options)
end

---Starts the service on those of the nodes where it is not running.
---@param nodes ChaosNodes
---@param ... string  arguments
function Fleet:start(nodes, ...)
	for _, node in ipairs(self:list(nodes)) do
		if not fleet.running(node) then
			node.started, node.service, node.off = task.now(), self:spawn(node, self.command, ...), nil
			node.run = node.service
		end
	end
end

---(waits) Starts a plain etcd on a snapshot, with etcd's own tools alone. Returns its client URL.
---@param name string  of a node without data
---@param path string
---@return string
function Fleet:serve_snapshot(name, path)
	local node = self:node(name)
	local client, peer = ("http://%s:2379"):format(node.address), ("http://%s:2380"):format(node.address)
	local identity = { "--data-dir=" .. node.data, "--initial-cluster=default=" .. peer,
		"--initial-advertise-peer-urls=" .. peer }
	world.succeed("etcdutl", "snapshot", "restore", path, table.unpack(identity))
	self.world:process(name, { world.etcd, "--logger=zap", "--heartbeat-interval=10", "--election-timeout=100",
		"--listen-peer-urls=" .. peer, "--listen-client-urls=" .. client, "--advertise-client-urls=" .. client,
		table.unpack(identity) })
	return client
end

---Sends SIGHUP to the services that are running.
---@param nodes ChaosNodes
function Fleet:reload(nodes)
	for _, node in ipairs(lists.filter(self:list(nodes), fleet.running)) do
		node.signals = (node.signals or 0) + 1
		node.service:kill "HUP"
	end
end

---(waits) Stops the services with SIGTERM, all at once.
---@param nodes ChaosNodes
function Fleet:stop(nodes)
	local running = lists.filter(self:list(nodes), fleet.running)
	for _, node in ipairs(running) do node.service:kill "TERM" end
	for _, node in ipairs(running) do
		node.service:exit(30)
		node.off = true
	end
end

local function runs_of(self, nodes)
	local names = fleet.names(nodes)
	return lists.filter(self.world.runs, function(run) return not run.done and lists.contains(names, run.name) end)
end

---(waits) Kills every process of the nodes at once, as a power failure does.
---@param nodes ChaosNodes
function Fleet:power_off(nodes)
	nodes = self:list(nodes)
	for _, node in ipairs(nodes) do node.off, node.service, node.finish, node.paused = true, nil, nil, nil end
	processes.kill_trees(runs_of(self, nodes))
	for _, node in ipairs(nodes) do
		processes.kill(node.orphans)
		node.orphans = {}
	end
end

---(waits) Cuts the power of a node as soon as a condition holds.
---@param name string
---@param step string  describes the condition
---@param reached fun(): any
function Fleet:power_off_at(name, step, reached)
	world.wait(reached, 30, ("%s reaches the step: %s"):format(name, step), 0.002)
	self:power_off(name)
end

---(waits) Kills one part of a node, and returns whether it was running.
---@param node ChaosNode
---@param part "service"|"supervisor"|"children"|"finish"  a killed service's etcd shuts down by itself; after
---"supervisor", the next `power_off` kills it
---@return boolean
function fleet.crash(node, part)
	local run = node[part == "finish" and "finish" or "service"]
	if not run or run.done then return false end
	node.signals = (node.signals or 0) + 1
	local children = { table.unpack(processes.tree(run.pid), 2) }
	if part == "children" then
		processes.kill(children)
		return children[1] ~= nil
	end
	if part == "supervisor" then node.orphans = lists.concat(node.orphans, children) end
	run:kill "KILL"
	return true
end

local function role_of(node, pid)
	local program = processes.read(pid, "comm")
	return (program == "etcd\n" or program:find "^etcd%-%d" or pid == fleet.etcd(node)) and "etcd" or "supervisor"
end

---(waits) Stops processes with SIGSTOP until `resume`, and returns their IDs.
---@param nodes ChaosNodes
---@param what? "etcd"|"supervisor"|"service"  by default all; "supervisor" is all but etcd; "service" spares commands
---@return integer[]
function Fleet:pause(nodes, what)
	local pids = {}
	for _, node in ipairs(self:list(nodes)) do
		for _, run in ipairs(runs_of(self, { node })) do
			for _, pid in ipairs(processes.tree(run.pid)) do
				local role = role_of(node, pid)
				if not what or what == role or what == "service" and run == node.service then
					if pid == run.pid then run:kill "STOP" end -- starting `kill` would give it time to complete a change
					node.paused = node.paused or {}
					node.paused[pid], pids[#pids + 1] = role, pid
				end
			end
		end
	end
	processes.signal("STOP", pids)
	return pids
end

---(waits) Lets paused processes continue.
---@param nodes ChaosNodes
---@param only integer[]?  the result of one `pause`
function Fleet:resume(nodes, only)
	for _, node in ipairs(self:list(nodes)) do
		local paused = node.paused or {}
		local pids = only or tables.sorted(paused)
		processes.signal("CONT", pids)
		for _, pid in ipairs(pids) do paused[pid] = nil end
		if node.paused == paused and not next(paused) then node.paused = nil end
	end
end

---@param node ChaosNode
---@param what? "etcd"|"supervisor"  by default either
---@return boolean
function fleet.is_paused(node, what)
	for _, role in pairs(node.paused or {}) do
		if role == (what or role) then return true end
	end
	return false
end

local function addresses(self, nodes)
	local list = {}
	for i, node in ipairs(self:list(nodes)) do list[i] = node.address end
	return list
end

---(waits) Cuts nodes off from all others, or from those in `to`, until `mend` or `heal`.
---@param nodes ChaosNodes
---@param options table?  the fields of a ChaosCut, except that `to` takes ChaosNodes
---@return ChaosCut
function Fleet:partition(nodes, options)
	local cut = addresses(self, nodes)
	for key, value in pairs(options or {}) do cut[key] = key == "to" and addresses(self, value) or value end
	cut.except = not cut.to and self.exempt or nil
	return self.network:cut(cut)
end

---(waits) Ends one partition.
---@param cut ChaosCut?
function Fleet:mend(cut)
	self.network:mend(cut)
end

---Returns whether one node gets a response from another on every port.
---@param node ChaosNode
---@param other ChaosNode
---@return boolean
function Fleet:reaches(node, other)
	return self.network:reaches(node.address, other.address) and not other.paused
end

---(waits) Makes the backup store work, fail or hang for these nodes.
---@param nodes ChaosNodes
---@param state ShareState
function Fleet:set_store(nodes, state)
	for _, node in ipairs(self:list(nodes)) do self.share:set(node.name, state) end
end

---@param node ChaosNode
---@return boolean
function Fleet:has_store(node)
	return self.share:state(node.name) == "up"
end

---(waits) Ends every pause, store outage and partition that is not permanent.
function Fleet:heal()
	self.network:heal()
	self.share:heal()
	self:resume(self.nodes)
end

---(waits) Deletes the data directory and the state directory of a stopped node.
---@param node ChaosNode
function Fleet:wipe(node)
	self.world:wipe(node.name)
	if node.unmounted then world.succeed("rm", "-rf", node.unmounted) end
	node.unmounted, node.damaged, node.diverged, node.rolled_back, node.alarm = nil, nil, nil, nil, nil
end

---(waits) Copies the disk of a stopped node, as a volume snapshot does.
---@param node ChaosNode
function fleet.save_image(node)
	assert(fs.mkdir(node.dir .. "/image"))
	world.succeed("cp", "-a", "--sparse=always", node.data, node.data .. ".state", node.dir .. "/image")
end

---(waits) Replaces the disk of a stopped node with its image.
---@param node ChaosNode
function Fleet:roll_back(node)
	self:wipe(node)
	world.succeed("mv", node.dir .. "/image/data", node.dir .. "/image/data.state", node.dir)
	node.rolled_back = true
end

---(waits) Gives a node's data directory a file system of its own, or resizes that.
---@param name string
---@param size string?  such as "64k"; by default it has enough space
function Fleet:limit_disk(name, size)
	assert(self.network.private, "a full disk needs a private mount namespace")
	local node, option = self:node(name), "size=" .. (size or "1g")
	node.disk_limit = size
	if lists.contains(self.mounts, node.data) then
		world.succeed("mount", "-o", "remount," .. option, node.data)
		return
	end
	assert(fs.mkdir(node.data))
	world.succeed("mount", "-t", "tmpfs", "-o", "mode=700," .. option, "tmpfs", node.data)
	table.insert(self.mounts, node.data)
end

---(waits) Shrinks the file system that `limit_disk` gave a node to the space in use, until the next `limit_disk`.
---@param node ChaosNode
function Fleet:fill_disk(node)
	world.wait(function() -- this fails if etcd has just taken more
		local used = world.succeed("df", "-k", "--output=used", node.data):match "%d+"
		return pcall(self.limit_disk, self, node.name, used .. "k")
	end, 10, "the disk is full")
end

---Takes the volume of a stopped node's WAL away until `remount`.
---@param node ChaosNode
---@param options {bare: boolean?}  not even the mount point remains
function fleet.unmount(node, options)
	node.unmounted = node.volume .. ".away"
	assert(os.rename(node.volume, node.unmounted))
	if not options.bare then assert(fs.mkdir(node.volume)) end
end

---Gives a stopped node its volume back. What it has written to the mount point meanwhile is moved aside.
---@param node ChaosNode
function fleet.remount(node)
	if fs.stat(node.volume) then assert(os.rename(node.volume, ("%s.instead-%.3f"):format(node.volume, task.now()))) end
	assert(os.rename(node.unmounted, node.volume))
	node.unmounted = nil
end

---(waits) Damages the data of a stopped node near a key. Raises an error if the key is not on its disk.
---@param node ChaosNode
---@param how "page"|"record"|"wal"
---@param key string
function fleet.corrupt(node, how, key)
	if how == "wal" then
		damage.flip_wal(node.volume and node.volume .. "/wal" or node.data .. "/member/wal", key)
	else
		damage["zero_" .. how](node.data, key)
	end
	node.damaged = true
end

---(waits) Deletes or empties files of a node's member, as a careless clean-up does. Its etcd may be running.
---@param node ChaosNode
---@param what "segment"|"database"|"snapshots"|"snap"  the last WAL segment; or in member/snap: db, *.snap, or both
---@param how "delete"|"empty"
function fleet.lose_files(node, what, how)
	local snap, wal = node.data .. "/member/snap", (node.volume or node.data .. "/member") .. "/wal"
	local paths = (what == "snap" or what == "snapshots") and damage.files(snap, "snap") or {}
	if what == "snap" or what == "database" then table.insert(paths, snap .. "/db") end
	if what == "segment" then paths[1] = table.remove(damage.files(wal, "wal")) end
	node.damaged = true
	if how == "delete" then
		world.succeed("rm", table.unpack(paths))
	else
		world.succeed("truncate", "--size=0", table.unpack(paths))
	end
end

local function foreign_file(self, node, name)
	local dir = self.world.root .. "/foreign"
	if not fs.stat(dir) then pki.authority(dir) end
	pki.issue(dir, "node", { node.address })
	return assert(fs.read(dir .. "/" .. name:match "[^/]*$"))
end

---(waits) Damages a file of a node until `restore_files`, which restores only those directly in its directory.
---@param node ChaosNode
---@param name string  relative to the node's directory
---@param how "missing"|"empty"|"truncated"|"foreign"  a foreign certificate or key is that of another CA
function Fleet:damage_file(node, name, how)
	local path = node.dir .. "/" .. name
	local file <close> = assert(io.open(path, "rb"))
	local head = file:read(1 << 16)
	node.damaged_file, node.originals[name] = name, not name:find "/" and head or nil
	if how == "missing" then
		assert(fs.remove(path))
		return
	end
	local length = how == "empty" and 0 or #head // 2
	world.write(path, how == "foreign" and foreign_file(self, node, name) or head:sub(1, length))
	world.succeed("chmod", name:find "^bin/" and "755" or "600", path)
end

---@param node ChaosNode
function fleet.restore_files(node)
	for name, content in pairs(node.originals) do assert(fs.write(node.dir .. "/" .. name, content, { mode = "0600" })) end
	node.damaged_file, node.originals = nil, {}
end

local function fake_time(self, node, variables)
	variables.LD_PRELOAD = "/usr/$LIB/faketime/libfaketime.so.1"
	variables.FAKETIME_DONT_FAKE_MONOTONIC, variables.NO_FAKE_STAT = "1", "1"
	node.env, self.skewed[node.name] = variables, true
end

---Lets `set_clock` also affect the processes that are running. Call it before the node starts.
---@param node ChaosNode
function Fleet:make_clock_adjustable(node)
	node.clock_file = node.dir .. "/clock"
	fake_time(self, node, { FAKETIME_TIMESTAMP_FILE = node.clock_file, FAKETIME_NO_CACHE = "1" })
	self:set_clock(node, nil)
end

---Sets the wall clock of the processes that the nodes start from now on. Go programs, such as etcd, ignore it.
---@param nodes ChaosNodes
---@param offset string?  such as "+2d"; nil for the right time
function Fleet:set_clock(nodes, offset)
	for _, node in ipairs(self:list(nodes)) do
		node.clock = offset
		if node.clock_file then
			world.write(node.clock_file, (offset or "+0") .. "\n")
		elseif offset then
			fake_time(self, node, { FAKETIME = offset })
		else
			node.env = nil
		end
	end
end

---(waits) Raises an alarm for a node's member, and returns etcd's response.
---@param node ChaosNode
---@param member_id string
---@param alarm "CORRUPT"|"NOSPACE"
---@param call ChaosCall
---@return table?
function fleet.raise_alarm(node, member_id, alarm, call)
	node.alarm = alarm -- even a request that times out may take effect
	return (call("maintenance/alarm", { action = "ACTIVATE", memberID = member_id, alarm = alarm }))
end

---(waits) Clears every alarm of a cluster, as `etcdctl alarm disarm` does.
---@param nodes ChaosNode[]  its members
---@param call ChaosCall
function fleet.disarm(nodes, call)
	local response = call("maintenance/alarm", { action = "GET" })
	local cleared = response ~= nil
	for _, one in ipairs(response and response.alarms or {}) do
		local request = { action = "DEACTIVATE", memberID = one.memberID, alarm = one.alarm }
		cleared = call("maintenance/alarm", request) ~= nil and cleared
	end
	for _, node in ipairs(cleared and nodes or {}) do node.alarm = nil end
end

---Returns the faults that are in force on a node: its ChaosFaults, `store` (a ShareState), and `cut_from` (the names of
---the nodes that it cannot connect to on every port).
---@param node ChaosNode
---@return table<string, any>
function Fleet:faults(node)
	local faults = { store = not self:has_store(node) and self.share:state(node.name) or nil }
	for _, name in ipairs(FAULTS) do faults[name] = node[name] or nil end
	local unreachable = self:select(function(other) return not self.network:reaches(node.address, other.address) end)
	faults.cut_from = unreachable[1] and table.concat(fleet.names(unreachable), " ")
	return faults
end

---@return string  the faults of all nodes, for the log
function Fleet:describe_faults()
	local parts = {}
	for _, node in ipairs(self.nodes) do
		local faults = self:faults(node)
		for _, name in ipairs(tables.sorted(faults)) do
			local detail = type(faults[name]) == "string" and " " .. faults[name] or ""
			table.insert(parts, ("%s %s%s"):format(node.name, name, detail))
		end
	end
	return parts[1] and table.concat(parts, ", ") or "none"
end

---(waits) Kills every process at once, and deletes every file.
---@param copy string?  a directory that receives the files first
---@return string[] orphans  the IDs of the processes that belonged to no node's tree
function Fleet:close(copy)
	self.share:heal()
	self:power_off(table.concat(tables.sorted(self.world.machines), " "))
	if copy then proc.run { "cp", "-r", "--sparse=always", self.world.root, copy } end
	self.network:close()
	for _, path in ipairs(self.mounts) do world.succeed("umount", "--lazy", path) end
	for _, run in ipairs(self.world.runs) do
		if self.skewed[run.name] then -- libfaketime leaves these behind if a process is killed
			fs.remove("/dev/shm/faketime_shm_" .. run.pid)
			fs.remove("/dev/shm/sem.faketime_sem_" .. run.pid)
		end
	end
	return self.world:close()
end

---(waits) A process has one fleet.
---@param command "run"|"supervise"
---@return ChaosFleet
function fleet.new(command)
	local w = world.new { policy = { keep = KEEP } }
	w.network = network.new(w.root, w.net)
	return setmetatable({ command = command, nodes = {}, world = w, network = w.network, share = share.new(w.root),
		mounts = {}, skewed = {} }, Fleet)
end

return fleet
