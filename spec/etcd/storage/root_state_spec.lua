-- Which of its records root trusts.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local root_state = require "etcd.storage.root_state"
local scratch = require "spec.support.scratch"
local states = require "etcd.storage.state"

describe("root's record in another user's state directory", function()
	local here, dir
	before_each(function()
		here = scratch.new()
		dir = here:path "state"
	end)
	after_each(function() here:remove() end)

	local function sh(script)
		assert.equal(0, proc.run { "sh", "-ec", 'cd "$0"; ' .. script, dir }.status)
	end

	-- A file takes the place of root's directory, so the records go to the volume.
	local function write_on_volume(...)
		if proc.uid() ~= 0 then pending "needs root" end
		assert(fs.mkdir(dir, { owner = "4001" }))
		here:write("etcd-bootstrap.root", "")
		for _, program in ipairs { ... } do assert(root_state.write(dir, { exec = { program } })) end
	end

	it("is located once for each write and each read", function()
		write_on_volume "first"
		local directory = spy.on(root_state, "directory")
		local written, record = root_state.write(dir, { exec = { "second" } }), root_state.read(dir)
		directory:revert()
		assert.same({ true, { exec = { "second" } }, 2 }, { written, record, #directory.calls })
	end)

	it("vouches for the latest start only while the user's state has the same value", function()
		write_on_volume()
		local function recall_me()
			return assert(states.open(dir, { readonly = true })):recall "me"
		end
		local state, me = assert(states.open(dir)), { name = "first", peer_urls = { "p" }, client_urls = { "c" } }
		state:remember("me", me)
		state:close()
		assert.same({ me }, { recall_me() })
		sh "sed -i s/first/other/ memory.json"
		local changed, author = recall_me()
		assert.same({ "other", 4001 }, { changed.name, author.uid })
	end)

	it("is the newest one, wherever an older one is put back", function()
		write_on_volume "first"
		sh "cp -a . ../old"
		write_on_volume "second"
		assert.equal(2, #fs.list(dir))
		sh "cp -a ../old/* .; rm ../etcd-bootstrap.root"
		assert.same({ exec = { "second" } }, (root_state.read(dir)))
		assert(root_state.write(dir, { exec = { "third" } }))
		assert.same({}, fs.list(dir))
		sh "cp -a ../old/* ."
		assert.same({ exec = { "third" } }, (root_state.read(dir)))
	end)

	it("counts whoever can write to it, but not for another directory", function()
		write_on_volume "etcd"
		sh "chgrp -R 4001 .; chmod -R g+rwX .; cp -a . ../other"
		assert.same({ exec = { "etcd" } }, (root_state.read(dir)))
		sh(("mv ../other/*.link ../other/root-%s.link"):format(root_state.directory(here:path "other"):match "[^/]*$"))
		assert.is_nil((root_state.read(here:path "other")))
	end)

	it("belongs to that user, also if an earlier release has left it to root", function()
		write_on_volume "etcd"
		here:write("state/memory.json", '{ "exec": [ "etcd" ] }')
		local reopen = here:write("reopen.lua", 'assert(require "etcd.storage.state".open(arg[1])):close()')
		for _, change in ipairs { "true", ('chown 0 root-*.json; /proc/$PPID/exe lua %s "$0"'):format(reopen) } do
			sh(change)
			sh 'test "$(stat -c %u,%a root-*.json)" = 4001,600'
			assert.same({ exec = { "etcd" } }, (root_state.read(dir)))
		end
	end)

	for _, change in ipairs { "sed -i s/etcd/evil/ *.json", "chown -R 4001 .", "rm *.link", "rm *.json" } do
		it(("does not count after `%s`, until root writes it again"):format(change), function()
			write_on_volume "etcd"
			sh(change)
			assert.is_nil((root_state.read(dir)))
			write_on_volume "etcd"
			assert.same({ exec = { "etcd" } }, (root_state.read(dir)))
		end)
	end
end)
