-- Backups and restores on real etcd: earlier lives, encryption, snapshot files, alarms and ownership.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local fs = require "core.fs"
local json = require "core.json"
local proc = require "core.proc"
local world = require "spec.integration.world"

local function configure(w, more)
	w.policy.backup = ("{ to = directory { path = %q }, %s }"):format(w.root .. "/backups", more or "")
	return w.root .. "/backups/"
end

-- Runs a command on node a, and returns its stdout and log.
local function command(w, status, verb, arguments)
	local run = w:beside("a", verb, arguments)
	assert.equal(status, run:exit(60), run:log())
	return run:stdout():gsub("\n$", ""), run:log()
end

local function start_with(w, value)
	w:boot "a"
	w:converge "a"
	w:must_get("a", "k", value)
end

describe("backups", function()
	for _, version in ipairs { "3.4", "3.7" } do
		local function use_version(w)
			local binary, missing = cluster.binary(version)
			w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(binary or busted.pending(missing))
		end

		world.it("keep the last of an earlier life that the new cluster has overtaken, on etcd " .. version, function(w)
			use_version(w)
			local dir = configure(w, "keep = 1")
			local id = w:founded "a"
			for _ = 1, 20 do w:must_put("a", "k", "old") end
			local lost, newest = command(w, 0, "backup"), nil
			w:kill "a"
			w:wipe "a"
			w.policy.rebootstrap = "true"
			assert.equal(id, w:founded "a")
			for _ = 1, 3 do
				for _ = 1, 30 do w:must_put("a", "k", "new") end
				newest = command(w, 0, "backup")
				w:stop "a"
				start_with(w, "new")
			end
			assert.same({ lost, lost:gsub("db$", "json"), newest, (newest:gsub("db$", "json")) }, fs.list(dir))
			w:stop "a"
			local _, log = command(w, 0, "restore", { "latest", "--aside" })
			assert.matches("bootstrapped again before it was taken. If data is missing after this restore, restore the older backup " .. lost:sub(1, -4), log, 1, true)
			start_with(w, "new")
		end)

		world.it("taken under NOSPACE restore to a cluster that accepts writes, on etcd " .. version, function(w)
			use_version(w)
			configure(w)
			w:founded "a"
			w:must_put("a", "k", "v")
			local member = cluster.status(w:client "a").header.member_id
			assert(cluster.change(w:client "a", "/v3/maintenance/alarm", { action = "ACTIVATE", memberID = member, alarm = "NOSPACE" }))
			assert.falsy((w:put("a", "k", "refused")))
			command(w, 0, "backup")
			w:stop "a"
			command(w, 0, "restore", { "latest", "--aside", "--token", "t" })
			start_with(w, "v")
			w:must_put("a", "k", "accepted")
		end)
	end

	world.it("are compressed, encrypted, listed, verified and restored, and open with age, zstd and etcdutl", function(w)
		local key, secret = w.root .. "/key", ("secret"):rep(1000)
		world.succeed("age-keygen", "-o", key)
		local dir = configure(w, 'encrypt = { "sh", "-c", "cat; exit 1" }')
		w:founded "a"
		w:must_put("a", "k", secret)
		assert.matches("backup.encrypt: sh exited with status 1", (select(2, command(w, 1, "backup"))))
		assert.same({}, fs.list(dir))
		assert.equal('{"backups":[]}', (command(w, 0, "backup", { "--list", "--json" })))

		configure(w, ('compress = "zstd", encrypt = { "age", "-r", %q }, decrypt = { "age", "-d", "-i", %q }'):format(
			world.read(key):match "age1%w+", key))
		local name = command(w, 0, "backup")
		local bytes = world.read(dir .. name)
		assert.is_true(#bytes < #secret and not bytes:find "secret")
		world.succeed("sh", "-ec", 'age -d -i "$1" "$2" | zstd -d > "$3"; etcdutl snapshot status "$3"', "-", key, dir .. name, w.root .. "/plain")
		w:stop "a"

		local entry = json.decode((command(w, 0, "backup", { "--list", "--json" }))).backups[1]
		assert.same({ name, #bytes, 2, name:match "^%x+", "integer" }, { entry.name, entry.size, entry.revision, entry.cluster_id, math.type(entry.age) })
		assert.matches("^NAME +AGE +SIZE +REVISION +CLUSTER +TIMELINE\n%S+%.db +%d+[sm] +[%d.]+ k?B +2 +(%x+) +%1$", (command(w, 0, "backup", { "--list" })))
		world.write(dir .. name, bytes:sub(1, -2))
		assert.matches("is damaged", (select(2, command(w, 1, "backup", { "--verify", name }))))
		world.write(dir .. name, bytes)
		assert.equal(name .. ": ok", (command(w, 0, "backup", { "--verify", "latest" })))
		w:wipe "a"
		command(w, 0, "restore", { name })
		start_with(w, secret)
	end)

	world.it("are not needed to restore a file from etcdctl snapshot save", function(w)
		local id, file = w:founded "a", w.root .. "/saved by etcdctl"
		w:must_put("a", "k", "v")
		world.succeed("etcdctl", "--endpoints", w:client "a", "snapshot", "save", file)
		w:kill "a"
		w:wipe "a"
		command(w, 0, "restore", { file })
		start_with(w, "v")
		assert.not_equal(id, w:converge "a")
		assert.truthy(fs.stat(file))
	end)

	world.it("make check, backup and supervise warn if etcdutl is too old", function(w)
		configure(w)
		assert(fs.write(w.root .. "/etcdutl", "#!/bin/sh\necho etcdutl version: 3.5.0\n", { mode = "0755" }))
		local env, warning = { PATH = w.root .. ":" .. os.getenv "PATH" }, "or later, but PATH has etcdutl 3.5.0"
		w:list { "a" }
		w:boot("a", { verb = "supervise", env = env, policy = { keep = "{ listen = false }" } }):says(warning)
		w:converge "a"
		for _, verb in ipairs { "check", "backup" } do
			assert.matches(warning, (select(2, command(w, 0, verb, { env = env }))), 1, true)
			assert.not_matches("etcdutl", (select(2, command(w, 0, verb))))
		end
		w:stop "a"
	end)

	world.it("and restores run by root leave no root-owned file for the service", function(w)
		if proc.uid() ~= 0 then busted.pending "only root can give files away" end
		local dir, data, owner = configure(w), w:machine "a".data, "12345:54321"
		local function assert_owned(...)
			local find = { "find", ... }
			for word in ("! -uid 12345 -o ! -gid 54321"):gmatch "%S+" do find[#find + 1] = word end
			assert.same({ status = 0, stdout = "", stderr = "" }, proc.run(find))
		end
		assert(fs.mkdir(dir, { owner = owner }))
		assert(fs.mkdir(data .. ".state", { owner = owner, mode = "0700" }))
		w:founded "a"
		command(w, 0, "backup")
		assert_owned(dir, data .. ".state")
		w:kill "a"

		w:wipe "a"
		assert(fs.mkdir(data, { owner = owner }))
		assert.not_matches("chown", (select(2, command(w, 0, "restore", { "latest", "--token", "t" }))))
		assert_owned(data, data .. ".state")

		w:wipe "a"
		local _, log = command(w, 0, "restore", { "latest", "--token", "u" })
		assert.matches(("chown -R USER: %s %s.state"):format(data, data), log, 1, true)

		w:wipe "a"
		command(w, 1, "restore", { "misspelt" }) -- leaves a state directory of root's
		assert.matches("no-such-user", (select(2, command(w, 2, "restore", { "latest", "--owner", "no-such-user" }))), 1, true)
		for _, name in ipairs { "volumes.json", "supervisor.lock", "takeover.lock" } do
			world.write(data .. ".state/" .. name, "{}")
		end
		command(w, 0, "restore", { "latest", "--owner", owner })
		assert_owned(data, data .. ".state")
	end)
end)
