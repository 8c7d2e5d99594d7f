-- Starts a real etcd on a fresh copy of one member's data, and classifies its exit as the supervisor does.
-- SPDX-License-Identifier: MIT
local cluster = require "spec.integration.cluster"
local exit_reasons = require "supervisor.exit_reasons"
local fs = require "core.fs"
local world = require "spec.integration.world"

local exits = {}
local Member = {}
Member.__index = Member

local TAIL = 64 << 10 -- bytes of output that the supervisor keeps

local function append(list, more)
	return table.move(more, 1, #more, #list + 1, list)
end

---Starts etcd. o: [n] further flags, env, version, node, and `shell`: a command that gets etcd's command line as
---arguments, in the data directory and a private mount namespace.
function Member:start(o)
	local w, name = self.w, o.node or "a"
	local argv = o.shell and { "unshare", "-m", "sh", "-ec", 'cd "$0"; ' .. o.shell .. ' "$@"', self.dir } or {}
	append(argv, { self.binaries[o.version or self.version], "--name", name, "--data-dir", w:machine(name).data,
		"--initial-cluster", name .. "=" .. w:peer(name), "--initial-advertise-peer-urls", w:peer(name),
		"--listen-peer-urls", w:peer(name), "--listen-client-urls", w:client(name), "--advertise-client-urls",
		w:client(name), "--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=50" })
	append(argv, not o.version and self.logging or {})
	argv.env = o.env
	return w:process(name, append(argv, o))
end

---Waits for the exit of a process, and classifies it.
function Member:exit_of(run, worked)
	run:exit(20)
	local output = run:log():sub(-TAIL)
	local exit = exit_reasons.read(run.done, output, worked, self.dir)
	exit.output = output
	return exit
end

---Starts etcd, and returns its exit, or the class "none" if it serves a read.
function Member:outcome(o)
	local run = self:start(o)
	world.wait(function()
		return run.done or cluster.call(self.w:client(run.name), "/v3/kv/range", { key = "AA==" }, nil, 0.5)
	end, 10, "etcd exits or serves", 0.02)
	if run.done then return self:exit_of(run) end
	run:kill "KILL"
	run:exit()
	return { class = "none", output = run:log() }
end

---Runs a shell command in the data directory.
function Member:sh(command)
	return world.succeed("sh", "-ec", 'cd "$0"; ' .. command, self.dir)
end

---Puts the intact data back.
function Member:reset()
	world.succeed("sh", "-ec", 'rm -rf "$0"; cp -a "$0.intact" "$0"', self.dir)
end

---Creates a stopped member whose data has 120 keys, leases and two Raft snapshots; ../old.db is an earlier database.
---Set `logging` to flags.
function exits.member(w, version)
	local binaries = setmetatable({}, { __index = function(known, wanted)
		known[wanted] = assert(cluster.binary(wanted))
		return known[wanted]
	end })
	local self = setmetatable({ w = w, version = version, dir = w:machine "a".data, binaries = binaries }, Member)
	local function session(first, last)
		self:start {}
		for i = first, last do w:must_put("a", ("key-%03d"):format(i), ("x"):rep(200)) end
		assert(cluster.change(w:client "a", "/v3/lease/grant", { TTL = 3600 }))
		w:await_cluster_version "a"
		w:stop "a"
	end
	session(1, 10)
	self:sh "cp member/snap/db ../old.db"
	session(11, 120)
	self:sh "rm -f member/wal/*.tmp; truncate -s 128K member/wal/*.wal" -- the rest is preallocated space
	assert(fs.rename(self.dir, self.dir .. ".intact"))
	self:reset()
	return self
end

return exits
