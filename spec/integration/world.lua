-- world.lua - a world for one test: machines on 127.x addresses, a provider's list that the test
-- writes, and the processes on them, each `etcd-bootstrap run` that becomes a real etcd.  A test
-- waits for conditions, never for a time, and the world ends with it: only processes that it
-- started are stopped, and none may be left.
-- SPDX-License-Identifier: MIT

local busted = require "busted"
local assert = require "luassert"
local task = require "core.task"
local proc = require "core.proc"
local fs = require "core.fs"
local json = require "core.json"
local cluster = require "spec.integration.cluster"
local lua_errors = require "spec.support.lua_errors"

local world = {}
local World = {}
World.__index = World
local Run = {}
Run.__index = Run

local BUSY <const> = 4 -- times as long as on a machine that does nothing else

local function succeed(...)
	local result = assert(proc.run { timeout = 60, ... })
	if result.status ~= 0 then
		error(table.concat({ ... }, " ") .. " failed: " .. result.stderr, 2)
	end
	return result.stdout
end

local function read(path)
	local file = io.open(path, "rb")
	if not file then
		return nil
	end
	local text <const> = file:read "a"
	file:close()
	return text
end

-- By rename, so that a run that reads meanwhile sees one or the other.
local function write(path, text)
	local file = assert(io.open(path .. ".new", "wb"))
	assert(file:write(text))
	assert(file:close())
	assert(os.rename(path .. ".new", path))
end

world.read, world.write, world.succeed = read, write, succeed
world.here = succeed("pwd"):gsub("%s+$", "")
world.binary = os.getenv "ETCD_BOOTSTRAP" or world.here .. "/build/etcd-bootstrap"
world.etcd = os.getenv "ETCD" or "etcd"
world.seed = math.tointeger(tonumber(os.getenv "SEED")) or 1

--- The version of the etcd that worlds run.
function world.etcd_version()
	return succeed(world.etcd, "--version"):match "etcd Version: ([%d.]+)"
end

--- Waits for a condition: the first true value of `holds()` within `seconds` of a machine that does nothing else; a
--- busy one gets several times as long.  What else it returned last tells why it did not hold.
--- Without a `step` in seconds, it polls less often as it waits, since most polls are requests to etcd.
function world.wait(holds, seconds, what, step)
	seconds = BUSY * (seconds or 30)
	local began = task.now()
	while true do
		local value, why = holds()
		if value then
			return value
		end
		local waited = task.now() - began
		if waited > seconds then
			error(("after %g s still not: %s%s"):format(seconds, what, why and ": " .. tostring(why) or ""), 2)
		end
		task.sleep(step or math.min(0.05 + waited / 10, 0.25))
	end
end

--- Waits until `get()` returns a string that matches the pattern. A supervisor's pages lag behind its log and etcd.
function world.await_match(pattern, get)
	return world.wait(function()
		local text = get()
		return text and text:find(pattern) and text, text
	end, 30, "a match for " .. pattern)
end

--- Waits until `get()` returns a value that is deeply equal to the expected one.
function world.await_same(expected, get)
	world.wait(function() return pcall(assert.same, expected, (get())) end, 30, "the expected value")
end

--- Calls an assertion about data safety, such as that no acknowledged write is lost. Its failure is never rerun.
function world.invariant(check, ...)
	local holds, message = pcall(check, ...)
	if not holds then error("#invariant violated: " .. tostring(message), 2) end
end

-- Runs ------------------------------------------------------------------------------------------

