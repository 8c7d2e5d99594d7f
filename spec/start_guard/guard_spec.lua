-- Runs `guard.test`, and the example job's own test, in real shells. SEED= chooses other random directories.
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
	return job:match "\npre%-start script\n(.-)end script\n"
end

local CUSTOM = template.with_guard(function(_, guard)
	return ("\npre-start script\n%s || { printf %%s %s >&2; exit 1; }\nend script\n"):format(guard.test, guard.refusal)
end)

describe("the start guard", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function run(job, env, shell)
		return assert(proc.run { shell, "-ec", assert(script_of(job), job), env = env, timeout = 30 })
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

	for what, name in pairs { ["a custom template"] = CUSTOM, ["the example"] = EXAMPLE } do
		it(("of %s accepts only a WAL, or its member's claim to bootstrap or join"):format(what), function()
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
				assert.equal(here.dir .. "/w x", job:match "%swal=\\?'(.-)\\?'")
			end)
		end

		it(("of %s has short lines, and is a whole shell program, whatever the node is like"):format(name), function()
			for bits = 0, 255 do
				local config = configuration "/var/lib/etcd"
				local function bit(n, value) return bits >> n & 1 == 1 and (value or true) or nil end
				config.member_id, config.claimed = etcd.decimal "8d87ac79ec66d5f4", bit(0, 1798892002)
				config.job = { volume = bit(1, "/var"), fences_again = bit(2), copies = bit(2), own_peers = bit(3),
					mounts_unfenced = bit(4), in_fstab = bit(5), requires_volume = bit(5), wal_volume = bit(6),
					needs_database = bit(6), data_volume = bit(6, "/var/lib"), data_in_fstab = bit(6) and bit(4),
					drop_in_mounts_data = bit(6) and bit(5), drop_in_restores = bit(7) and bit(2) }
				local job = assert(template.render(name, config))
				for line in job:gmatch "[^\n]+" do assert(#line:gsub("\t", "    ") <= 120, line) end
				assert.equal(config.claimed ~= nil, job:find "has_never_started" ~= nil)
				assert.not_matches("@%l", job)
				local unit = job:gsub("\\\n", " "):match "START_GUARD=([^\n]*)'"
				local code = unit and unit:gsub("[\\%%](.)", "%1") or job:match "\npre%-start.*"
				assert.equal("", proc.run { "sh", "-nc", code, timeout = 30 }.stderr)
			end
		end)

		it(("of %s gives a restore a valid initial cluster only if the member has no peers"):format(name), function()
			for peers, withheld in pairs { ["x=x"] = false, ["x=x,y=y"] = true } do
				local config = configuration "/var/lib/etcd"
				config.env.ETCD_INITIAL_CLUSTER, config.job = peers, { drop_in_restores = true, restore_reads_peers = true }
				assert.equal(withheld, assert(template.render(name, config)):find "/no%-data" ~= nil)
			end
		end)

		it(("is left out of %s with data_dir = false"):format(name), function()
			assert.not_matches("claim", render "etcd = { data_dir = false }")
		end)
	end

	for lines, noted in pairs {
		['"ExecStartPre=/bin/sh -c " .. template.quote.systemd(guard.script)'] = true,
		['variable .. "ExecStartPre=/bin/sh -c ${G}"'] = true,
		['variable .. "ExecStartPre=/bin/sh -c ${G}\\nEnvironmentFile=-" .. guard.record'] = false,
		['"ExecStartPre=/bin/sh -c " .. template.quote.systemd(guard.test)'] = false,
		["guard.service"] = false,
	} do
		it(("gets %s from `check` in a unit with %s"):format(noted and "a note" or "no note", lines), function()
			local policy = here:write("policy.lua", ([[return { discover = static { "10.0.0.1", "10.0.0.2", "10.0.0.3" },
				etcd = { token = "t" }, output = { ["/tmp/a.service"] = template.with_guard(function(config, guard)
					if not guard then return "" end
					local variable = "Environment=" .. template.quote.systemd("G=" .. guard.script) .. "\n"
					return require "templates.systemd"(config) .. "ExecStart=etcd\n" .. %s
				end) } }]]):format(lines))
			local result = proc.run { BINARY, "check", "--strict", policy, timeout = 30 }
			assert.equal(0, result.status, result.stderr)
			assert.matches(noted and "use guard.service" or "^$", result.stderr)
		end)
	end

	it("of systemd-unit does not depend on the drop-ins, which a custom template can still read", function()
		local function render(which)
			return output.render(configuration "/data", { { path = here.dir .. "/guarded.service", template = which } })[1].text
		end
		local without = render "systemd-unit"
		here:write("guarded.service.d/a.conf", "[Service]\nExecStartPre=etcd-bootstrap run\n")
		assert.equal(without, render "systemd-unit")
		assert.equal("etcd-bootstrap run", render(function(config) return config.drop_ins.ExecStartPre[1] end))
	end)
end)
