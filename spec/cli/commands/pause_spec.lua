-- pause_spec.lua - pause, resume, and how status shows them, with the policy taken from the environment.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

describe("pause", function()
	local here, env
	local function call(...) return assert(proc.run { BINARY, env = env, timeout = 20, ... }) end

	before_each(function()
		here = scratch.new()
		env = { ETCD_BOOTSTRAP_POLICY = here:write("p.lua", ([[return { discover = static { "127.0.0.2", self = "127.0.0.2" },
			etcd = { data_dir = %q, client_port = 1, peer_port = 2, version = "3.5.0" } }]]):format(here:path "data")) }
	end)
	after_each(function() here:remove() end)

	it("blocks changes until resume, and both can be repeated", function()
		for _, command in ipairs { "resume", "pause", "pause", "resume" } do
			local paused = command == "pause"
			assert.equal(0, call(command).status)
			assert.equal(paused, json.decode(call("status", "--json").stdout).paused)
			assert.equal(paused, call "status".stdout:find "\npaused: " ~= nil)
			assert.equal(paused and "paused" or json.null, json.decode(call("plan", "--json").stdout).rule)
		end
	end)

	it("works while another process holds the lock", function()
		local state <close> = assert(states.open(here:path "data.state"))
		assert.same({ 0, true }, { call "pause".status, state:paused() })
		assert.same({ 0, false }, { call "resume".status, state:paused() })
	end)

	it("gives a new state directory to the owner of the data", function()
		if proc.uid() ~= 0 then pending "needs root" end
		assert(fs.mkdir(here:path "data", { owner = { uid = 1234, gid = 1235 } }))
		assert.equal(0, call "pause".status)
		assert.same({ 1234, 1234 }, { fs.stat(here:path "data.state").uid, fs.stat(here:path "data.state/pause").uid })
	end)

	it("gives a new state directory to the owner of its parent before the first start", function()
		if proc.uid() ~= 0 then pending "needs root" end
		assert(proc.run { "chown", "1234", here.dir })
		assert.equal(0, call "pause".status)
		assert.same({ 1234, 1234 }, { fs.stat(here:path "data.state").uid, fs.stat(here:path "data.state/pause").uid })
	end)

	it("is unknown to a user who cannot read the state directory", function()
		if proc.uid() ~= 0 then pending "needs root" end
		assert(fs.mkdir(here:path "data.state", { mode = "0700" }))
		assert(proc.run { "sh", "-ec", 'install "$0" "$1/program"; chmod 711 "$1"', BINARY, here.dir })
		local result = assert(proc.run { "setpriv", "--reuid=1234", here:path "program", "status", "--json", env = env, timeout = 20 })
		assert.equal(json.null, json.decode(result.stdout).paused)
	end)

	it("fails if the file cannot be written", function()
		here:write("data.state", "")
		local result = call "pause"
		assert.equal(1, result.status)
		assert.matches(here:path "data.state", result.stderr, 1, true)
	end)

	it("prefers an explicit policy, and does not fall back from a missing one", function()
		local path = env.ETCD_BOOTSTRAP_POLICY
		env.ETCD_BOOTSTRAP_POLICY = here:path "missing.lua"
		assert.same({ 2, 0 }, { call "pause".status, call("pause", path).status })
		assert.matches("missing.lua", call "pause".stderr, 1, true)
	end)

	it("is shown in colour only on a terminal, and not with NO_COLOR", function()
		local function on_terminal(no_color)
			env.TERM, env.NO_COLOR = "xterm", no_color
			return assert(proc.run { "script", "-qc", BINARY .. " status", "/dev/null", env = env, timeout = 20 }).stdout
		end
		call "pause"
		assert.matches("\27[33mpaused", on_terminal "", 1, true)
		assert.matches("^[^\27]*paused[^\27]*$", call "status".stdout)
		assert.matches("^[^\27]*paused[^\27]*$", on_terminal "1")
	end)
end)
