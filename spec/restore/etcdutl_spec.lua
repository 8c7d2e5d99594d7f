-- The choice between the etcdutl on PATH and the packaged one, made by an installed copy of the binary.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local BINARY = os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"
local PACKAGED = "my prefix/libexec/etcd-bootstrap/etcdutl"

local function reporting(version) return "#!/bin/sh\necho etcdutl version: " .. version .. "\n" end

describe("etcdutl.find", function()
	local here, installed
	before_each(function()
		here = scratch.new()
		installed = here:path "my prefix/bin/etcd-bootstrap"
		assert.equal(0, proc.run { "install", "-D", BINARY, installed }.status)
		here:write(PACKAGED, reporting "3.7.3", "0755")
	end)
	after_each(function() here:remove() end)

	-- Returns the program or the error message.
	local function find(version, prelude)
		here:write("find.lua", ([[%s
			local program, message = require "restore.etcdutl".find(%q)
			io.write(program or message)]]):format(prelude or "", version))
		local result = assert(proc.run { installed, "lua", here:path "find.lua", env = { PATH = here:path "path" } })
		assert.equal(0, result.status, result.stderr)
		return result.stdout
	end

	it("prefers a suitable one on PATH", function()
		for _, case in ipairs { { "3.6.0", "3.6.5" }, { "3.6.1", "3.4.23" }, { "3.7.0", "3.6.4" }, { "3.6.0", nil } } do
			here:write("path/etcdutl", reporting(case[1]), "0755")
			assert.equal("etcdutl", find(case[2]))
		end
	end)

	for _, case in ipairs {
		{ "is missing", "3.4.0" },
		{ "is older than 3.6", "3.4.0", reporting "3.5.21" },
		{ "is older than the snapshot's etcd", "3.7.0", reporting "3.6.5" },
		{ "does not start", "3.6.0", "#!/missing\n" },
		{ "fails", "3.6.0", reporting "3.7.0" .. "exit 1\n" },
	} do
		it("takes the packaged one if the one on PATH " .. case[1], function()
			if case[3] then here:write("path/etcdutl", case[3], "0755") end
			assert.equal(here:path(PACKAGED), find(case[2]))
		end)
	end

	it("finds the packaged one after an upgrade has unlinked the running binary", function()
		assert.equal(here:path(PACKAGED), find("3.6.0", ("assert(os.remove(%q))"):format(installed)))
	end)

	it("does not run a program from another user's libexec", function()
		if proc.uid() ~= 0 then pending "requires root" end
		assert.equal(0, proc.run { "chown", "12345", here:path "my prefix/libexec" }.status)
		assert.matches("libexec belongs to neither root nor the owner of etcd-bootstrap", find "3.6.0", 1, true)
		assert.equal(0, proc.run { "chown", "12345", installed }.status)
		assert.equal(here:path(PACKAGED), find "3.6.0")
	end)

	it("says what it found and what to install if none is suitable", function()
		assert.matches("requires etcdutl 3.8 or later, .*/etcdutl is version 3.7.3; install ", find "3.8.0")
		assert(os.remove(here:path(PACKAGED)))
		assert.matches("no working etcdutl on PATH, and .*/etcdutl is missing; install .*package", find "3.6.0")
	end)

	it("requires etcdutl 3.6, or the minor version of the snapshot's etcd if that is newer", function()
		assert(os.remove(here:path(PACKAGED)))
		for version, minimum in pairs {
			["3.3.27"] = "3.6", ["3.4.23"] = "3.6", ["3.5.9"] = "3.6", ["3.6.0"] = "3.6",
			["3.7.3"] = "3.7", ["3.10.1"] = "3.10", ["4.0.0"] = "4.0",
		} do
			assert.matches(("requires etcdutl %s or later"):format(minimum), find(version), 1, true)
		end
	end)
end)
