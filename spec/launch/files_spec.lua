-- D12: several files become new together, whenever the program that writes them is killed.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local files = require "launch.files"
local json = require "core.json"
local output = require "launch.output"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"

local WRITER = [[
	local dir = %q
	local function change(name, more)
		local one = { path = dir .. "/" .. name, new = { text = "new " .. name, mode = "0640" } }
		one.reload = more
		return one
	end
	assert(require "launch.files".replace({
		change("a"), change("b", { "/bin/sh", "-c", "echo x >>" .. dir .. "/ran" }), change("c"),
	}, dir .. "/state/outputs.json", function() return true end))
]]

describe("files", function()
	local here, specs

	before_each(function()
		here = scratch.new()
		specs = { { path = "-" } }
		for i, name in ipairs { "a", "b", "c" } do specs[i + 1] = { path = here:path(name) } end
	end)
	after_each(function() here:remove() end)

	local function now()
		return { a = fs.read(here:path "a"), b = fs.read(here:path "b"), c = fs.read(here:path "c") }
	end

	local OLD, NEW = { a = "old a", b = "old b" }, { a = "new a", b = "new b", c = "new c" }

	-- Kills the writer as it enters the nth call of a kind, and lets the next run find what is left -> whether it was killed
	local function interrupted(call, nth)
		for _, name in ipairs(fs.list(here.dir)) do os.remove(here:path(name)) end
		here:write("a", "old a")
		here:write("b", "old b")
		local script = here:write("state/writer.lua", WRITER:format(here.dir))
		local result = assert(proc.run { "strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=" .. call,
			"-e", ("inject=%s:signal=KILL:when=%d"):format(call, nth), BINARY, "lua", script, timeout = 60 })
		local mixed = now()
		output.resume(specs, here:path "state/outputs.json")
		local after, ran = now(), fs.read(here:path "ran")
		assert.same(after.a == "new a" and NEW or OLD, after, ("%s %d left %s"):format(call, nth, mixed.a))
		assert.equal(after.a == "new a", ran ~= nil, ("%s %d: the reload"):format(call, nth))
		assert.same({ "writer.lua" }, fs.list(here:path "state"))
		assert.same(ran and { "a", "b", "c", "ran", "state" } or { "a", "b", "state" }, fs.list(here.dir))
		return result.signal == 9 or result.status == 137
	end

	for _, call in ipairs { "rename", "fsync", "fchmod", "unlink" } do
		it("are all old or all new after a kill at any " .. call, function()
			if not proc.run { "strace", "--version", timeout = 20 } then pending "no strace here" end
			local _, last = scratch.logged(function()
				local nth = 1
				while interrupted(call, nth) do nth = nth + 1 end
				return nth
			end)
			assert.is_true(last > (call == "unlink" and 1 or 4))
		end)
	end

	it("are put back, mode and owner too, where an interrupted change cannot be finished", function()
		here:write("a", "old a", "0600")
		assert(os.execute(("ln -s a %s"):format(here:path "link")))
		local list = { { path = here:path "link", new = { text = "new a", mode = "0644" } },
			{ path = here:path "none/b", new = { text = "new b" } } }
		local lines, ok, why = scratch.logged(files.replace, list, here:path "outputs.json", function() return true end)
		assert.is_nil(ok)
		assert.matches("none/b", why)
		assert.same({}, lines)
		assert.equal("old a", fs.read(here:path "a"))
		assert.is_true(fs.fits(here:path "a", { mode = "0600" }))
		assert.same({ "a", "link" }, fs.list(here.dir))
	end)

	it("are written without a journal where none can be kept, and follow nobody else's", function()
		local list = { { path = here:path "a", new = { text = "a" } }, { path = here:path "b", new = { text = "b" } } }
		local lines, ok = scratch.logged(files.replace, list, here:path "none/outputs.json", function() return true end)
		assert.is_true(ok)
		assert.matches("^warn: .*for rollback.* a crash now.*: cannot write .*none/outputs.json: ", lines[1])
		assert.equal("b", fs.read(here:path "b"))
		if proc.uid() ~= 0 then pending "only root gives files away" end
		assert(fs.write(here:path "outputs.json", '[{"path":"' .. here:path "c" .. '","new":{"text":"eA=="},"old":{}}]', { owner = "1" }))
		lines = scratch.logged(files.resume, here:path "outputs.json")
		assert.matches("outputs%.json.* belongs to uid 1;", lines[1])
		assert.same({ "a", "b", "outputs.json" }, fs.list(here.dir))
		assert(fs.write(here:path "outputs.json", fs.read(here:path "outputs.json")))
		assert.matches("^info: finished writing the output files", scratch.logged(files.resume, here:path "outputs.json")[1])
		assert.same({ "a", "b", "c" }, fs.list(here.dir))
	end)

	it("are put back where the disk that they were made for was lost, or one of them cannot be written", function()
		local function journal(...)
			here:write("a", "new a")
			local list = {}
			for i, name in ipairs { ... } do
				list[i] = { path = here:path(name), new = { text = crypto.base64 "new a" }, old = { text = name == "a" and crypto.base64 "old a" or nil } }
			end
			return here:write("outputs.json", json.encode(list))
		end
		for why, resume in pairs {
			["the data directory is now empty"] = function() files.resume(journal "a", function() return true end) end,
			["rolling back the output files .*: cannot write .*none/b"] = function() files.resume(journal("a", "none/b"), function() return false end) end,
		} do
			local lines = scratch.logged(resume)
			assert.matches("^warn: .*" .. why, lines[1])
			assert.same({ "old a", { "a" } }, { fs.read(here:path "a"), fs.list(here.dir) })
		end
	end)

	it("keep their old text where what follows fails", function()
		here:write("a", "old a")
		local list = { { path = here:path "a", new = { text = "new a" } }, { path = here:path "b", new = { text = "new b" } } }
		local ok, why = files.replace(list, here:path "outputs.json", function() return nil, "stdout is full", "io" end)
		assert.same({ nil, "stdout is full" }, { ok, why })
		assert.equal("old a", fs.read(here:path "a"))
		assert.same({ "a" }, fs.list(here.dir))
	end)

	it("are put back by a user who is not root, whatever group they had", function()
		if proc.uid() ~= 0 then pending "only root becomes another user" end
		assert(fs.mkdir(here:path "out", { owner = { uid = 1234, gid = 0 } }))
		assert(fs.write(here:path "out/a", "old", { owner = { uid = 1234, gid = 0 } }))
		here:write("replace.lua", 'require("launch.files").replace({ { path = arg[1], new = { text = "new" } } }, nil, function() end)')
		assert(proc.run { "sh", "-ec", 'cp "$0" "$1/program"; chmod 711 "$1"; chmod 755 "$1/program"', BINARY, here.dir })
		local r = assert(proc.run { "setpriv", "--reuid=1234", "--regid=1235", "--clear-groups", here:path "program", "lua",
			here:path "replace.lua", here:path "out/a", timeout = 20 })
		assert.same({ 0, "", "old" }, { r.status, r.stderr, fs.read(here:path "out/a") })
	end)

	it("stay new where a reload fails, which is told", function()
		for script, text in pairs { ["exit 3"] = "exit status 3", ["kill -9 $$"] = "killed by signal 9", ["true"] = false } do
			local list = { { path = here:path "a", new = { text = "a" }, reload = { "/bin/sh", "-c", script } } }
			local lines, ok = scratch.logged(files.replace, list, nil, function() return true end)
			assert.same({ true, "a" }, { ok, fs.read(here:path "a") })
			assert.same({ text and ("warn: output %s: the file was written, but its reload command `/bin/sh` failed: %s"):format(here:path "a", text) or nil },
				{ lines[1] and lines[1]:match "^(.*)%. Run that command", lines[2] })
		end
	end)
end)
