-- The class of each exit of real etcd 3.4 to 3.7, with each logger and log format. The class `hung` is not read from
-- etcd's output: the supervisor assigns it when it kills etcd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local crypto = require "core.crypto"
local damage = require "spec.integration.damage"
local exits = require "spec.integration.exits"
local kept = require "spec.integration.kept"
local pki = require "spec.integration.pki"
local proc = require "core.proc"
local world = require "spec.integration.world"

local LOGGERS = {
	{ "3.4", "--logger=capnslog" }, { "3.4", "--logger=zap" }, { "3.5", "--logger=zap" },
	{ "3.6", "--log-format=json" }, { "3.6", "--log-format=console" },
	{ "3.7", "--log-format=json" }, { "3.7", "--log-format=console" },
}
local DB, WAL = "member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"
local UNPRIVILEGED = "exec setpriv --bounding-set=-all --inh-caps=-all"
local PURGE = ("mv %s member/wal/0000000000000001-0000000000000010.wal; "):format(WAL) -- as if the first were purged
local LOCK_WAL = [[exec python3 -c 'import fcntl, subprocess, sys
wal = open(sys.argv[1], "r+"); fcntl.lockf(wal, fcntl.LOCK_EX); sys.exit(subprocess.call(sys.argv[2:]))' ]] .. WAL
local TRIALS = tonumber(os.getenv "RUNS") or 20

local function zero(path, offset, count)
	return ("dd if=/dev/zero of=%s bs=%d count=1 seek=%d oflag=seek_bytes conv=notrunc; "):format(path, count, offset)
end

local function read_only(path)
	return ('mount -o bind,ro "$0/%s" "$0/%s"; exec'):format(path, path)
end

local function secure(port)
	return ("--listen-%s-urls=https://HOST:%d"):format(port, port == "peer" and 2380 or 2379)
end

local function with_certificate(port, change)
	local prefix = port == "peer" and "--peer-" or "--"
	return { secure(port), prefix .. "cert-file=DIR/cert", prefix .. "key-file=DIR/key",
		before = "cp ../ca/ca.crt cert; cp ../ca/ca.key key; " .. change }
end

local function automatic(port, file, change)
	return { secure(port), port == "peer" and "--peer-auto-tls" or "--auto-tls",
		before = ('mkdir -p fixtures/%s; cd fixtures/*; cp "$0/../ca/ca.crt" cert.pem; cp "$0/../ca/ca.key" key.pem; %s %s')
			:format(port, change, file), says = ("fixtures/%s/%s .*Delete that file"):format(port, file) }
end

-- By class. A case has the options of Member:start, and: `before`, a shell command or a function that changes the data
-- directory; `says`, a pattern for the message; `except`, a version on which it does not apply.
local CASES = {
	data = {
		["zeroed meta pages"] = { before = zero(DB, 0, 8192) },
		["wrong checksums of the meta pages"] = { before = zero(DB, 72, 4) .. zero(DB, 4096 + 72, 4) },
		["a wrong format version"] = { before = zero(DB, 20, 4) .. zero(DB, 4096 + 20, 4) },
		["a database cut in its meta pages"] = { before = "truncate -s 5000 " .. DB },
		["a database cut after its meta pages"] = { before = "truncate -s 16K " .. DB },
		["an empty database"] = { before = ": >" .. DB },
		["a missing database"] = { before = "rm " .. DB },
		["a database older than the snapshot"] = { before = "cp ../old.db " .. DB },
		["a zeroed page"] = { before = function(dir) damage.zero_page(dir, "key-060") end },
		["a zeroed record"] = { before = function(dir) damage.zero_record(dir, "key-060") end },
		["a flipped bit in the WAL"] = { before = function(dir) damage.flip_wal(dir .. "/member/wal", "key-110") end },
		["a garbled WAL record"] = { before = function(dir) damage.write_at(dir .. "/" .. WAL, 8, "\255\1") end },
		["a missing WAL segment"] = { before = ("mv %s member/wal/0000000000000001-0000000000001000.wal"):format(WAL) },
		-- etcd 3.7 dereferences nil, which proves nothing. The supervisor finds this damage before it starts etcd.
		["a zeroed WAL"] = { before = zero(WAL, 0, 8192), except = "3.7" },
		-- etcd 3.7 does not read these files.
		["missing snapshots"] = { before = PURGE .. "rm member/snap/*.snap", except = "3.7" },
		["damaged snapshots"] = { before = PURGE .. "truncate -s 100 member/snap/*.snap", except = "3.7" },
	},
	permission = {
		["an unreadable data directory"] = { before = "chmod 0 .", shell = UNPRIVILEGED },
		["an unreadable database"] = { before = "chmod 0 " .. DB, shell = UNPRIVILEGED },
		["an unreadable WAL"] = { before = "chmod 0 " .. WAL, shell = UNPRIVILEGED },
		["unreadable snapshots"] = { before = PURGE .. "chmod 0 member/snap/*.snap", shell = UNPRIVILEGED, except = "3.7" },
		["unwritable automatic certificates"] = { secure "peer", "--peer-auto-tls", before = "mkdir -m 0 fixtures",
			shell = UNPRIVILEGED, says = "owner of everything" },
		["a read-only volume"] = { shell = read_only ".", says = "Mount the volume" },
		["a read-only database"] = { shell = read_only(DB), says = "Mount the volume" },
		["a read-only WAL volume"] = { shell = read_only "member/wal", says = "Mount the volume" },
	},
	["disk-full"] = { ["a small volume"] = { shell = 'mount -t tmpfs -o size=1m small "$0"; exec' } },
	port = {
		["a port in use"] = { "--listen-client-urls=http://HOST:2380" },
		["an address of another host"] = { "--listen-peer-urls=http://192.0.2.1:2380", says = "etcd.address",
			shell = [[exec unshare -n sh -c 'ip link set lo up; exec "$@"' -]] },
	},
	flag = {
		["an unknown flag"] = { "--no-such-flag" },
		["a missing value"] = { "--max-wals" },
		["a wrong number"] = { "--max-wals=x" },
		["a wrong boolean"] = { "--enable-pprof=x" },
		["a wrong duration"] = { "--auto-compaction-retention=x" },
		["a wrong cipher"] = { "--cipher-suites=x" },
		["a wrong log level"] = { "--log-level=x" },
		["a short election timeout"] = { "--election-timeout=11" },
		["a wrong variable"] = { env = { ETCD_MAX_WALS = "x" } },
		["a variable that repeats a flag"] = { env = { ETCD_NAME = "x" } },
	},
	certificate = {
		["no client certificate"] = { secure "client" },
		["no peer certificate"] = { secure "peer" },
		["a missing client key"] = with_certificate("client", "rm key"),
		["a missing peer key"] = with_certificate("peer", "rm key"),
		["a damaged certificate"] = with_certificate("client", "sed -i 3d cert"),
		["a damaged key"] = with_certificate("peer", "sed -i 2d key"),
		["an empty automatic peer key"] = automatic("peer", "key.pem", ": >"),
		["an empty automatic peer certificate"] = automatic("peer", "cert.pem", ": >"),
		["a damaged automatic client certificate"] = automatic("client", "cert.pem", "sed -i 3d"),
		["another automatic client key"] = automatic("client", "key.pem", "openssl genpkey -algorithm ed25519 -out"),
	},
	members = {
		["an unlisted name"] = { "--name=other", before = "rm -r member" },
		["an unlisted peer URL"] = { "--initial-cluster=a=http://HOST:2390", before = "rm -r member" },
	},
	crash = {
		["a memory limit"] = { shell = "ulimit -v 4000000; exec", says = "resource limits" },
		["a limit on open files"] = { shell = "exec prlimit --nofile=20", says = "resource limits" },
		["a limit on file sizes"] = { shell = "exec prlimit --fsize=40000", says = "resource limits" },
		["a locked WAL"] = { shell = LOCK_WAL, says = "already locked" },
		["a database on a volume that is not mounted"] = { before = ("ln -sf /nonexistent/db %s"):format(DB) },
	},
}

local function provoke(member, case)
	local options = { shell = case.shell, env = case.env, version = case.version }
	for i, flag in ipairs(case) do options[i] = flag:gsub("%u+", { HOST = member.w:address "a", DIR = member.dir }) end
	member:reset()
	if type(case.before) == "function" then case.before(member.dir) else member:sh(case.before or ":") end
	return member:outcome(options)
end

local function assert_class(class, exit)
	assert.equal(class, exit.class, exit.output:sub(-3000))
end

local function pick(list)
	return list[math.random(#list)]
end

-- Returns a case that leaves every byte of the data as it is.
local function random_obstacle()
	local path = pick { ".", "member", "member/snap", "member/wal", DB, WAL }
	local case = pick {
		{ before = ("chmod %d00 %s"):format(math.random(0, 5), path), shell = UNPRIVILEGED },
		{ shell = read_only(path) },
		{ shell = "exec prlimit --nofile=" .. math.random(5, 150) },
		{ shell = "exec prlimit --fsize=" .. math.random(20000, 130000) },
		{ shell = ("ulimit -v %d; exec"):format(math.random(100000, 8000000)) },
		{ shell = LOCK_WAL },
		{ shell = ('mount -t tmpfs -o size=1m full "$0"; cd "$0"; cp -a "$0.intact/member" .; '
			.. "cat /dev/zero >fill 2>&- || truncate -s -%dK fill; exec"):format(4 * math.random(0, 4)) },
	}
	if math.random(3) == 1 then case[1], case[2] = "--logger=zap", "--log-outputs=/dev/null" end
	return case
end

-- Overwrites a sector or a page of the database, or cuts the file.
local function random_damage()
	local size, bytes, filler = pick { 512, 4096, 8192 }, {}, pick { 0, 255, false }
	local offset = size * math.random(0, 60000 // size)
	for i = 1, size do bytes[i] = string.char(filler or math.random(0, 255)) end
	if math.random(5) == 1 then return { before = ("truncate -s %d %s"):format(offset, DB) } end
	return { before = function(dir) damage.write_at(dir .. "/" .. DB, offset, table.concat(bytes)) end }
end

for _, logger in ipairs(LOGGERS) do
	local version, flag = table.unpack(logger)

	local function it(name, body)
		world.it(name, function(w)
			local tried = proc.run { "unshare", "-m", "true", timeout = 20 }
			if not tried or tried.status ~= 0 then busted.pending "requires root" end
			local member = exits.member(w, version)
			member.logging = { flag }
			body(member, w)
		end)
	end

	describe(("an exit of etcd %s with %s"):format(version, flag), function()
		it("has the class of the fault that prevents its start", function(member, w)
			local wrong = {}
			pki.authority(w:machine "a".dir .. "/ca")
			for class, cases in pairs(CASES) do
				for name, case in pairs(cases) do
					local exit = case.except ~= version and provoke(member, case)
					if exit and (exit.class ~= class or not exit.why:find(case.says or "") or exit.why:find "%d:%d%d:%d%d") then
						wrong[#wrong + 1] = ("%s is %s: %s"):format(name, exit.class, exit.why)
					end
				end
			end
			assert.equal("", table.concat(wrong, "\n"))
		end)

		it("has the class of a signal, whatever it logged before", function(member, w)
			for signal, class in pairs { KILL = "killed", QUIT = "crash", BUS = "crash", TERM = "ended" } do
				-- Only as PID 1 does etcd exit with status 0 after SIGTERM.
				local run = member:start { shell = class == "ended" and "exec unshare --pid --kill-child" or nil }
				w:must_put("a", "k", "v")
				cluster.call(w:client "a", "/v3/kv/put", { key = crypto.base64 "illegal tag", lease = 7 })
				kept.kill(kept.child(w, "a") or run.pid, signal)
				assert_class(class, member:exit_of(run))
			end
		end)

		it("has the class of a refusal by the cluster", function(member, w)
			local join = { "--initial-cluster-state=existing", ("--initial-cluster=a=%s,b=%s"):format(w:peer "a", w:peer "b"),
				node = "b" }
			member:start {}
			w:must_put("a", "k", "v")
			assert_class("members", member:outcome(join))
			local id = world.wait(function() return cluster.add(w:client "a", w:peer "b") end, 20, "b is added")
			local run = member:start(join)
			w:must_put("b", "k", "v")
			world.wait(function() return cluster.remove(w:client "a", id) end, 20, "b is removed")
			assert_class("removed", member:exit_of(run, true))
			assert_class("removed", member:exit_of(member:start(join)))
		end)

		it("is `version` on the data of a later release", function(member, w)
			if version == "3.7" then -- there is none yet
				member:sh("LC_ALL=C sed -i 's/Version3\\.7\\.0/Version3.9.0/g' " .. DB)
			else
				member:sh 'rm -r member "$0.intact"'
				exits.member(w, ("3.%d"):format(version:sub(3) + 1))
			end
			assert_class("version", member:outcome {})
		end)

		it("is never `data` if the data is intact #invariant", function(member)
			math.randomseed(world.seed, #flag + version:byte(3))
			local cases = {}
			for minor = 4, 7 do cases[#cases + 1] = { version = "3." .. minor, before = PURGE } end
			for _ = 1, TRIALS do cases[#cases + 1] = random_obstacle() end
			for _, case in ipairs(cases) do
				local exit = provoke(member, case)
				assert.not_equal("data", exit.class, exit.output:sub(-3000))
			end
		end)

		it("is `data` after random damage to the database", function(member)
			math.randomseed(world.seed, #flag + version:byte(3))
			assert_class("data", provoke(member, { "--logger=zap", "--log-outputs=/dev/null", before = zero(DB, 0, 8192) }))
			for _ = 1, TRIALS do
				local exit = provoke(member, random_damage())
				if exit.class ~= "none" then assert_class("data", exit) end -- else the damage missed what etcd reads
			end
		end)
	end)
end
