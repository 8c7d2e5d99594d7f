-- policy_change_spec.lua - a policy that is edited under a running supervisor, and `reload` without systemd.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local kept = require "spec.integration.kept"
local pid_namespace = require "spec.integration.pid_namespace"
local proc = require "core.proc"
local takeover = require "operations.takeover"
local world = require "spec.integration.world"

local CHANGED = "has changed since the supervisor loaded it"

-- Unlike World:beside, this leaves the policy file as it is.
local function command(w, ...)
	local result = assert(proc.run { world.binary, timeout = 120, env = { MAINPID = false }, ... })
	w:scan("a", result.stdout .. result.stderr)
	return result.status, result.stdout, result.stderr
end

local function count(w, text)
	return select(2, w.machines.a.run:log():gsub(text, ""))
end

local function await_note(w, pattern)
	return world.await_match(pattern, function() return kept.status(w, "a").supervise.policy_changed or "none" end)
end

local function overwrite(path, text)
	local file <close> = assert(io.open(path, "w"))
	assert(file:write(text))
end

-- Returns the text of a valid policy, and its path.
local function prepare(w)
	w:list { "a" }
	w.policy.keep = ("{ interval = 0.2, listen = %q }"):format(w:address "a" .. ":2382")
	assert.equal(0, w:ends("a", { verb = "check" }))
	local path = w.machines.a.dir .. "/policy.lua"
	return world.read(path), path
end

local function supervise(w, argv)
	w:process("a", argv)
	world.wait(function() return kept.ready(w, "a") end, 30, "a is ready")
end

-- Updates a directory as the kubelet does for a ConfigMap.
local function project(dir, generation, files)
	world.succeed("mkdir", "-p", dir .. "/.." .. generation)
	for name, text in pairs(files) do
		world.write(("%s/..%d/%s"):format(dir, generation, name), text)
		world.succeed("ln", "-sfn", "..data/" .. name, dir .. "/" .. name)
	end
	world.succeed("sh", "-ec", 'cd "$0"; ln -s "..$1" ..new; mv -T ..new ..data; rm -rf "..$(($1 - 1))"', dir,
		tostring(generation))
end

describe("a changed policy", function()
	world.it("is noted once for each change of a ConfigMap, until `reload`", function(w)
		local dir, text = w.root .. "/config", 'require "mine"\n' .. prepare(w)
		local path = dir .. "/policy.lua"
		project(dir, 1, { ["policy.lua"] = text, ["mine.lua"] = "return 1" })
		supervise(w, { world.binary, "supervise", path })
		local etcd = kept.child(w, "a")

		project(dir, 2, { ["policy.lua"] = text, ["mine.lua"] = "return 2" })
		assert.not_matches("policy.lua has", await_note(w, "/mine.lua " .. CHANGED))
		world.wait(function() return count(w, CHANGED) == 1 end, 20, "the change is logged")
		local status, report = command(w, "diagnose", path)
		assert.equal(0, status)
		assert.matches("what to do:.*mine.lua " .. CHANGED .. ".*`etcd%-bootstrap reload " .. path:gsub("%p", "%%%0") .. "`", report)
		assert.same({}, json.decode((select(2, command(w, "diagnose", path, "--json")))).problems)

		project(dir, 3, { ["policy.lua"] = text, ["mine.lua"] = "return 1" })
		await_note(w, "^none$")
		project(dir, 4, { ["policy.lua"] = text .. "-- edited\n", ["mine.lua"] = "return 1" })
		await_note(w, "/policy.lua " .. CHANGED)
		world.wait(function() return count(w, CHANGED) == 2 end, 20, "the second change is logged")
		assert.equal(0, count(w, "policy reloaded"))

		assert.equal(0, (command(w, "reload", path)))
		assert.is_nil(kept.status(w, "a").supervise.policy_changed)
		assert.not_matches(CHANGED, (select(2, command(w, "diagnose", path))))
		assert.same({ 1, 2, etcd }, { count(w, "policy reloaded"), count(w, CHANGED), kept.child(w, "a") })
	end)

	world.it("is noted in a bind mount, which keeps the old file if the host replaces it", function(w)
		local text, path = prepare(w)
		local source = w.root .. "/host.lua"
		world.write(source, text)
		supervise(w, pid_namespace.wrap("sh", "-ec", 'mount --bind "$0" "$3"; exec "$@"', source, world.binary, "supervise", path))
		overwrite(source, text .. "-- edited\n")
		await_note(w, CHANGED)
		assert.equal(0, (command(w, "reload", path)))
		await_note(w, "^none$")

		world.write(source, text .. "-- replaced\n")
		await_note(w, "was replaced outside this container.*restart the container")
		local status, _, log = command(w, "reload", path)
		assert.equal(1, status)
		assert.matches("was replaced outside this container", log)
	end)

	world.it("is rejected by `reload` with status 2 if it is invalid, or moves a directory", function(w)
		local text, path = prepare(w)
		supervise(w, { world.binary, "supervise", path })
		for pattern, edited in pairs { sise = text:gsub("timeout = 240", "sise = 3"),
			["requires a restart"] = text:gsub("timeout = 240", ("state_dir = %q"):format(w.root .. "/other")) } do
			overwrite(path, edited)
			local status, _, log = command(w, "reload", path)
			assert.equal(2, status, log)
			assert.matches(pattern, log)
			assert.matches(pattern, kept.status(w, "a").supervise.policy_error)
		end
		overwrite(path, text)
		await_note(w, CHANGED)
		assert.equal(0, (command(w, "reload", path)))
		assert.is_nil(kept.status(w, "a").supervise.policy_error)
	end)

	world.it("is not reloaded without a supervisor, beside another command, or by a stalled supervisor", function(w)
		local _, path = prepare(w)
		local status, _, log = command(w, "reload", path)
		assert.equal(4, status)
		assert.matches("no supervisor", log)

		supervise(w, { world.binary, "supervise", path })
		do
			local policy = { state_dir = w.machines.a.data .. ".state", etcd = {}, keep = { stop_timeout = 60 } }
			local _ <close> = assert(takeover.begin(policy, "test"))
			assert.equal(1, (command(w, "reload", path)))
		end
		assert.equal(0, (command(w, "reload", path)))

		w:pause "a"
		status, _, log = command(w, "reload", path, "--timeout", "0.2")
		assert.equal(3, status)
		assert.matches("SIGHUP", log)
		assert.equal(1, count(w, "policy reloaded"))
	end)
end)
