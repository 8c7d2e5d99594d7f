-- lua/types.lua documents every primitive that is registered, and no other.
-- SPDX-License-Identifier: MIT
local function documented()
	local modules, variable = {}, nil
	for line in io.lines "lua/types.lua" do
		local module = line:match "^%-%-%-@class (core%.%w+)"
		if module then
			modules[module] = {}
			variable = module:match "%w+$"
		end
		local owner, name = line:match "^function (%w+)%.([%w_]+)%("
		if owner and owner == variable then modules["core." .. owner][name] = true end
		local field = line:match "^%-%-%-@field (%w+) lightuserdata"
		if field and variable then modules["core." .. variable][field] = true end
	end
	return modules
end

local function names(of)
	local list = {}
	for name in pairs(of) do list[#list + 1] = name end
	table.sort(list)
	return list
end

describe("types.lua", function()
	local modules = documented()

	it("knows the modules of the binary", function()
		local registered = {}
		for name in pairs(package.preload) do
			if name:match "^core%." then registered[name] = true end
		end
		assert.same(names(registered), names(modules))
	end)

	for module, functions in pairs(modules) do
		it("documents " .. module, function()
			assert.same(names(require(module)), names(functions))
		end)
	end

	it("documents the methods of tasks and events", function()
		local text = io.open("lua/types.lua"):read "a"
		local core = require "core.task"
		for class, value in pairs { Task = core.spawn(function() end), Event = core.event() } do
			local methods = {}
			for name in text:gmatch("\nfunction " .. class .. ":(%w+)%(") do methods[name] = true end
			assert.same(names(getmetatable(value).__index), names(methods))
		end
		core.sleep(0)
	end)
end)

describe("globals.lua", function()
	local modules = require "config.modules"

	-- The names that a policy file has besides Lua's own.
	local function known()
		local list = { args = true, testing = true }
		for name in pairs(modules.libraries) do list[name] = true end
		for module in pairs(require "config.shipped".names) do
			if not module:find "^templates%." and not module:find "%..*%." then list[module:match "%.([%w_]+)$"] = true end
		end
		return list
	end

	it("knows every name that a policy file has, and no other", function()
		local written = {}
		for line in io.lines "lua/globals.lua" do
			local name = line:match "^([%w_]+) = "
			if name then written[name] = true end
		end
		assert.same(names(known()), names(written))
	end)

	it("has every function of the libraries that are written in Lua", function()
		for name, module in pairs {
			template = require "config.template", testing = require "testing.kit",
			flags = require "config.flags",
		} do
			local written, there = {}, {}
			local class = io.open("lua/globals.lua"):read "a":match("%-%-%-@class " .. name .. "%f[%s:].-\n" .. name .. " = ")
			for field in class:gmatch "%-%-%-@field ([%w_]+)" do written[field] = true end
			for field in pairs(module) do
				local inherited = name == "template" and require "sdk.template"[field]
				if not inherited then there[field] = true end
			end
			assert.same(names(there), names(written))
		end
	end)

	it("names types that are there", function()
		local types = {}
		for _, path in ipairs { "lua/types.lua", "lua/globals.lua", "lua/sdk/template.lua" } do
			for name in io.open(path):read "a":gmatch "%-%-%-@%l+ ([%w_.]+)" do types[name] = true end
		end
		for line in io.lines "lua/globals.lua" do
			for name in (line:match "^%-%-%-@type (.*)$" or ""):gmatch "[%a_][%w_.]*" do
				local of_ours = name:find "^%u%l" or name:find "%.%u"
				assert.truthy(not of_ours or types[name], name)
			end
		end
	end)
end)
