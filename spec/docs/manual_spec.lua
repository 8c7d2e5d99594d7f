-- manual_spec.lua - the unit in the manual is one that systemd reads without a word.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local function unit(page)
	local file <close> = assert(io.open(page or "docs/manual.md"))
	return file:read "a":match "```ini\n(.-)```"
end

describe("the manual's unit", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	it("says nothing that systemd does not know", function()
		local tool = proc.run { "systemd-analyze", "--version", timeout = 20 }
		if not tool or tool.status ~= 0 then pending "no systemd-analyze here" end
		for _, source in ipairs { unit "docs/manual.md", assert(require "core.fs".read "examples/etcd-supervised.service") } do
			local text = source:gsub("(Exec%w+=)%S+", "%1/bin/true")
			local said = assert(proc.run { "systemd-analyze", "verify", here:write("etcd.service", text), timeout = 60 })
			assert.same({ 0, "" }, { said.status, said.stderr })
		end
	end)

	it("runs the three programs in their order", function()
		local order = {}
		for key, words in unit():gmatch "\n(Exec%w+)=%S+/(%S+ ?%l*)" do table.insert(order, key .. " " .. words) end
		assert.same({ "ExecStartPre etcd-bootstrap run", "ExecStart etcd", "ExecStartPost etcd-bootstrap finish" }, order)
	end)
end)

-- The rows of the table below a heading of the manual: the names in code of the first column -> the whole row
local function rows(section)
	local list = {}
	for first, rest in section:gmatch "\n|([^|\n]*)|([^\n]*)" do
		for code in first:gmatch "`([^`]+)`" do list[#list + 1] = { code = code, row = rest } end
	end
	return list
end

local function section(heading)
	local file <close> = assert(io.open "docs/manual.md")
	local text = file:read "a" .. "\n#"
	local _, at = text:find("\n" .. heading .. "\n", 1, true)
	assert(at, heading)
	return text:sub(at, (text:find("\n#+ ", at)))
end

-- Fields of a class of lua/types.lua, sorted.
local function fields(class)
	local list, inside = {}, false
	for line in io.lines "lua/types.lua" do
		local begun = line:match "^%-%-%-@class ([%w.]+)"
		if begun then inside = begun == class end
		local field = inside and line:match "^%-%-%-@field ([%w_]+)"
		if field then list[#list + 1] = field end
	end
	assert(list[1], class)
	table.sort(list)
	return list
end

describe("the manual's facts", function()
	local table_of_facts = rows((section "### A policy of your own"):match "| fact .-\n\n")

	it("are those that a policy gets", function()
		local names = {}
		for _, one in ipairs(table_of_facts) do names[#names + 1] = one.code end
		table.sort(names)
		assert.same(fields "Facts", names)
	end)

	for fact, class in pairs { me = "Me", inventory = "Inventory", probes = "Probe", cluster = "Cluster", data_dir = "DataDir",
		founding = "Founding", roll_call = "RollCall", journal = "Journal", history = "Step" } do
		it("name every field of " .. fact, function()
			for _, one in ipairs(table_of_facts) do
				for _, field in ipairs(one.code == fact and fields(class) or {}) do
					assert.matches("%f[%w_]" .. field .. "%f[^%w_]", one.row)
				end
			end
		end)
	end
end)

describe("the page on AWS", function()
	it("has every function of aws.s3, and no other", function()
		local file <close> = assert(io.open "docs/aws.md")
		local written, there = {}, {}
		for name in file:read "a":gmatch "\n| `aws%.s3%.(%l+)%(" do written[name] = true end
		for name in pairs(require "sdk.aws.s3") do there[name] = true end
		assert.same(there, written)
	end)
end)
