-- Runs the start guard of the generated jobs in real shells. SEED= chooses other random directories.
-- SPDX-License-Identifier: MIT
local claims = require "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local output = require "launch.output"
local paths = require "util.paths"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local template = require "config.template"

local SEED = tonumber(os.getenv "SEED") or 1
local BINARY = assert(paths.absolute(os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"))
local EXAMPLE = assert(paths.absolute "examples/custom-templates/templates/upstart.conf")
local ID, SEGMENT = etcd.decimal "abc123def456", "/0000000000000002-00000000000000a0.wal"
local PARTS = { " ", "'", '"', "\\", "\\c", "$HOME", "${X}", "`id`", "%n", "%1", "*", "?", "[a]", " ; ", "#", "é", "@test" }

local function pick(list) return list[math.random(#list)] end

local function configuration(data_dir, wal_dir)
	local env = { ETCD_DATA_DIR = data_dir, ETCD_WAL_DIR = wal_dir }
	for key in fs.read(EXAMPLE):gmatch "\nenv ([%u_]+)" do env[key] = env[key] or "x" end
	return { role = "member", member_id = ID, endpoints = {}, env = env, pairs = { { "ETCD_DATA_DIR", data_dir } } }
end

local function script_of(job)
	local word = job:match '\nExecStartPre=/bin/sh %-c "([^\n]*)"\n'
	return word and word:gsub("[\\%%$](.)", "%1") or job:match "\npre%-start script\n(.-)end script\n"
end

describe("the start guard", function()
	local here
	before_each(function()
		here = scratch.new()
		here:write("bin/logger", "#!/bin/sh\n", "0755")
		here:write("bin/initctl", '#!/bin/sh\necho "$@" >&3; echo "etcd $GOAL/pre-start, process 7"\n', "0755")
	end)
	after_each(function() here:remove() end)

	-- The result's stdout has the calls of initctl. By default, the job is being stopped.
	local function run(job, env, shell)
		env.PATH, env.GOAL = here.dir .. "/bin:" .. os.getenv "PATH", env.GOAL or "stop"
		env.UPSTART_JOB, env.UPSTART_CONFDIR = "etcd", here.dir
		return assert(proc.run { "bash", "-c", 'set -o pipefail; "$@" 3>&1 | cat', "bash", shell or "sh", "-ec",
			assert(script_of(job), job), env = env, timeout = 30 })
	end

	-- Fills a WAL directory at random, and returns whether member ID may start on it.
	local function fill(place)
		local function touch(name) here:write(place.wal:sub(#here.dir + 2) .. name, "x") end
		local kind = pick { "none", "founding", "join", "restore" }
		local id = pick { ID, ID, etcd.decimal "abc123def4567", etcd.decimal "1abc123def456" }
		if kind == "join" then
			assert(claims.joined(place, ID, id))
		elseif kind ~= "none" then
			assert(claims.write(place, { cluster_id = ID, member_id = id, token = '"kind":"join","member_id":"abc123def456"',
				members = { { name = "join", peer_urls = { "http://a:1" } } }, backup = kind == "restore" and { name = "b" } or nil }))
		end
		if math.random(2) == 1 then touch(pick { "/0.tmp", SEGMENT .. ".aside-1", ".tmp" .. SEGMENT, "/dir.wal/x" }) end
		local has_wal = math.random(4) == 1
		if has_wal then touch(SEGMENT) end
		return has_wal or id == ID and (kind == "founding" or kind == "join")
	end

	for _, name in ipairs { "systemd-unit", "upstart", EXAMPLE } do
		it(("of %s accepts only a WAL, or its member's claim to bootstrap or join"):format(name:match "[^/]*$"), function()
			math.randomseed(SEED)
			for i = 1, 50 do
				local dir = ("%s/%d%s%s%s"):format(here.dir, i, pick(PARTS), pick(PARTS), pick(PARTS))
				local place = datadir.at(dir, math.random(2) == 1 and dir .. "-wal" or nil)
				local config, allowed = configuration(dir, place.wal_dir), fill(place)
				local result = run(assert(template.render(name, config)), config.env, pick { "sh", "bash" })
				assert.equal(allowed and 0 or 1, result.status, ("seed %d, %s: %s"):format(SEED, dir, result.stderr))
				assert.matches(allowed and "^$" or "^refusing to start etcd.*etcd%-bootstrap", result.stderr)
			end
		end)
	end

	for _, name in ipairs { "systemd-unit", "upstart" } do
		local function render(keys, env)
			here:write("policy.lua", ('return { discover = static { "127.0.0.1" }, state_dir = "s", %s }'):format(keys))
			local result = proc.run { "env", "-C", here.dir, BINARY, "render", "policy.lua", "--output", "-=" .. name,
				env = env, timeout = 30 }
			assert.equal(0, result.status, result.stderr)
			return result.stdout
		end

		for source, case in pairs {
			["etcd.extra"] = { 'etcd = { data_dir = "d", extra = { ETCD_WAL_DIR = "w x/" } }' },
			["a flag"] = { 'etcd = { data_dir = "d" }, exec = { "nice", "etcd", "--wal-dir", "w x" }' },
			["the environment"] = { 'etcd = { data_dir = "d" }', { ETCD_WAL_DIR = "w x" } },
		} do
			it(("of %s tests a relative WAL directory from %s, which etcd gets once"):format(name, source), function()
				local job = render(table.unpack(case))
				assert.equal(1, select(2, job:lower():gsub("wal[_-]dir", "")))
				assert.equal(1, run(job, {}).status)
				here:write("w x" .. SEGMENT, "x")
				assert.equal(0, run(job, {}).status)
			end)
		end

		it(("is left out of %s with data_dir = false"):format(name), function()
			assert.is_nil(script_of(render "etcd = { data_dir = false }"))
		end)
	end

	for name, case in pairs {
		["runs after a drop-in's command"] = { "ExecStart", "a.conf", "\u{FEFF}[Service]\r\n ExecStartPre = /bin/true" },
		["survives a drop-in that clears the commands"] = { "ExecStart", "a.conf", "[Service]\nExecStartPre=\n" },
		["survives a drop-in that replaces etcd's command"] = { "ExecStartPre", "a.conf",
			"[Service]\nExecStartPre=/bin/true\nExecStart=\nExecStart=/bin/etcd\n" },
		["gives way to a drop-in's `run`"] = { nil, "a.conf", "[Service]\nExecStartPre=+/usr/bin/etcd-bootstrap \\\n run p.lua\n" },
		["stays beside `run` for a bootstrap"] = { "ExecStart", "a.conf", "[Service]\nExecStartPre=etcd-bootstrap run\n", "new" },
		["stays if `run` may fail"] = { "ExecStart", "a.conf", "[Service]\nExecStartPre=-etcd-bootstrap run\n" },
		["stays if `run` is cleared"] = { "ExecStart", "a.conf", "[Service]\nExecStartPre=etcd-bootstrap run\nExecStartPre=\n" },
		["ignores a comment in a drop-in"] = { "ExecStartPre", "a.conf", "[Service]\n#ExecStartPre=/bin/true\n" },
		["ignores a backup of a drop-in"] = { "ExecStartPre", "a.conf~", "[Service]\nExecStartPre=/bin/true\n" },
	} do
		it("of systemd-unit " .. name, function()
			here:write("guarded.service.d/" .. case[2], case[3])
			local config = configuration "/data"
			config.state = case[4] or "existing"
			local texts = output.render(config, { { path = here.dir .. "/guarded.service", template = "systemd-unit" } })
			assert.equal(case[1], texts[1].text:match "\n(%a+)=/bin/sh %-c [^\n]*refusing to start")
			assert.matches("\nExecStart=[^\n]*etcd\n", texts[1].text)
		end)
	end

	it("of upstart waits for a late mount", function()
		local job = template.render("upstart", configuration(here.dir .. "/data"))
		here:write("etcd.conf", job)
		here:write("volume/member/wal" .. SEGMENT, "x")
		here:write("bin/sleep", '#!/bin/sh\ncd "$UPSTART_CONFDIR" && mv volume data\n', "0755")
		local result = run(job, { GOAL = "start" })
		assert.same({ 0, "status etcd\n" }, { result.status, result.stdout })
	end)

	it("of upstart gives way to a job that was rewritten for another member", function()
		local config = configuration(here.dir .. "/data")
		local job = template.render("upstart", config)
		config.member_id = "12345"
		here:write("etcd.conf", template.render("upstart", config))
		here:write("bin/sleep", "#!/bin/sh\n", "0755")
		local result = run(job, { GOAL = "start" })
		assert.same({ 1, "status etcd\nstart etcd\n" }, { result.status, result.stdout })
	end)
end)
