-- Takes the generated jobs through random lives, with real shells and a model of etcd. SEED= chooses other lives.
-- Intact data and a new node must start, and no member may create its WAL twice.
-- SPDX-License-Identifier: MIT
local claims = require "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local installer = require "etcd.storage.installer"
local mounts = require "etcd.storage.mounts"
local proc = require "core.proc"
local readers = require "spec.support.readers"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local template = require "config.template"

local SEED = tonumber(os.getenv "SEED") or 1
local LIVES = tonumber(os.getenv "RUNS") or 2
local SELF, PEERS = "a=http://a:1", "a=http://a:1,b=http://b:1"
local SEGMENT = "/0000000000000000-0000000000000000.wal"

local here

local function sh(script, env, name)
	env = tables.copy(env)
	env.PATH, env.UPSTART_JOB, env.UPSTART_CONFDIR = here.dir .. "/bin:" .. os.getenv "PATH", "etcd", here.dir
	return assert(proc.run { "sh", name and "-c" or "-ec", script, name or "sh", env = env, timeout = 30 })
end

local function assign(env, text)
	for key, value in text:gmatch "([%u_]+)=([^\n]*)" do env[key] = value end
	return env
end

local function unit_environment(job)
	local env = {}
	for word in job:gmatch '\nEnvironment="([^\n]*)"' do assign(env, word:gsub("[\\%%](.)", "%1")) end
	return assign(env, fs.read(job:match "\nEnvironmentFile=%-([^\n]*)" or "/dev/null") or "")
end

local function unit_commands(job, key, result)
	local script = job:gsub("\\\n", " "):match "\nEnvironment='START_GUARD=([^\n]*)'":gsub("[\\%%](.)", "%1")
	for name in job:gmatch("\n" .. key .. "=%-%+/bin/sh %-c %${START_GUARD} (%S+)") do
		sh(script, assign(unit_environment(job), result or ""), name)
	end
	return unit_environment(job)
end

local function stanza(job, name)
	return sh(job:match("\n" .. name .. "\n(.-)end script\n"), readers.upstart(here:write("loaded.conf", job)))
end

local TEMPLATES = {
	["guard.script"] = template.with_guard(function(config, guard)
		return template.render("shell", config) .. "set -u; " .. guard.script .. "; exec env"
	end),
}

-- Each runs a job up to etcd's command, and returns etcd's environment, or nil if it does not get there.
local START = {
	["systemd-unit"] = function(job) return unit_commands(job, "ExecStartPre") end,
	upstart = function(job) return stanza(job, "pre%-start script").status == 0 and assign({}, stanza(job, "script").stdout) end,
	["guard.script"] = function(job) return assign({}, sh(job, {}).stdout) end,
}

-- Each runs what follows etcd's failure.
local STOP = {
	["systemd-unit"] = function(job) unit_commands(job, "ExecStopPost", "SERVICE_RESULT=exit-code") end,
	upstart = function(job) assert.equal(0, stanza(job, "post%-stop script").status) end,
	["guard.script"] = function(job) assert.equal(0, sh(job, { SERVICE_RESULT = "exit-code" }).status) end,
}

