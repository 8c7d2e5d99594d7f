-- Outputs: all or none, nothing rewritten without need, the old file or the new one.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local output = require "launch.output"
local scratch = require "spec.support.scratch"

local CONFIG = { role = "member", endpoints = {}, pairs = { { "ETCD_NAME", "a" } }, env = { ETCD_NAME = "a" }, initial_cluster = {} }
local STANDBY = { role = "standby", endpoints = {}, pairs = {}, env = {}, initial_cluster = {} }

describe("output", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function write(specs, config)
		local results
		local lines = scratch.logged(function()
			results = table.pack(output.write(config or CONFIG, specs))
		end)
		return lines, table.unpack(results, 1, results.n)
	end

	local function says(text) return function() return text end end

	it("writes with the mode asked for", function()
		local _, ok = write { { path = here:path "a", template = "env", mode = "0600" } }
		assert.is_true(ok)
		assert.equal("ETCD_NAME=a\n", fs.read(here:path "a"))
		assert.equal(tonumber("600", 8), fs.stat(here:path "a").mode)
	end)

	it("does not rewrite what is unchanged, and says so", function()
		write { { path = here:path "a", template = "env" } }
		local before = fs.stat(here:path "a").inode
		local lines = write { { path = here:path "a", template = "env" } }
		assert.equal(before, fs.stat(here:path "a").inode)
		assert.same({ "info: output " .. here:path "a" .. " is unchanged" }, lines)
	end)

	it("fails where stdout takes nothing, with intact data too, unless etcd is started here", function()
		local stdout <close> = assert(io.open("/dev/full", "w"))
		local before = io.stdout
		local _ <close> = setmetatable({}, { __close = function() rawset(io, "stdout", before) end })
		rawset(io, "stdout", stdout)
		local specs, made = { { path = "-", template = "env" } }, {}
		scratch.logged(function()
			for i, may_lack in ipairs { false, true } do made[i] = output.write(CONFIG, specs, { last = {}, may_lack = may_lack }) or false end
		end)
		assert.same({ false, true }, made)
	end)

	it("sets another mode on the same content", function()
		write { { path = here:path "a", template = "env", mode = "0644" } }
		write { { path = here:path "a", template = "env", mode = "0600" } }
		assert.equal(tonumber("600", 8), fs.stat(here:path "a").mode)
	end)

	it("sets mode and owner again where somebody has changed them (D13)", function()
		local is_root = fs.stat("/proc/self", { follow = true }).uid == 0
		local spec = { path = here:path "a", template = "env", owner = is_root and "0:0" or nil }
		write { spec }
		assert(os.execute("chmod 600 " .. here:path "a"))
		write { spec }
		assert.is_true(fs.fits(here:path "a", { mode = "0644" }))
		if not is_root then pending "only root gives files away" end
		assert(os.execute("chown 1:1 " .. here:path "a"))
		write { spec }
		assert.is_true(fs.fits(here:path "a", { owner = { uid = 0, gid = 0 } }))
		assert.same({ "info: output " .. here:path "a" .. " is unchanged" }, write { spec })
	end)

	it("writes nothing when one of them cannot be made", function()
		local _, ok, why, code = write {
			{ path = here:path "a", template = "env" }, { path = here:path "b", template = function() error "oh" end },
		}
		assert.is_nil(ok)
		assert.equal("usage", code)
		assert.truthy(why:find("output " .. here:path "b", 1, true), why)
		assert.is_nil(fs.stat(here:path "a"))
	end)

	it("puts back what was written when one of them cannot be written", function()
		here:write("a", "old")
		local _, ok, why = write {
			{ path = here:path "a", template = says "new" }, { path = here:path "b", template = says "new" },
			{ path = here:path "none/c", template = says "new" },
		}
		assert.is_nil(ok)
		assert.truthy(why:find("none/c", 1, true), why)
		assert.equal("old", fs.read(here:path "a"))
		assert.is_nil(fs.stat(here:path "b"))
	end)

	it("keeps nobody's intact data down because a file cannot be written", function()
		here:write("a", "old")
		local specs = { { path = here:path "a", template = says "new", owner = "no-such-user" } }
		local function start(o) return scratch.logged(output.write, CONFIG, specs, o) end
		local lines, ok = start { last = {} }
		assert.is_true(ok)
		assert.matches('^error: output .*/a: .*"no%-such%-user".*%. Starting etcd anyway', lines[1])
		assert.equal("old", fs.read(here:path "a"))
		assert.is_nil(select(2, start {}))
		assert(os.remove(here:path "a"))
		assert.is_nil(select(2, start { last = {} }))
		assert.is_true(select(2, start { last = {}, may_lack = true }))
	end)

	it("makes each output what it was last, where its template fails and the data is intact", function()
		here:write("a", "old")
		local specs, last = {}, { [here:path "a"] = "last a", [here:path "b"] = "last b" }
		for i, name in ipairs { "a", "b", "c" } do specs[i] = { path = here:path(name), template = function() error "oh" end } end
		specs[4] = { path = here:path "d", template = says "new" }
		local function start(may_lack)
			local results
			scratch.logged(function() results = table.pack(output.write(CONFIG, specs, { last = last, may_lack = may_lack })) end)
			return results[1], results[2]
		end
		assert.is_nil((start(false)))
		assert.same({ "a" }, fs.list(here.dir))
		local ok, remembered = start(true)
		last[here:path "d"] = "new"
		assert.same({ true, last }, { ok, remembered })
		assert.same({ "a", "b", "d" }, fs.list(here.dir))
		assert.same({ "old", "last b", "new" }, { fs.read(here:path "a"), fs.read(here:path "b"), fs.read(here:path "d") })
	end)

	it("is rendered without being written", function()
		assert.same({ { path = here:path "a", text = "x" } }, output.render(CONFIG, { { path = here:path "a", template = says "x" } }))
		local texts, why = output.render(CONFIG, { { path = "/x", template = function() error "oh" end } })
		assert.is_nil(texts)
		assert.matches("^output /x: .*oh", why)
		assert.same({}, fs.list(here.dir))
	end)

	it("is remembered where JSON can hold it, and it is not too long", function()
		for text, kept in pairs { new = true, ["\255"] = false, [("x"):rep(1 << 20)] = true, [("x"):rep((1 << 20) + 1)] = false } do
			local _, _, remembered = write { { path = here:path "a", template = says(text) } }
			assert.equal(kept, remembered[here:path "a"] == text)
		end
	end)

	it("shows, without a try, where no file can be made", function()
		local function misplaced(path, text) return output.misplaced { { path = "-", text = "x" }, { path = path, text = text or "x" } } end
		assert.is_nil(misplaced(here:path "a") or misplaced(here:path "none/a", "") or misplaced "a")
		assert.matches("/none/a: cannot write the file; create the missing parent directory", misplaced(here:path "none/a"), 1, true)
		for _, path in ipairs { "/dev/stdout", "/proc/self/fd/0" } do assert.matches("\"-\" for standard output", misplaced(path), 1, true) end
	end)

	it("refuses a directory before anything is written", function()
		local _, ok, why = write { { path = here:path "a", template = "env" }, { path = here.dir, template = "env" } }
		assert.is_nil(ok)
		assert.truthy(why:find("output " .. here.dir, 1, true), why)
		assert.is_nil(fs.stat(here:path "a"))
	end)

	it("is rehearsed without a change of anything", function()
		here:write("a", "old")
		local function rehearse(spec) return output.rehearse(CONFIG, { { path = here:path "a", template = "env" }, spec }) end
		assert.is_true(rehearse { path = here:path "b", template = "env" })
		assert.is_true(rehearse { path = "-", template = "env" })
		assert.is_true(rehearse { path = here:path "none/b", template = says "" })
		local bad = {
			{ { path = here:path "none/b", template = "env" }, "none/b: .*; create the missing parent directory" },
			{ { path = here:path "b", template = "env", owner = "no-such-user" }, "no such user or group: \"no%-such%-user\"" },
			{ { path = here:path "b", template = function() error "oh" end }, "output .*/b: Lua error in template .*: .*oh" },
			{ { path = here.dir, template = "env" }, "it is a directory$" },
			{ { path = "/dev/stdout", template = "env" }, "output /dev/stdout: .*\"%-\" for standard output" },
			{ { path = "/dev/null", template = "env" }, "\"%-\" for standard output" },
		}
		for _, case in ipairs(bad) do
			local ok, why = rehearse(case[1])
			assert.is_nil(ok)
			assert.matches(case[2], why)
		end
		assert.same({ "a" }, fs.list(here.dir))
		assert.equal("old", fs.read(here:path "a"))
	end)

	it("writes nothing where a template gives nothing", function()
		local _, ok = write({ { path = here:path "a", template = "env" }, { path = here:path "b", template = "json" } }, STANDBY)
		assert.is_true(ok)
		assert.is_nil(fs.stat(here:path "a"))
		assert.truthy(fs.read(here:path "b"):find('"role":"standby"', 1, true))
		local _, fine, why = write { { path = here.dir, template = says "" } } -- what is there does not matter
		assert.is_true(fine, why)
	end)

	it("calls reload after a change and only then, and only warns when that fails", function()
		local spec = { path = here:path "a", template = "env", reload = { "/bin/sh", "-c", "echo x >>" .. here:path "ran" } }
		write { spec }
		write { spec }
		assert.equal("x\n", fs.read(here:path "ran"))
		spec.template, spec.reload = "json", { "/bin/sh", "-c", "exit 7" }
		local lines, ok = write { spec }
		assert.is_true(ok)
		assert.truthy(lines[#lines]:find("^warn: .*reload command `/bin/sh` failed: exit status 7"), lines[#lines])
		spec.template, spec.reload = "env", { here:path "none" }
		lines, ok = write { spec }
		assert.is_true(ok)
		assert.truthy(lines[#lines]:find("^warn: .*reload"), lines[#lines])
	end)
end)
