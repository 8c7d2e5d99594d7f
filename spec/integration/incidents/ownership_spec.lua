-- Directories of root or of another user, with an unprivileged etcd. The tests run the commands that are advised.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local fs = require "core.fs"
local kept = require "spec.integration.kept"
local proc = require "core.proc"
local tables = require "util.tables"
local world = require "spec.integration.world"

-- Makes a directory etc with the users etcd and other, and copies of the programs that they may run.
local function add_users(w)
	if proc.uid() ~= 0 then busted.pending "only root can become another user" end
	world.succeed("sh", "-ec", [[chmod 755 "$0"; cp "$1" "$0/program"; cp "$(command -v "$2")" "$0/etcd"
		mkdir "$0/etc"; cd "$0/etc"; printf '%s:x:%d:\n' root 0 etcd 4001 >group
		printf '%s:x:%d:%d::/nonexistent:/bin/false\n' root 0 0 etcd 4001 4001 other 4002 4001 >passwd]],
		w.root, world.binary, world.etcd)
	w.policy.exec = ("{ %q }"):format(w.root .. "/etcd")
	w:list { "a" }
end

-- Returns a command line that runs as a user, and sees that directory as /etc.
local function as(w, user, ...)
	return { "unshare", "--mount", "sh", "-ec", 'mount --bind "$0/etc" /etc; exec "$@"', w.root,
		"setpriv", "--reuid=" .. user, "--regid=" .. user, "--clear-groups", ... }
end

local function as_etcd(w)
	return as(w, "etcd", "sh", "-c", 'shift; exec "$0" "$@"', w.root .. "/program")
end

local function succeed(w, command, options)
	local run = w:beside("a", command, options)
	assert.equal(0, run:exit(30), run:log())
end

local function diagnose(w)
	local run = w:beside("a", "diagnose", { wrap = as(w, "root") })
	run:exit(30)
	return run:stdout():match "what to do:.*"
end

local function follow(w, advice)
	local command = assert(advice:match "run `([^`]*chown[^`]*)`", advice)
	world.succeed(table.unpack(as(w, "root", "sh", "-ec", command)))
end

-- As Debian's unit does, after `run` as root.
local function start_etcd(w)
	local m = w.machines.a
	world.succeed("chmod", "644", m.output)
	return w:process("a", as(w, "etcd", "sh", "-ac", '. "$0"; exec "$1"', m.output, w.root .. "/etcd"))
end

local function assert_usable(w)
	local etcd, data = start_etcd(w), w.machines.a.data
	w:must_work "a"
	for _, command in ipairs { "finish", "pause" } do succeed(w, command) end
	assert.equal("", world.succeed("find", data, data .. ".state", "!", "-uid", "4001"))
	for _, command in ipairs { "resume", "evict" } do succeed(w, command, { wrap = as_etcd(w) }) end
	etcd:kill "TERM"
	etcd:exit(30)
end

local function supervise(w)
	w.policy.keep = ("{ interval = 0.5, lease = 2, listen = %q }"):format(w:address "a" .. ":2382")
	w:boot("a", { verb = "supervise", wrap = as_etcd(w) })
end

local function denied_store(w, options)
	local store, data = w.root .. "/store", w:machine("a").data
	for _, dir in ipairs { data, data .. ".state" } do assert(fs.mkdir(dir, { owner = "4001", mode = "0700" })) end
	assert(fs.mkdir(store, options))
	w.policy.output, w.policy.backup = false, ("{ to = directory { path = %q } }"):format(store)
	local predicted = diagnose(w)
	supervise(w)
	world.wait(function()
		return tables.find((kept.status(w, "a") or {}).problems, "cause", "permission-denied")
	end, 20, "the store is denied")
	local advice = diagnose(w)
	for command in (predicted .. advice):gmatch "`(.-)`" do assert.not_matches(store, command, 1, true) end
	kept.stop_together(w, "a")
	return store, advice
end

local function assert_backs_up(w)
	supervise(w)
	kept.settle(w, "a", true)
	kept.stop_all(w, "a")
end

describe("an unprivileged etcd", function()
	world.it("owns what root creates for its data directory", function(w)
		add_users(w)
		assert(fs.mkdir(w:machine("a").data, { owner = "4001", mode = "0700" }))
		succeed(w, "run", { "--no-exec" })
		assert_usable(w)
	end)

	world.it("is told to mount the volume before it is told to create a missing directory", function(w)
		add_users(w)
		local data = w:machine("a").data
		w.policy.output = false
		local run = w:boot("a", { wrap = as_etcd(w) })
		assert.not_equal(0, run:exit(30))
		assert.matches("mount that first[^\n]*create the state directory", run:log())
		assert(fs.mkdir(data .. ".state", { owner = "4001", mode = "0700" }))
		assert.matches("mount that first.*create " .. data:gsub("%p", "%%%0"), diagnose(w))
		supervise(w)
		world.wait(function()
			return tables.find((kept.status(w, "a") or {}).problems, "cause", "permission-denied")
		end, 20, "the data directory is denied")
		assert.matches("mount that first.*create " .. data:gsub("%p", "%%%0"), diagnose(w))
		w:stop "a"
	end)

	for name, half_done in pairs { ["a new volume"] = false, ["a chown that has missed `member`"] = true } do
		world.it("starts after the one command that is advised for " .. name, function(w)
			add_users(w)
			assert(fs.mkdir(w:machine("a").data .. "/lost+found"))
			succeed(w, "run", { "--no-exec" })
			if half_done then world.succeed("chown", "4001", w.machines.a.data) end
			assert.not_equal(0, start_etcd(w):exit(30))
			follow(w, diagnose(w))
			succeed(w, "run", { "--no-exec" })
			assert_usable(w)
		end)
	end

	world.it("gets the UID that owns the shared store", function(w)
		add_users(w)
		local store, advice = denied_store(w, { owner = "4002", mode = "0700" })
		follow(w, advice)
		assert_backs_up(w)
		assert.equal("", world.succeed("find", store, "!", "-uid", "4002"))
	end)

	world.it("is told which owner a new store needs", function(w)
		add_users(w)
		local store, advice = denied_store(w, { mode = "0755" })
		world.succeed("chown", advice:match "make UID (%d+) the owner of (%S+)")
		assert_backs_up(w)
		assert.equal(4001, fs.stat(store).uid)
	end)
end)
