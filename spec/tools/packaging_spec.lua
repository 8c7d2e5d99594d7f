-- packaging_spec.lua - how `make` finds its dependencies, the installed files and the example units.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local policies = require "config.load"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local function read(path)
	local file <close> = assert(io.open(path))
	return file:read "a"
end

describe("under the packaged unit", function()
	local writable = "/run/" .. read "tools/packaging/etcd-bootstrap.service":match "\nRuntimeDirectory=(%S+)" .. "/"
	-- These are started by `make demo`, before the kubelet, or in the place of another tool.
	local function runs_elsewhere(file, text) return file == "demo.lua" or file == "static-pod.lua" or text:find "^%-%- Replaces " end

	for _, file in ipairs(assert(fs.list "examples")) do
		local text = file:find "%.lua$" and not file:find "_spec%.lua$" and read("examples/" .. file)
		if text and not runs_elsewhere(file, text) then
			it(file .. " writes only to the runtime directory and runs no privileged command", function()
				for _, output in ipairs(assert(policies.load("examples/" .. file)).output) do
					assert.same({ writable }, { output.path == "-" and writable or output.path:match "^.*/", output.reload })
				end
				assert.equal(writable, text:match 'hosts {[^}]-"(/[^"]*/)' or writable)
			end)
		end
	end
end)

describe("make", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	-- Runs make on a host whose only pkg-config packages are these, given as name = version.
	local function make(packages, ...)
		for name, version in pairs(packages) do
			here:write(name .. ".pc", ("Name: %s\nDescription:\nVersion: %s\n"):format(name, version))
		end
		local env = { PKG_CONFIG_LIBDIR = here.dir, PKG_CONFIG_PATH = "", MAKEFLAGS = "" }
		return assert(proc.run { env = env, timeout = 60, "make", "-s", "BUILD=" .. here.dir, ... })
	end

	for _, name in ipairs { "lua5.4", "lua-5.4", "lua54", "lua" } do
		it("finds Lua 5.4 as " .. name .. ", and lua-cjson as a module", function()
			local result = make({ [name] = "5.4.6" }, "--eval", "show: ; @echo $(LUA_PKG) $(notdir $(CJSON_LIBS))", "show")
			assert.equal(name .. " cjson.so\n", result.stdout)
		end)
	end

	it("packages nothing that was written for a play from the checkout", function()
		for _, file in ipairs { "site.yml", "inventory.yml", "roles/r/tasks/main.yml" } do
			here:write("examples/ansible/" .. file, "---\n")
		end
		local result = assert(proc.run { "sh", "-ec", [[cp Makefile "$0"; cd "$0"; git init -q; git add examples
			cd examples/ansible; mkdir group_vars roles/r/__pycache__
			echo secret | tee inventory.yml group_vars/all.yml own.lua.j2 roles/r/__pycache__/r.pyc >/dev/null
			make -s -C "$0" --eval 'show: ; @echo $(sort $(filter examples/%,$(PAGES)))' show]], here.dir,
			env = { MAKEFLAGS = "" }, timeout = 60 })
		assert.equal("examples/ansible/roles/r/tasks/main.yml examples/ansible/site.yml\n", result.stdout)
	end)

	it("names what is missing, and accepts no other version of Lua", function()
		local result = make { lua = "5.3.6", openssl = "3.0.0" }
		assert.equal(2, result.status)
		assert.matches("missing: libcares libcurl libxml-2.0 libzstd lua5.4 yaml-0.1;", result.stderr, 1, true)
	end)
end)