-- The job looks at `path`, which shows the volume only while that is mounted. `run` and etcd always see the volume.
local function new_node(name, dir)
	return { name = name, dir = dir, path = dir .. [[/it's "50%" $x *]], place = datadir.at(dir .. "/volume"), id = 100,
		created = {} }
end

local function mount(node, target)
	assert.equal(0, proc.run { "rm", "-rf", node.path, timeout = 30 }.status)
	if target then assert.equal(0, proc.run { "ln", "-s", target, node.path, timeout = 30 }.status) end
end

local function has_wal(node) return fs.stat(node.place.wal .. SEGMENT) ~= nil end

local function render(node, state, first_start)
	local env = { ETCD_NAME = "a", ETCD_DATA_DIR = node.path, ETCD_INITIAL_CLUSTER = PEERS, ETCD_INITIAL_CLUSTER_STATE = state,
		ETCD_INITIAL_ADVERTISE_PEER_URLS = "http://a:1" }
	local config = { role = "member", member_id = tostring(node.id), env = env, pairs = {}, exec = { "env" }, claimed = first_start,
		job = { own_peers = node.own_peers, plain_directory = true, needs_database = node.restored,
			volume = mounts.holding(fs.read "/proc/self/mountinfo", node.dir) } }
	for key, value in pairs(env) do table.insert(config.pairs, { key, value }) end
	return (assert(template.render(TEMPLATES[node.name] or node.name, config)):gsub("/etc/etcd%-start%-guard", node.dir .. "/records"))
end

-- Stands for `run --no-exec`, and returns the job.
local function run(node)
	if has_wal(node) then return render(node, "existing") end
	if not fs.stat(node.place.claim) then
		node.id = node.id + 1
		assert(node.id > 101 and claims.joined(node.place, "1", tostring(node.id)) or claims.write(node.place,
			{ cluster_id = "1", member_id = "101", token = "t", members = { { name = "a", peer_urls = { "http://a:1" } } } }))
	end
	return render(node, node.id > 101 and "existing" or "new", fs.stat(node.place.claim).mtime)
end

local function lacks_peers(node, env)
	return env.ETCD_INITIAL_CLUSTER_STATE == "existing"
		and env.ETCD_INITIAL_CLUSTER == SELF .. (node.name == "guard.script" and "" or "/no-data")
end

-- Returns whether etcd serves.
local function start(node, job)
	local env = START[node.name](job)
	if not env or fs.stat(node.place.path .. "/proxy") then return false end
	if has_wal(node) then return true end
	if lacks_peers(node, env) and not node.own_peers then return false end
	assert.is_nil(node.created[node.id], "an empty disk has become its old member")
	assert.same({ PEERS, node.id > 101 and "existing" or "new" }, { env.ETCD_INITIAL_CLUSTER, env.ETCD_INITIAL_CLUSTER_STATE })
	node.created[node.id] = true
	return assert(os.rename(node.place.claim, node.place.wal .. SEGMENT))
end

local function lose_disk(node) installer.remove_tree(node.place.path .. "/member") end

for name in pairs(START) do
	describe("a job from " .. name, function()
		before_each(function()
			here = scratch.new()
			for program in ("logger sleep sync"):gmatch "%S+" do here:write("bin/" .. program, "#!/bin/sh\n", "0755") end
			here:write("bin/initctl", '#!/bin/sh\necho "etcd stop/pre-start"; echo "$@" >"$UPSTART_CONFDIR/called"\n', "0755")
		end)
		after_each(function() here:remove() end)

		for _, sees in ipairs { "always", "always, and etcd ignores its variables", "until etcd has started", "never" } do
			it("starts intact data and new members, but no lost disk, if it sees the volume " .. sees, function()
				math.randomseed(SEED)
				for life = 1, LIVES do
					local node = new_node(name, here.dir .. "/" .. life)
					node.own_peers = sees:find "ignores"
					local saved = run(node)
					local loaded = saved
					for step = 1, 40 do
						local event, prepared = math.random(6), fs.stat(node.place.claim) ~= nil
						mount(node, (sees:find "always" or sees ~= "never" and prepared) and node.place.path)
						if event == 1 and prepared then
							START[name](loaded) -- etcd fails early
						elseif event == 2 then
							saved = run(node)
						elseif event == 3 and has_wal(node) then
							lose_disk(node)
						elseif event > 4 then
							local outdated = node.own_peers and loaded ~= saved
							assert.equal(prepared and not outdated or has_wal(node), start(node, loaded), ("seed %d, life %d, step %d"):format(SEED, life, step))
							if sees == "never" and prepared then saved = run(node) end -- as `run` advises
						end
						if math.random(4) == 1 then STOP[name](loaded) end -- otherwise the power has failed
						if event == 4 or sees == "never" then loaded = saved end
					end
				end
			end)
		end

		it("refuses a lost disk if the previous member's job has made the first start", function()
			local node = new_node(name, here.dir)
			local previous = run(node)
			mount(node, node.place.path)
			lose_disk(node)
			local job = run(node)
			assert.is_true(start(node, previous))
			lose_disk(node)
			assert.is_false(start(node, job))
		end)

		it("fences an empty data directory before the first start, until the data arrives", function()
			local node = new_node(name, here.dir)
			local job, member = run(node), node.place.path .. "/member"
			mount(node, node.place.path)
			assert(os.rename(member, here.dir .. "/away"))
			here:write("volume/member/snap/db", "left by a failed start")
			assert.is_false(start(node, job))
			lose_disk(node)
			assert(os.rename(here.dir .. "/away", member))
			assert.is_true(start(node, job))
		end)

		it("creates the missing directories for the fence, and removes only those", function()
			local node = new_node(name, here.dir)
			assert(fs.mkdir(here.dir .. "/mnt"))
			node.path = here.dir .. "/mnt/lib/etcd"
			local job = run(node)
			START[name](job)
			assert.equal("no data\n", fs.read(node.path .. "/proxy"))
			STOP[name](job)
			assert.same({}, fs.list(here.dir .. "/mnt"))
		end)

		it("does not fence a database whose WAL may be elsewhere", function()
			local node = new_node(name, here.dir)
			here:write("volume/member/snap/db", "keys")
			mount(node, node.place.path)
			START[name](render(node, "existing"))
			assert.same({ "member" }, fs.list(node.place.path))
		end)

		it("fences a WAL that needs its database only while that is certainly lost", function()
			local node = new_node(name, here.dir)
			node.restored = true
			local job = render(node, "existing")
			mount(node, node.place.path)
			here:write("volume/member/wal" .. SEGMENT, "entries")
			math.randomseed(SEED)
			local events = { { "rm -rf snap", false }, { "", false }, { ": >snap/db", false }, { "echo keys >snap/db", true },
				{ "echo keys >snap/0000000000000009.snap.db", true }, { "ln -s unmounted snap/db", true },
				{ "rmdir snap; ln -s snap snap", true } } -- like a denied access, a loop proves nothing
			for step = 1, 3 * #events do
				local event = events[step <= #events and step or math.random(#events)]
				assert.equal(0, sh('cd "$UPSTART_CONFDIR/volume/member"; rm -rf snap; mkdir snap; ' .. event[1], {}).status)
				assert.equal(event[2], start(node, job), ("seed %d, step %d: %s"):format(SEED, step, event[1]))
				if math.random(2) == 1 then STOP[name](job) end
			end
		end)

		it("keeps the fence of a replaced cluster", function()
			local node = new_node(name, here.dir)
			local job, fence = render(node, "existing"), here:write("volume/proxy", "replaced")
			mount(node, node.place.path)
			START[name](job)
			STOP[name](job)
			assert.equal("replaced", fs.read(fence))
		end)

		it("ignores a claim that the volume has covered, once it has seen the WAL", function()
			local node = new_node(name, here.dir)
			local job = run(node)
			assert.equal(0, sh('cd "$UPSTART_CONFDIR"; cp -r volume root; touch -d yesterday root/member/wal/*', {}).status)
			mount(node, node.place.path)
			for _ = 1, 2 do assert.is_true(start(node, job)) end
			lose_disk(node)
			mount(node, here.dir .. "/root")
			assert.is_false(start(node, job))
			assert.is_false(start(node, render(node, "existing"))) -- a rewritten job has another record
		end)

		for kind, backup in pairs { ["another bootstrap"] = false, ["a restore"] = { name = "b" } } do
			it("gives no peers to the claim of " .. kind, function()
				local node = new_node(name, here.dir)
				local job = run(node)
				assert(claims.write(node.place, { cluster_id = "1", member_id = backup and "101" or "7", backup = backup or nil,
					token = '"kind":"join","member_id":"65"', members = { { name = "join", peer_urls = { "http://a:1" } } } }))
				mount(node, node.place.path)
				assert.is_true(lacks_peers(node, START[name](job)))
			end)
		end

		if name == "upstart" then
			it("refuses a lost disk although its user cannot keep a record", function()
				local node = new_node(name, here.dir)
				local job = run(node)
				here:write("records", "not a directory")
				mount(node, node.place.path)
				assert.is_true(start(node, job))
				lose_disk(node)
				assert.is_false(start(node, job))
			end)

			it("gives way to a job that was rewritten for another member", function()
				local node = new_node(name, here.dir)
				node.id = 0xabc123def456
				local job = run(node)
				lose_disk(node)
				here:write("etcd.conf", run(node))
				local script = job:match "\npre%-start script\n(.-)end script\n"
				assert.equal(1, sh("trap wait EXIT\n" .. script, {}).status)
				assert.equal("start etcd\n", fs.read(here.dir .. "/called"))
			end)
		end
	end)
end
