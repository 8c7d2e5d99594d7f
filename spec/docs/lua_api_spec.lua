-- The Lua reference lists exactly the public names and the fields of the facts, and its examples run.
-- SPDX-License-Identifier: MIT
local fields = require "spec.support.fields"
local fs = require "core.fs"
local libraries = require "config.libraries"
local sandbox = require "config.sandbox"
local scratch = require "spec.support.scratch"
local sorted = require "util.tables".sorted

local function page(name)
	return "\n" .. assert(fs.read(("docs/reference/%s.md"):format(name)))
end

local PAGE, FACTS = page "lua-api" .. page "sdk" .. page "script-interfaces", page "facts"
local ENGINE_FACTS = page "../internals/engine-facts":gsub("# The engine's facts", "# Facts")

-- Returns the types that the two pages of facts give under a heading. Raises if both have the same field.
local function documented_facts(heading)
	local types = {}
	for _, text in ipairs { FACTS, ENGINE_FACTS } do
		for name, type in pairs(text:find("\n" .. heading .. "\n", 1, true) and fields.documented(text, heading) or {}) do
			assert(not types[name], name .. " is documented twice")
			types[name] = type
		end
	end
	return types
end

-- The sections that document a global, if not the one of its name.
local SECTIONS = { options = { "sdk.options" }, inventory = { "sdk.inventory" }, template = { "template", "sdk.template" } }

local function documented(library)
	local names = {}
	for _, heading in ipairs(SECTIONS[library] or { library }) do
		local section = (PAGE .. "\n#"):match("\n### " .. heading:gsub("%.", "%%.") .. "\n(.-)\n#") or ""
		for cell in (section:match "\n| Name .-|\n\n" or section):gmatch "\n| (`.-) |" do
			for name in cell:gmatch "`([%w_.]+)[^`]*`" do names[name] = true end
		end
	end
	return sorted(names)
end

local function exported(library, module)
	local names, hidden = {}, libraries.hidden[library] or {}
	local inherited = (getmetatable(module) or {}).__index
	for _, source in ipairs { module, type(inherited) == "table" and inherited or nil } do
		for name, value in pairs(source) do
			names[name] = not hidden[name] or nil
			for inner, field in pairs(type(value) == "table" and value or {}) do
				if type(field) == "function" then names[name], names[name .. "." .. inner] = nil, true end
			end
		end
	end
	return sorted(names)
end

describe("the Lua reference", function()
	local public = {}
	for name, module in pairs(libraries.globals) do public[name] = module end
	for name in pairs(libraries.modules) do public[name] = name:match "^sdk%..*" end

	for _, name in ipairs(sorted(public)) do
		it("documents every name of " .. name .. ", and no other", function()
			assert.equal(table.concat(exported(name, require(public[name])), " "), table.concat(documented(name), " "))
		end)
	end

	for _, case in ipairs {
		{ "## Writing a provider", "Field of `ask`", "Ask" },
		{ "### http", "Field of `tls`", "Tls" }, { "### http", "Field of `sign`", "Signer" },
		{ "### sdk.aws", "Option of `request`", "AwsRequest" }, { "### sdk.rest", "Option of `request`", "rest.Request" },
	} do
		local heading, title, class = table.unpack(case)
		it("lists the fields of " .. class, function()
			assert.same(sorted(fields.declared(class)), sorted(fields.documented(PAGE, heading, title)))
		end)
	end

	it("opens with one screen that has every library, and only functions that exist", function()
		local screen, shown = PAGE:match "```text\n(.-)```", {}
		assert.is_true(select(2, screen:gsub("\n", "")) <= 40)
		for library, functions in screen:gmatch "\n([%l.]+) +([^\n]+)" do
			shown[library] = true
			for name in functions:gsub("%b()", ""):gsub("%b{}", ""):gmatch "[%w_]+" do
				assert.not_nil(require(public[library])[name], library .. "." .. name)
			end
		end
		for name in pairs(public) do assert.truthy(shown[name] or shown[name:match "^sdk%.(.*)"], name) end
	end)

	it("documents no module that does not exist", function()
		for heading in PAGE:gmatch "\n### ([^\n]+)" do assert.truthy(public[heading], heading) end
	end)

	it("gives the type of every fact", function()
		assert.same(fields.declared "Facts", documented_facts "# Facts")
	end)

	local classes = {}
	for class in (FACTS .. ENGINE_FACTS):gmatch "\n## (%w+)" do classes[class] = true end
	for _, class in ipairs(sorted(classes)) do
		it("gives the type of every field of " .. class, function()
			assert.same(fields.declared(class), documented_facts("## " .. class))
		end)
	end

	it("shows a registrar that writes only differences", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		local source = PAGE:match "\n## Writing a registrar\n.-```lua\n(.-)```":gsub("/etc/etcd%-members", here:path "members")
		local register = assert(load(source, "=example", "t", sandbox.make {}))()
		local want = { members = { { address = "127.0.0.2" } } }
		assert.is_true(register(want).changed)
		assert.is_false(register(want).changed)
		assert.equal("127.0.0.2\n", fs.read(here:path "members"))
	end)

	for example in PAGE:gmatch "```lua\n(.-)```" do
		it("runs the example " .. example:match "[^\n]+", function()
			assert(load(example, "=example", "t", sandbox.make {}))()
		end)
	end
end)

describe("the sdk.aws section", function()
	it("lists exactly the functions of aws.s3", function()
		local listed = {}
		for name in PAGE:gmatch "`s3%.(%l+)" do listed[name] = true end
		assert.same(sorted((require "cloud.aws.s3")), sorted(listed))
	end)
end)
