-- What a start costs, beside the least that it could: etcd-bootstrap lua tools/bench/start.lua TURNS FLOOR RUNS,
-- the compiled turns.c and floor.c.  On a simulated AWS three machines are a cluster, of which one has
-- stopped and starts again; on three others nothing runs.  These are looked for as a group, for which the metadata and
-- Auto Scaling are asked as well, and by a tag, which asks no more than the floor does.  A line for each command: what
-- it is; its CPU time, how many floors that is, its peak memory; the goal.
-- SPDX-License-Identifier: MIT
local cloud = require "spec.integration.cloud"
local fs = require "core.fs"
local proc = require "core.proc"
local secure = require "tools.bench.secure"
local world = require "spec.integration.world"

local turns, floor, runs = ...
local SYSTEM = "/etc/ssl/certs/ca-certificates.crt"

-- The words of a command, with its environment before them.  OpenSSL's own settings hold: those of a machine may ask
-- for a key exchange that takes as long as all else.
local function with(env, ...)
	local words = { "OPENSSL_CONF=/dev/null" }
	for key, value in pairs(env) do
		if value then words[#words + 1] = key .. "=" .. value end
	end
	return table.move({ ... }, 1, select("#", ...), #words + 1, words)
end

-- A group's machines, which trust that authority -> the first of them.
local function machines(w, c, name, authority)
	local group = c:group(name, { desired = 3 })
	local names = c:machines(group, { group = name })
	for one in names:gmatch "%S+" do w:machine(one).env.AWS_CA_BUNDLE = authority end
	return w:machine(group[1].id), names
end

local function commands(w, c)
	local authority = secure(w, c)
	w.etcd.version = ("%q"):format(world.etcd_version()) -- or asking etcd for it is measured as well
	local restarted, names = machines(w, c, "etcd", authority)
	w:boot_all(names)
	w:converge(names)
	w:stop(restarted.name)
	local idle = machines(w, c, "idle", authority)
	assert(w:ends(idle.name, { verb = "check" }) == 0)
	local policy, tagged = idle.dir .. "/policy.lua", idle.dir .. "/tagged.lua"
	local text, found = world.read(policy):gsub("aws%.asg%(%)", 'aws.tags { ["aws:autoscaling:groupName"] = "idle" }')
	assert(found == 1)
	world.write(tagged, text)
	local bundled = { AWS_CA_BUNDLE = w.root .. "/bundle.crt" } -- that authority among all those of the system
	world.write(bundled.AWS_CA_BUNDLE, world.read(SYSTEM) .. world.read(authority))
	for key, value in pairs(idle.env) do bundled[key] = bundled[key] or value end
	local metadata = idle.env.AWS_EC2_METADATA_SERVICE_ENDPOINT
	return {
		{ "the floor: CPU time, floors, peak memory", with({}, floor, metadata, c.url, "idle", authority) },
		{ "curl --version", { "curl", "--version" } },
		{ "a bare lua5.4", { "lua5.4", "-e", "" } },
		{ "version", { world.binary, "version" } },
		{ "check of a static policy", { world.binary, "check", "examples/static.lua" } },
		{ "a restart as a member, on AWS", with(restarted.env, world.binary, "run", restarted.dir .. "/policy.lua",
			"--no-exec"), "<= 0.5 floors, 8 MB if static" },
		{ "discovery on AWS, with no etcd running", with(idle.env, world.binary, "plan", policy), "<= 1.2 floors, 8 MB if static" },
		{ "the same, AWS_CA_BUNDLE of the system", with(bundled, world.binary, "plan", policy) },
		{ "discovery by tag", with(idle.env, world.binary, "plan", tagged) },
	}
end

local function measure(w, c)
	local list, words = commands(w, c), { turns, runs }
	for i, command in ipairs(list) do
		if i > 1 then words[#words + 1] = "--" end
		table.move(command[2], 1, #command[2], #words + 1, words)
	end
	words.timeout = 600
	local done = assert(proc.run(words))
	assert(done.status == 0, "a command could not be run")
	local least
	for ms, mb in done.stdout:gmatch "(%S+) (%S+)\n" do
		local command = table.remove(list, 1)
		least = least or tonumber(ms)
		print(("%s\t%.1f ms, %.2f, %s MB\t%s"):format(command[1], tonumber(ms), tonumber(ms) / least, mb, command[3] or ""))
	end
end

local why = cloud.missing() or not fs.stat(SYSTEM) and "no " .. SYSTEM
if why then
	io.stderr:write("tools/bench/start.lua: ", why, "\n")
	os.exit(1)
end
local c, w = cloud.start(), world.new()
local ok, problem = pcall(function()
	c:begin(w)
	measure(w, c)
end)
if not ok then io.stderr:write(w:tails(), "\n") end
w:close()
c:stop()
if not ok then error(problem, 0) end
