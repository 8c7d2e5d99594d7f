-- Which etcd this machine will start: found on PATH or by exec, asked once, remembered by what the file is.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local once = require "util.once"
local scratch = require "spec.support.scratch"
local version = require "etcd.version"

describe("version.ask", function()
	local here, run, asked, warned, warn

	local function memory()
		local kept = {}
		return {
			recall = function(_, key) return kept[key] end,
			remember = function(_, key, value) kept[key] = value end,
		}
	end

	-- An etcd that says this of itself and counts how often it is asked.
	local function program(name, text, status)
		return here:write(name, ("#!/bin/sh\necho x >>%s\nprintf '%%s\\n' '%s'\nexit %d\n"):format(asked, text, status or 0), "0755")
	end

	local function times()
		local file = io.open(asked)
		local text = file and file:read "a" or ""
		if file then file:close() end
		return #text // 2
	end

	local function ask()
		return (version.ask(run):join())
	end

	local function next_run() run = setmetatable({}, { __index = run }) end

	before_each(function()
		here = scratch.new()
		asked = here:path "asked"
		run = { policy = { etcd = {}, exec = { here:path "etcd" } }, state = memory(), acts = true, once = once.new() }
		warned, warn = 0, log.warn
		log.warn = function() warned = warned + 1 end
	end)

	after_each(function()
		log.warn = warn
		here:remove()
	end)

	it("warns of an unknown version once for each loaded policy, however many runs a supervisor begins", function()
		local configured = run.policy
		ask()
		run = { policy = configured, state = run.state, once = once.new() }
		ask()
		run = { policy = { etcd = {}, exec = configured.exec }, configured = configured, state = run.state, once = once.new() }
		ask()
		assert.equal(1, warned)
		run = { policy = { etcd = {}, exec = configured.exec }, state = run.state, once = once.new() }
		ask()
		assert.equal(2, warned)
	end)

	it("asks the program that exec names, once for a run and once for a file", function()
		program("etcd", "etcd Version: 3.5.16")
		assert.same({ "3.5.16", "3.5.16" }, { ask(), ask() })
		next_run()
		assert.equal("3.5.16", ask())
		assert.equal(1, times())
	end)

	it("asks the program that a function names, not another etcd on PATH", function()
		program("etcd", "etcd Version: 3.6.16")
		run.policy.exec = function() end
		run.words = function() return { here:path "etcd", "--x" } end
		assert.equal("3.6.16", ask())
	end)

	it("asks the etcd that another program starts, not another one on PATH", function()
		program("etcd-3.6", "etcd Version: 3.6.16")
		run.policy.exec = { "env", "-u", "etcd", here:path "etcd-3.6", "--data-dir", here.dir }
		assert.equal("3.6.16", ask())
	end)

	for title, name in pairs { ["the file"] = "etcd", ["the file to which a link leads"] = "etcd-real" } do
		it("asks again when " .. title .. " has become another", function()
			program(name, "etcd Version: 3.5.16")
			if name ~= "etcd" then assert(os.execute(("ln -s %s %s"):format(name, here:path "etcd"))) end
			ask()
			program(name, "etcd Version: 3.6.1-rc.0 ")
			next_run()
			assert.equal("3.6.1-rc.0", ask())
			assert.equal(2, times())
		end)
	end

	it("remembers nothing for who only looks", function()
		program("etcd", "etcd Version: 3.5.16")
		run.acts = false
		ask()
		next_run()
		assert.equal("3.5.16", ask())
		assert.equal(2, times())
	end)

	it("calls the etcd on PATH a guess only if the policy has no exec", function()
		local path = version.path
		finally(function() version.path = path end)
		version.path = function() return here:path "etcd" end
		program("etcd", "etcd Version: 3.5.16")
		assert.is_nil((select(2, version.ask(run):join())))
		run.policy.exec = nil
		for _ = 1, 2 do assert.same({ "3.5.16", here:path "etcd" }, { version.ask(run):join() }) end
	end)

	it("does not report the version of the etcd on PATH for a missing binary", function()
		local path, other = version.path, program("other", "etcd Version: 3.4.23")
		version.path = function(name) return name == "etcd" and other or path(name) end
		finally(function() version.path = path end)
		assert.is_nil(ask())
		for last, expected in pairs { [false] = "3.4.23", etcd = "3.4.23", [here:path "etcd"] = false } do
			next_run()
			run.state:remember("exec", last and { last } or nil) -- intact data may fall back to the etcd on PATH
			assert.equal(expected, version.ask(run, { state = "member" }):join() or false)
		end
		run.policy.exec = { "nice", here:path "etcd" }
		assert.is_nil(ask())
		assert.same({ "3.4.23", other }, { version.find(run) }) -- a recovery may still use it
		run.policy.exec = { "nice", "etcd", "--data-dir", here:path "etcd" }
		assert.equal("3.4.23", ask())
	end)

	it("finds and watches an etcd at a relative path behind a wrapper", function()
		local path = scratch.relative(program("etcd", "etcd Version: 3.9.1"))
		run.policy.exec = { "nice", path }
		assert.equal("3.9.1", ask())
		assert.equal(path, require "launch.pending".describe { argv = run.policy.exec, env = {} }.programs[2].path)
	end)

	it("takes the policy's word, and asks nobody", function()
		run.policy.etcd.version = "3.4.0"
		assert.equal("3.4.0", ask())
		assert.equal(0, times())
	end)

	it("asks a program that had no time to answer once more, and then another etcd", function()
		local path = version.path
		version.path = function(name) return name == "etcd" and here:path "other" or path(name) end
		program("other", "etcd Version: 3.4.23")
		here:write("etcd", ("#!/bin/sh\n[ -e %s ] || { : >%s; kill -9 $$; }\necho etcd Version: 3.7.3\n"):format(
			here:path "once", here:path "once"), "0755")
		assert.equal("3.7.3", ask())
		next_run()
		run.state = memory()
		here:write("etcd", "#!/bin/sh\nkill -9 $$\n", "0755")
		assert.equal("3.4.23", ask())
		version.path = path
	end)

	it("does not keep the version of another etcd once the program responds", function()
		local path = version.path
		version.path = function(name) return name == "etcd" and here:path "other" or path(name) end
		finally(function() version.path = path end)
		program("other", "etcd Version: 3.4.23")
		here:write("etcd", ("#!/bin/sh\n[ -e %s ] || kill -9 $$\necho etcd Version: 3.7.3\n"):format(here:path "idle"), "0755")
		assert.equal("3.4.23", ask())
		here:write("idle", "")
		assert.equal("3.7.3", ask())
	end)

	for what, make in pairs {
		["is not there"] = function() end,
		["fails"] = function() program("etcd", "etcd Version: 3.5.16", 1) end,
		["says something else"] = function() program("etcd", "flannel 0.1") end,
	} do
		it(("is not known, and that is said once, when the program %s"):format(what), function()
			make()
			run.policy.exec = { here:path "etcd" }
			local path = version.path
			version.path = function(name) return name:find "/" and path(name) or nil end -- no etcd of this machine's
			assert.is_nil(ask())
			assert.is_nil(ask())
			version.path = path
			assert.equal(1, warned)
		end)
	end
end)

describe("version.path", function()
	it("finds a file on PATH, and takes a name with a slash as it is", function()
		assert.truthy(version.path "sh":find "/sh$")
		assert.equal("/bin/sh", version.path "/bin/sh")
		assert.is_nil(version.path "/no/such/etcd")
		assert.is_nil(version.path "no-such-etcd")
		assert.is_nil(version.path "etc") -- a directory of that name is no program
	end)
end)

describe("version.at_least", function()
	it("compares the parts as numbers, and ignores a suffix", function()
		for given, expected in pairs {
			["3.5.8"] = true, ["3.5.10"] = true, ["3.10.0"] = true, ["4.0.0"] = true, ["3.6.0-rc.1"] = true,
			["3.5.7"] = false, ["3.4.40"] = false, ["2.9.9"] = false,
		} do
			assert.equal(expected, version.at_least(given, "3.5.8"), given)
		end
		assert.is_true(version.at_least("3.6", "3.6"))
	end)

	it("returns nil for a version that is unknown or too imprecise", function()
		assert.is_nil(version.at_least(nil, "3.6"))
		assert.is_nil(version.at_least("not_decided", "3.6"))
		assert.is_nil(version.at_least("3.5", "3.5.8"))
	end)
end)
