-- The stores keep working under their former names, markers.*.
-- SPDX-License-Identifier: MIT
local embed = require "core.embed"
local fs = require "core.fs"
local modules = require "config.modules"
local policy = require "config.load"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local POLICY = "return { discover = static { '127.0.0.2', self = '127.0.0.2' }, marker = %s }"

-- Returns the source of a marker store whose `read` returns the label.
local function labelled(label)
	return ("return function() return { read = function() return %q end, write = next } end"):format(label)
end

describe("the former name of a store", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
	end)

	local function run(...) return scripts.run_in(here.dir, ...) end

	local function marker_of(expression, options)
		return assert(policy.load(here:write("policy.lua", POLICY:format(expression)), options)).marker
	end

	it("is the same module, in a policy and in a spec", function()
		for _, name in ipairs(embed.names "stores.") do
			local former = name:gsub("^stores", "markers")
			marker_of(("assert(require %q == require %q) and nil"):format(former, name))
			assert.equal(require(name), (require(former)))
		end
	end)

	for _, directory in ipairs { "markers", "stores" } do
		for _, name in ipairs { "file", "mine" } do
			it(("finds %s/%s.lua under every name"):format(directory, name), function()
				local path = here:write(("%s/%s.lua"):format(directory, name), labelled "edited")
				for _, form in ipairs { "%s {}", "require 'markers.%s' {}", "require 'stores.%s' {}" } do
					assert.equal("edited", marker_of(form:format(name)).read())
				end
				assert.matches("stores%." .. name .. " +" .. path:gsub("%p", "%%%0"), run("modules", "--path", here.dir).stdout)
			end)
		end
	end

	it("yields to the current name in one directory, but not to a later directory", function()
		here:write("markers/file.lua", labelled "former")
		here:write("stores/file.lua", labelled "current")
		here:write("first/markers/file.lua", labelled "first")
		assert.equal("current", marker_of "file {}".read())
		assert.equal("first", marker_of("file {}", { path = { here:path "first" } }).read())
	end)

	it("lets copies that require each other by it replace the built-in scripts, one at a time", function()
		for _, name in ipairs(embed.names "stores.") do
			local file = name:gsub("^stores", "markers"):gsub("%.", "/") .. ".lua"
			local path = here:write(file, "log.info 'loaded the copy' " .. embed.source(name):gsub('"stores%.', '"markers.'))
			here:write("policy.lua", POLICY:format "azure_blob and directory and file and gcs and s3 and nil")
			local result = run("check", "policy.lua")
			assert.equal(0, result.status, result.stderr)
			assert.equal(1, select(2, result.stderr:gsub("loaded the copy", "")), name)
			assert(fs.remove(path))
		end
	end)

	it("lets check reject a broken helper that the policy does not use", function()
		here:write("markers/common/objects.lua", "return {}")
		local result = run("check", here:write("policy.lua", POLICY:format "nil"))
		assert.equal(2, result.status)
		assert.matches("markers/common/objects.lua", result.stderr, 1, true)
	end)

	it("can be stubbed through package.loaded", function()
		finally(function() package.loaded["markers.file"] = nil end)
		package.loaded["markers.file"] = load(labelled "stub")()
		assert.equal("stub", marker_of "file {}".read())
	end)

	for first, second in pairs { markers = "stores", stores = "markers" } do
		it(("exports %s.s3 into %s/, and then refuses a second copy in %s/"):format(first, first, second), function()
			assert.equal(("./%s/s3.lua\n"):format(first), run("export", first .. ".s3").stdout)
			assert.equal(embed.source "stores.s3", fs.read(here:path(first .. "/s3.lua")))
			local result = run("export", second .. ".s3")
			assert.same({ 2, { first } }, { result.status, fs.list(here.dir) })
			assert.matches(first .. "/s3.lua already exists", result.stderr, 1, true)
		end)
	end

	it("gets a hint from export when it is misspelled", function()
		assert.matches("did you mean stores.directory?", run("export", "markers/directry.lua").stderr, 1, true)
	end)
end)