local function start(w, name, argv, o)
	w.count = w.count + 1
	local base = ("%s/%s/%d"):format(w.root, name, w.count)
	if w.network then
		local wrap = w.network:wrap(w.machines[name].address)
		argv = table.move(argv, 1, #argv, #wrap + 1, wrap)
	end
	argv.env = { ETCD_BOOTSTRAP_WORLD = w.root }
	for _, part in ipairs { w.machines[name].env or {}, o.env or {} } do
		for key, value in pairs(part) do
			argv.env[key] = value
		end
	end
	argv.stdout, argv.stderr = base .. ".out", base .. ".err"
	local child = assert(proc.spawn(argv))
	local run = setmetatable({ name = name, child = child, pid = child.pid,
		out = argv.stdout, err = argv.stderr }, Run)
	w.runs[#w.runs + 1] = run
	task.spawn(function()
		run.done = child:wait()
	end)
	return run
end

--- What it has said so far.
function Run:log()
	return read(self.err) or ""
end

function Run:stdout()
	return read(self.out) or ""
end

--- Waits for its end; 128+n for a signal, as a shell counts.
function Run:exit(seconds)
	world.wait(function()
		return self.done
	end, seconds or 60, self.name .. " has ended")
	return self.done.status or 128 + self.done.signal
end

--- Waits until its log has the plain text.
function Run:says(text, seconds)
	world.wait(function()
		return self:log():find(text, 1, true)
	end, seconds, self.name .. " says: " .. text)
end

function Run:kill(signal)
	if not self.done then
		self.child:kill(signal)
	end
end

local function add_descendants(pids, pid)
	pids[#pids + 1] = tostring(pid)
	for _, thread in ipairs(fs.list(("/proc/%s/task"):format(pid)) or {}) do
		for child in (read(("/proc/%s/task/%s/children"):format(pid, thread)) or ""):gmatch "%d+" do
			add_descendants(pids, child)
		end
	end
	return pids
end

local function exited(pid)
	local stat = read(("/proc/%s/stat"):format(pid))
	return not stat or stat:find "%) [ZX] " and #(fs.list(("/proc/%s/task"):format(pid)) or {}) <= 1
end

local function is_etcd(pid)
	local name = read(("/proc/%s/comm"):format(pid)) or ""
	return name == "etcd\n" or name:find "^etcd%-%d"
end

-- Kills the runs with their descendants, or with those that pass `only`. An etcd that outlived its supervisor would shut
-- down in good order, which takes up to 7 s without its peers.
local function power_off(runs, only)
	local pids = {}
	for _, run in ipairs(runs) do
		for i, pid in ipairs(not run.done and add_descendants({}, run.pid) or {}) do
			if i == 1 or not only or only(pid) then pids[#pids + 1] = pid end
		end
	end
	if pids[1] then assert(proc.run { "sh", "-c", 'kill -KILL "$@"', "-", timeout = 60, table.unpack(pids) }) end
	for _, pid in ipairs(pids) do
		world.wait(function() return exited(pid) end, 20, "process " .. pid .. " has exited", 0.005)
	end
	for _, run in ipairs(runs) do run:exit(20) end
end

-- Machines --------------------------------------------------------------------------------------

--- The machine of that name, made when first named.  o: address, env (of all that is started there), volume
--- (its log lies on another disk, below this directory of the machine's).
function World:machine(name, o)
	local m = self.machines[name]
	if not m then
		o = o or {}
		self.last = self.last + 1
		local dir = self.root .. "/" .. name
		local address = o.address or self.network and self.network:host() or self.net .. "." .. self.last
		m = { name = name, dir = dir, address = address, env = o.env,
			data = dir .. "/data", output = dir .. "/etcd.env", list = self.root .. "/list.json" }
		assert(fs.mkdir(dir))
		if o.volume then
			m.volume = dir .. "/" .. o.volume
			m.wal = m.volume .. "/wal"
			assert(fs.mkdir(m.volume))
		end
		self.machines[name] = m
	end
	return m
end

function World:address(name)
	return self:machine(name).address
end

function World:peer(name)
	return self.scheme .. "://" .. self:address(name) .. ":2380"
end

function World:client(name)
	return self.scheme .. "://" .. self:address(name) .. ":2379"
end

--- The provider's list: { "a", { "c", state = "dead" }, desired = 3 }; with `for_machine`, what that one sees.
function World:list(entries, for_machine)
	local instances = json.list {}
	for i, entry in ipairs(entries) do
		local one = type(entry) == "table" and entry or { entry }
		instances[i] = { id = one[1], name = one[1], address = one.address or self:address(one[1]),
			other_addresses = one.others and { private_v4 = one.others }, state = one.state or "live", since = one.since,
			surplus = one.surplus }
	end
	local path = self.root .. "/list.json"
	if for_machine then
		local m = self:machine(for_machine)
		path = m.dir .. "/list.json"
		m.list = path
	end
	write(path, json.encode { instances = instances, desired = entries.desired,
		complete = entries.complete, lag = entries.lag })
end

local function braces(fields)
	local lines = {}
	for key, value in pairs(fields) do
		lines[#lines + 1] = ("\t%s = %s,\n"):format(key, value)
	end
	table.sort(lines)
	return "{\n" .. table.concat(lines) .. "}"
end

local function merged(...)
	local all = {}
	for _, part in ipairs { ... } do
		for key, value in pairs(part) do
			all[key] = value or nil
		end
	end
	return all
end

-- Each field is Lua source; what a test gives replaces what stands here, false leaves it out.
-- A top-level field may also be a function that takes the machine and returns the source.
local function policy(w, m, o)
	local etcd = merged({
		data_dir = ("%q"):format(m.data), connect_timeout = "1", probe_timeout = "5",
		token = ("%q"):format("world-" .. w.net), extra = m.wal and ("{ ETCD_WAL_DIR = %q }"):format(m.wal),
	}, w.etcd, o.etcd or {})
	local fields = merged({
		discover = ("static { file = %q, self = %q }"):format(m.list, m.name),
		decide = "steady { evict_after = 1, evict_gone_after = 1 }",
		interval = "0.2",
		timeout = "240",
		output = ("{ [%q] = \"env\" }"):format(m.output),
		exec = ("{ %q, \"--logger=zap\" }"):format(world.etcd),
		etcd = braces(etcd),
	}, w.policy, o.policy or {})
	for key, value in pairs(fields) do
		if type(value) == "function" then fields[key] = value(m) end
	end
	return (o.prelude or "") .. "return " .. braces(fields) .. "\n"
end

--- Starts a verb (default run) on a machine.  o: [n] arguments, verb, env, policy, etcd, prelude, wrap.
function World:boot(name, o)
	o = o or {}
	local m = self:machine(name)
	local path = m.dir .. "/policy.lua"
	write(path, policy(self, m, o))
	local argv = {}
	table.move(o.wrap or {}, 1, #(o.wrap or {}), 1, argv)
	argv[#argv + 1] = world.binary
	argv[#argv + 1] = o.verb or "run"
	argv[#argv + 1] = path
	table.move(o, 1, #o, #argv + 1, argv)
	m.run = start(self, name, argv, o)
	return m.run
end

--- Starts another verb beside the etcd that runs there, which stays the machine's own run.
function World:beside(name, verb, o)
	local etcd = self:machine(name).run
	local run = self:boot(name, merged(o or {}, { verb = verb }))
	self.machines[name].run = etcd
	return run
end

--- What names stand for on this machine alone, as o.wrap of a boot: a private /etc/hosts.  Nil where that
--- takes rights that we lack.
function World:hosts(name, lines)
	local path = self:machine(name).dir .. "/hosts"
	write(path, "127.0.0.1 localhost\n" .. table.concat(lines, "\n") .. "\n")
	local wrap = { "unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', path }
	local tried = proc.run { timeout = 20, "unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/hosts', path }
	return tried and tried.status == 0 and wrap or nil
end

--- What makes that directory hang for one command alone, as o.wrap of a boot.  Nil where that takes rights that we lack.
function world.hanging(dir)
	local wrap = { "unshare", "-m", "python3", world.here .. "/spec/integration/hang.py", dir }
	local tried = proc.run { timeout = 20, wrap[1], wrap[2], wrap[3], wrap[4], dir, "true" }
	return tried and tried.status == 0 and wrap or nil
end

--- An etcd that nobody's run has started: a member of that name and peer URL, added via another.  -> member id
function World:member(machine, name, peer_url, via, o)
	o = o or {}
	local id = world.wait(function() -- right after its founding a cluster takes none
		return cluster.add(self:client(via), peer_url, false, self.tls)
	end, 20, via .. " adds " .. name)
	local list = { name .. "=" .. peer_url }
	for _, one in ipairs(self:members(via).all) do
		if one.started then list[#list + 1] = one.name .. "=" .. one.peer end
	end
	local here = self:machine(machine)
	local argv = { world.etcd, "--logger=zap", "--name", name, "--data-dir", here.data, "--initial-cluster-state", "existing",
		"--initial-cluster", table.concat(list, ","), "--initial-advertise-peer-urls", peer_url,
		"--listen-peer-urls", o.listen or peer_url,
		"--listen-client-urls", self:client(machine), "--advertise-client-urls", self:client(machine) }
	if o.wrap then
		local wrapped = table.move(o.wrap, 1, #o.wrap, 1, {})
		argv = table.move(argv, 1, #argv, #wrapped + 1, wrapped)
	end
	self:process(machine, argv)
	self:must_work(machine)
	return id
end

--- Any other process on a machine.
function World:process(name, argv)
	local m = self:machine(name)
	m.run = start(self, name, argv, { env = argv.env })
	return m.run
end

--- Boots and waits for the end.
function World:ends(name, o)
	local run = self:boot(name, o)
	return run:exit(o and o.seconds or 60), run
end

function World:boot_all(names, o)
	for name in names:gmatch "%S+" do
		self:boot(name, o)
	end
end

--- Its service is stopped in good order.
function World:stop(name)
	local run = self:machine(name).run
	run:kill "TERM"
	run:exit(20)
end

local function ours(w)
	local left = {}
	for _, pid in ipairs(fs.list "/proc") do
		local environ = pid:match "^%d+$" and read("/proc/" .. pid .. "/environ")
		if environ and environ:find("ETCD_BOOTSTRAP_WORLD=" .. w.root .. "\0", 1, true) then
			left[#left + 1] = pid
		end
	end
	return left
end

-- The etcd of a killed supervisor gets SIGTERM, and needs time to exit. Returns the processes that remain.
local function await_orphans(w)
	local limit, left = task.now() + BUSY * 5, ours(w)
	while left[1] and task.now() < limit do
		task.sleep(0.1)
		left = ours(w)
	end
	return left
end

--- Power off: no process gets to say anything.
function World:kill(name)
	power_off { self:machine(name).run }
end

--- Kills only the node's own process. The etcd of a supervisor gets SIGTERM, and may take a while to exit.
function World:crash(name)
	local run = self:machine(name).run
	run:kill "KILL"
	run:exit(20)
end

--- The disk is lost: data and everything that this machine remembered.
function World:wipe(name)
	local m = self:machine(name)
	succeed("rm", "-rf", m.data, m.data .. ".state", m.output, m.volume)
	if m.volume then
		assert(fs.mkdir(m.volume))
	end
end

function World:pause(name)
	local run = self:machine(name).run
	run:kill "STOP"
	world.wait(function() -- the signal takes effect later
		return run.done or (read(("/proc/%d/stat"):format(run.pid)) or ""):find "%) [TtZ] "
	end, 20, name .. " is stopped", 0.002)
end

function World:resume(name)
	self:machine(name).run:kill "CONT"
end

--- A listener that misbehaves: see faults.py.
function World:fault(name, ...)
	self:machine(name)
	local run = start(self, name, { "python3", world.here .. "/spec/integration/faults.py", ... }, {})
	world.wait(function()
		return run:stdout():find("ready", 1, true)
	end, 20, "faults.py listens for " .. name)
	return run
end

-- What is to be seen ------------------------------------------------------------------------------

function World:output(name)
	return read(self:machine(name).output)
end

--- The output file as a table.
function World:env(name)
	local env = {}
	for key, value in (self:output(name) or ""):gmatch "([%w_]+)=([^\n]*)" do
		env[key] = value
	end
	return env
end

function World:exists(name, path)
	return fs.stat(self:machine(name).dir .. "/" .. path) ~= nil
end

function World:claimed(name)
	local m = self:machine(name)
	return fs.stat((m.wal or m.data .. "/member/wal") .. "/claim.json") ~= nil
end

function World:has_log(name)
	local m = self:machine(name)
	for _, file in ipairs(fs.list(m.wal or m.data .. "/member/wal") or {}) do
		if file:match "%.wal$" then
			return true
		end
	end
	return false
end

--- Directories of data that were moved aside on this machine.
function World:asides(name)
	local found = {}
	for _, file in ipairs(fs.list(self:machine(name).data) or {}) do
		if file:find("aside", 1, true) then
			found[#found + 1] = file
		end
	end
	return found
end

function World:members(via)
	return cluster.members(self:client(via), self.tls)
end

---Waits until `holds` is true of the member list. A request for the list that fails is repeated.
function World:await_members(via, holds, seconds, what)
	world.wait(function()
		local list, message = self:members(via)
		return list and holds(list), message
	end, seconds, what)
end

function World:health(name)
	return cluster.healthy(self:client(name), self.tls)
end

-- A new etcd can serve for 4 s before it has a cluster version. Until then, a probe may take it for still bootstrapping.
local function await_serving(w, name, holds, what)
	world.wait(holds, 30, what)
	world.wait(function() return cluster.version(w:client(name), w.tls) end, 30, name .. " has a cluster version")
end

--- Waits until etcd says there that it is healthy: for a moment it may have no leader.
function World:must_work(name)
	await_serving(self, name, function()
		return self:health(name)
	end, name .. " is healthy")
end

--- Waits until one of these leads -> its name
function World:leader(names)
	return world.wait(function()
		for name in names:gmatch "%S+" do
			local said = cluster.status(self:client(name), self.tls)
			if said and said.leader == said.header.member_id then
				return name
			end
		end
	end, 30, "one of " .. names .. " leads")
end

function World:put(via, key, value)
	return cluster.put(self:client(via), key, value, self.tls)
end

function World:get(via, key)
	return cluster.get(self:client(via), key, self.tls)
end

--- Writes as soon as the cluster takes it.
function World:must_put(via, key, value)
	await_serving(self, via, function()
		return self:put(via, key, value)
	end, ("%s takes a write of %s"):format(via, key))
end

--- Waits until the key has that value. If etcd keeps responding with another one, a write is lost.
function World:must_get(via, key, value)
	await_serving(self, via, function()
		local found, message = self:get(via, key)
		return found == value and not message, message or "#invariant violated: it is " .. tostring(found):sub(1, 200)
	end, ("%s reads %s as %s"):format(via, key, value))
end

local function agreed(w, names)
	local id
	for _, name in ipairs(names) do
		local seen = w:health(name) and w:members(name)
		if not seen or seen.names ~= table.concat(names, " ") or seen.waiting > 0 then
			return nil
		end
		id = id or seen.cluster_id
		world.invariant(assert.equal, id, seen.cluster_id, "there are two clusters")
		if not cluster.version(w:client(name), w.tls) then return nil, name .. " has no cluster version" end
	end
	return id
end

--- Waits until exactly these form one healthy cluster, all started voters; its id.
function World:converge(names, seconds)
	local sorted = {}
	for name in names:gmatch "%S+" do
		sorted[#sorted + 1] = name
	end
	table.sort(sorted)
	return world.wait(function()
		return agreed(self, sorted)
	end, seconds or 60, "one healthy cluster of " .. names)
end

--- Waits until nodes that join as voters at the same time are healthy. If one is added while another's etcd is about
--- to start, that etcd exits because its member list is outdated. It is then restarted once, as by a service manager.
function World:await_joiners(names)
	local restarted = {}
	world.wait(function()
		local healthy = true
		for name in names:gmatch "%S+" do
			local run = self.machines[name].run
			if run.done and not restarted[name] and run:log():find("member count is unequal", 1, true) then
				restarted[name] = self:boot(name)
			end
			healthy = healthy and self:health(name)
		end
		return healthy
	end, 90, names .. " have joined")
end

--- Moves the leadership to the chosen one of these members, and waits until all of them follow it.
function World:lead(chosen, names)
	world.wait(function()
		local own = cluster.status(self:client(chosen), self.tls)
		if not own then return nil, chosen .. " does not respond" end
		local id, followed = own.header.member_id, true
		for name in names:gmatch "%S+" do
			local status = cluster.status(self:client(name), self.tls) or { header = {} }
			if status.leader ~= id then followed = false end
			if name ~= chosen and status.leader and status.leader == status.header.member_id then
				cluster.call(self:client(name), "/v3/maintenance/transfer-leadership", { targetID = id }, self.tls)
			end
		end
		return followed
	end, 30, chosen .. " leads")
end

local function await_caught_up(w, name, index)
	world.wait(function()
		local status, message = cluster.status(w:client(name), w.tls)
		return status and tonumber(status.raftAppliedIndex) >= index, message
	end, 30, name .. " has caught up")
end

--- Waits until a new cluster has its members' version. If one started after the first election, it is 3.0 for up to 4 s.
function World:await_cluster_version(names)
	for name in names:gmatch "%S+" do
		world.wait(function()
			local version = cluster.version(self:client(name), self.tls)
			return version and version ~= "3.0.0", version
		end, 30, name .. " knows the cluster version")
	end
end

--- Waits until these nodes are a settled cluster: all are started voters, follow the chosen leader, know the cluster
--- version and have applied the leader's log. The leader is $LEADER if that is one of them, and otherwise the first.
--- Returns the cluster's ID and the leader's name.
function World:settle(names)
	local id, leader = self:converge(names), names:match "%S+"
	for name in names:gmatch "%S+" do
		if name == os.getenv "LEADER" then leader = name end
	end
	self:lead(leader, names)
	self:await_cluster_version(names)
	local status = world.wait(function() return cluster.status(self:client(leader), self.tls) end, 30, leader .. " responds")
	for name in names:gmatch "%S+" do await_caught_up(self, name, tonumber(status.raftIndex)) end
	return id, leader
end

--- Runs the bootstrap on these nodes without starting etcd, so that none of them sees a cluster with quorum.
function World:configure_all(names)
	self:boot_all(names, { "--no-exec" })
	for name in names:gmatch "%S+" do
		local run = self.machines[name].run
		assert.equal(0, run:exit(), run:log())
	end
end

--- Bootstraps a cluster of these nodes under `run`, and returns its ID once it has settled.
function World:founded(names, list)
	local entries = list or {}
	for name in names:gmatch "%S+" do
		entries[#entries + 1] = name
	end
	self:list(entries)
	self:boot_all(names)
	return (self:settle(names))
end

-- The end of a world ------------------------------------------------------------------------------

-- What we said, and the last words of etcd, whose lines are long.
local function tail(log)
	local mine, theirs = {}, {}
	for line in log:gmatch "[^\n]+" do
		local to = line:find "^etcd%-bootstrap: " and mine or theirs
		to[#to + 1] = line:sub(1, 300)
	end
	local said = table.concat(mine, "\n", math.max(1, #mine - 30))
	return said .. "\n" .. table.concat(theirs, "\n", math.max(1, #theirs - 4))
end

function World:tails()
	local parts = {}
	for _, run in ipairs(self.runs) do
		local how = run.done and "ended with " .. (run.done.status or "signal " .. run.done.signal)
			or "still runs"
		parts[#parts + 1] = ("==> %s, process %d, %s\n%s"):format(run.name, run.pid, how, tail(run:log()))
	end
	return table.concat(parts, "\n")
end

--- Has `lua_error` cover the output of a command that is not one of the world's runs.
---@param name string  of the node
---@param output string
function World:scan(name, output)
	local line = not self.raised and lua_errors.find(output)
	if line then self.raised = ("raw Lua error on %s: %s"):format(name, line) end
end

--- Returns a message if any process has printed a raw Lua error. Call it before `close`, which deletes the logs.
---@return string?
function World:lua_error()
	for _, run in ipairs(self.runs) do
		self:scan(run.name, run:log())
		self:scan(run.name, run:stdout())
	end
	return self.raised
end

--- Stops what is left; an orphan, a process that no run of ours waits for, is an error.
function World:close()
	power_off(self.runs, is_etcd)
	local orphans = await_orphans(self)
	for _, pid in ipairs(orphans) do
		proc.run { "kill", "-9", pid }
	end
	if not os.getenv "KEEP_WORLD" then
		local removed = assert(proc.run { "rm", "-rf", self.root, timeout = 600 }) -- whole nodes take minutes on a busy disk
		assert(removed.status == 0, removed.stderr)
	end
	return orphans
end

-- 127.A.B.0/24 from our own process id: no two specs that run at the same time share it.
function world.range()
	local pid = proc.pid()
	return ("127.%d.%d"):format(64 + pid // 250 % 160, pid % 250)
end

--- A new world.  o: policy, etcd (fields of every policy file), scheme, tls (for our own questions).
--- If its field `network` is set to a ChaosNetwork, every machine is a host of that.
function world.new(o)
	o = o or {}
	local root = succeed("mktemp", "-d", "-t", "etcd-bootstrap-world.XXXXXX"):gsub("%s+$", "")
	return setmetatable({ root = root, net = world.range(), last = 0, count = 0, machines = {}, runs = {},
		policy = o.policy or {}, etcd = o.etcd or {}, scheme = o.scheme or "http", tls = o.tls }, World)
end

--- A test with a world of its own; on failure the tails of all logs are shown. A raw Lua error in one of them
--- fails the test, which is then not rerun.
function world.it(name, body)
	busted.it(name, function()
		math.randomseed(world.seed)
		local w = world.new()
		local ok, why = xpcall(body, function(message)
			return type(message) == "string" and debug.traceback(message, 2) or message
		end, w)
		local raised = w:lua_error()
		if raised then
			ok, why = false, ("#invariant violated: %s\n%s"):format(raised, ok and "" or why)
		end
		if not ok then
			io.write("\n", name, "\n", w:tails(), "\n")
		end
		local orphans = w:close()
		if not ok then
			error(why, 0)
		end
		assert.same({}, orphans, "processes were left")
	end)
end

return world
