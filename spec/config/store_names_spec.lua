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

	for kind, case in pairs {
		["settings"] = { "return { path = '/own' }", "own.path == '/own'" },
		["a string"] = { "return '/own'", "own == '/own'" },
		["nothing"] = { "", "own == true" },
		["a built-in store"] = { "return file { path = '/own' }", "own.read" },
		["a function for settings"] = { "return function(name) return name and '/' .. name end", "own 'a' == '/a' and not own()" },
		["a function for a built-in store"] = { "return function(name) return file { path = '/' .. name } end", "own 'a'.read" },
	} do
		it("means the built-in store beside a user's own module in stores/ that returns " .. kind, function()
			here:write("stores/file.lua", case[1])
			local own = ("(function() local own = require 'stores.file'; assert(%s) end)()"):format(case[2])
			local store = (" { path = %q }"):format(here:path "marker")
			for _, form in ipairs { own .. " or file" .. store, "file" .. store .. ", size = " .. own,
				own .. " or require 'markers.file'" .. store } do
				assert.same({}, scratch.logged(function() assert.is_false((marker_of(form).read {})) end))
			end
			here:write("markers/file.lua", labelled "edited")
			assert.equal("edited", marker_of(own .. " or file {}").read())
		end)
	end

	it("warns of a file in stores/ that is neither a store nor required, and rejects one that returns nothing", function()
		here:write("stores/file.lua", "return {}")
		local lines = scratch.logged(function() assert.truthy(marker_of "file { path = '/m' }".write) end)
		assert.matches("^warn.*stores/file.lua does not replace the built%-in store", lines[1])
		here:write("stores/file.lua", "local function forgotten() end")
		assert.error_matches(function() marker_of "file { path = '/m' }" end, "it returned nothing")
	end)

	for _, name in ipairs { "file", "mine" } do
		it(("is another module if markers/ and stores/ both have a %s.lua that the policy requires"):format(name), function()
			here:write(("markers/%s.lua"):format(name), labelled "marker")
			here:write(("stores/%s.lua"):format(name), labelled "store")
			for form, label in pairs { ["require 'markers.%s' {}"] = "marker", ["require 'stores.%s' {}"] = "store",
				["%s {}, size = require 'stores.%s' and nil"] = "marker" } do
				assert.equal(label, marker_of(form:format(name, name)).read())
			end
			local listed = run("modules", "--path", here.dir).stdout
			assert.matches(("markers%%.%s +%%S+markers/%s.lua.*stores%%.%s +%%S+stores/"):format(name, name, name), listed)
		end)
	end

	it("stays the meaning of a user's own name, with a warning of the unused file in stores/", function()
		here:write("markers/mine.lua", labelled "marker")
		here:write("stores/mine.lua", labelled "store")
		local lines = scratch.logged(function() assert.equal("marker", marker_of "mine {}".read()) end)
		assert.matches("^warn.*markers/mine.lua.*stores/mine.lua", lines[1])
	end)

	it("does not make a provider or library ambiguous through a file in stores/", function()
		here:write("stores/static.lua", "return { size = 1 }")
		here:write("stores/json.lua", "return { size = 1 }")
		assert.is_nil(marker_of "json.encode(require 'stores.static') and nil")
	end)

	it("is exported beside a user's own module in stores/", function()
		here:write("stores/s3.lua", "return { bucket = 'backups' }")
		assert.equal("./markers/s3.lua\n", run("export", "markers.s3").stdout)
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

describe("a user's own rule whose name a later release took", function()
	for _, name in ipairs { "repair", "rollout" } do
		it(("is not mistaken for an override of policies.rules.%s"):format(name), function()
			local here, module = scratch.new(), "policies.rules." .. name
			finally(function()
				here:remove()
				modules.setup {}
			end)
			here:write(("policies/rules/%s.lua"):format(name), "return { 'mine', function() end, 'never' }")
			local path = here:write("policy.lua", POLICY:format(("assert(require %q[1] == 'mine') and nil"):format(module)))
			local result = scripts.run_in(here.dir, "check", "--strict", path)
			assert.equal(0, result.status, result.stderr)
			assert(policy.load(path))
			assert.is_function(modules.require(module).decide)
		end)
	end
end)
