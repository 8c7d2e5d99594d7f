-- Who gets what root creates, and which directories a chown may change.
-- SPDX-License-Identifier: MIT
local files = require "launch.files"
local fs = require "core.fs"
local ownership = require "etcd.storage.ownership"
local permissions = require "report.permissions"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

describe("ownership", function()
	local here, policy

	before_each(function()
		here = scratch.new()
		policy = { state_dir = here:path "state", etcd = { data_dir = here:path "data", extra = {}, tls = {} } }
	end)
	after_each(function() here:remove() end)

	local function give_data()
		if proc.uid() ~= 0 then pending "needs root" end
		assert(fs.mkdir(here:path "data", { owner = "1234" }))
	end

	local function link(target, name)
		assert.equal(0, proc.run { "sh", "-ec", 'ln -s "$0" "$1"; chown -h 1234 "$1"', here:path(target), here:path(name) }.status)
	end

	local function uid(name) return assert(fs.stat(here:path(name))).uid end

	it("gives a new state directory to the data's owner, but neither its parents nor an existing one", function()
		give_data()
		assert(states.open(here:path "lib/state", { policy = policy })):close()
		assert(ownership.mkdir(here:path "lib", here:path "data"))
		assert.same({ 0, 1234, 1234 }, { uid "lib", uid "lib/state", uid "lib/state/lock" })
	end)

	it("writes nothing of root's behind a link of that owner", function()
		give_data()
		here:write("system/file", "root's")
		link("system", "data/member")
		link("system/file", "data/pause")
		assert.equal("denied", select(3, ownership.mkdir(here:path "data/member/wal", here:path "data")))
		assert.equal("denied", select(3, fs.write(here:path "data/pause", "", { inherit = true })))
		assert.same({ { "file" }, "root's" }, { fs.list(here:path "system"), fs.read(here:path "system/file") })
	end)

	it("advises no chown of what that owner's link leads to", function()
		give_data()
		here:write("system/file", "root's")
		link("system", "data/state")
		policy.state_dir = here:path "data/state"
		assert.same({ here:path "data" }, ownership.directories(policy))
	end)

	it("leaves the journal of the outputs to root, which resumes only its own", function()
		give_data()
		local list, owner = { { path = here:path "a", new = { text = "a" }, reload = { "true" } } }, nil
		files.replace(list, here:path "data/outputs.json", function() owner = uid "data/outputs.json" end)
		assert.equal(0, owner)
	end)

	it("names the target of a linked directory", function()
		give_data()
		here:write("volume/lock", "")
		link("volume", "state")
		assert.same({ here:path "data", here:path "volume" }, ownership.directories(policy))
	end)

	it("changes no directory that other programs use, and advises no command for it", function()
		here:write("data/member/snap/db", "")
		here:write("state/dpkg/status", "")
		assert.same({ here:path "data" }, ownership.directories(policy))
		assert.matches("^[^`]*also holds [^`]*dpkg$", permissions.hand_over(policy, "etcd", policy.state_dir))
		assert.not_matches("chmod", scratch.logged(function() states.open(policy.state_dir):close() end)[1])
		assert.same({ proc.uid(), proc.uid() }, { uid "data", uid "state" })
	end)

	it("leaves out a directory that holds the store or the CA key", function()
		for _, name in ipairs { "data", "state" } do assert(fs.mkdir(here:path(name))) end
		policy.backup = { to = { what = here:path "data/backups" } }
		assert.same({ here:path "state" }, ownership.directories(policy))
		policy.etcd.tls.issue = { ca_key = here:path "state/ca.key" }
		assert.same({}, ownership.directories(policy))
	end)
end)
