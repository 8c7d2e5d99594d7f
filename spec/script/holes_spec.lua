-- A nil in a list of a policy file, in every kind of list and at every position.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local policy = require "config.load"
local program = require "launch.program"
local scratch = require "spec.support.scratch"

describe("a nil in a list", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function()
		here:remove()
		modules.setup {}
		modules.env = nil
	end)

	local UNSET = 'os.getenv "HOLES_SPEC_UNSET"'
	local DISCOVER = 'discover = static { "127.0.0.2", self = "127.0.0.2" }'

	local function load(text)
		return policy.load(here:write("p.lua", (text:gsub("UNSET", UNSET):gsub("DISCOVER", DISCOVER))))
	end

	local function refusal(text)
		local loaded, message, code = load(text)
		assert.is_nil(loaded, text)
		assert.equal("usage", code)
		return message
	end

	local ADDRESSES = { '"10.0.0.1"', '"10.0.0.2"', '"10.0.0.3"' }
	local WORDS = { '"a"', '"b"', '"c"' }
	local FUNCTIONS = { "next", "next", "next" }
	local LISTS = {
		{ "static", "discover = static LIST", ADDRESSES },
		{ "names", "discover = names LIST", WORDS },
		{ "command", "discover = command LIST", WORDS },
		{ "all_of", "discover = all_of LIST", FUNCTIONS },
		{ "static", "discover = all_of { next, static LIST }", ADDRESSES },
		{ "regions", 'discover = aws.tags { role = "etcd", regions = LIST }',
			{ '"eu-west-1"', '"eu-west-2"', '"eu-west-3"' } },
		{ "exec", "DISCOVER, exec = LIST", WORDS },
		{ "register", "DISCOVER, register = LIST", FUNCTIONS },
		{ "srv", 'DISCOVER, register = { route53 { zone = "Z1", name = "e.example.com", srv = LIST } }', WORDS },
		{ "reload", 'DISCOVER, output = { ["/x"] = { reload = LIST } }', WORDS },
		{ "encrypt", 'DISCOVER, backup = { to = directory { path = "/b" }, encrypt = LIST }', WORDS },
		{ "names", 'DISCOVER, etcd = { tls = { issue = { ca_cert = "/c", ca_key = "/k", names = LIST } } }', WORDS },
		{ "listen", "DISCOVER, etcd = { listen = { client = LIST } }",
			{ '"http://127.0.0.1:1"', '"http://127.0.0.1:2"', '"http://127.0.0.1:3"' } },
	}

	-- Whether each is written as a condition.
	local LAST_ENTRIES = {
		["args.x and 1"] = true, ["args.x and 1 or nil"] = true, ["(args.x and 1)"] = true,
		["(args.x or tonumber(('x'))) and { 1 }"] = true, ["args.x and 1, args.y and 2"] = true,
		["args[args.x and 1 or 2] or nil"] = true,
		["nil"] = false, UNSET = false, ["UNSET or nil"] = false, ["args[args.x and 1 or 2]"] = false,
		["tonumber(args.x and 'a' or 'b')"] = false, ["args.x and 1, UNSET"] = false,
	}

	local function with(keys, list)
		return ("return { %s }"):format(keys:gsub("LIST", list))
	end

	for _, row in ipairs(LISTS) do
		local place, keys, entries = table.unpack(row)
		local of_nodes = keys:find "static LIST" or keys:find "names LIST"
		it(("is an error %s of %s"):format(of_nodes and "at any position" or "before the end", keys), function()
			assert.same({}, assert(load(with(keys, "{" .. table.concat(entries, ",") .. "}"))).warnings)
			for position = 1, of_nodes and 3 or 2 do
				local written = table.move(entries, 1, 3, 1, {})
				written[position] = "UNSET"
				local message = refusal(with(keys, "{\n" .. table.concat(written, ",\n") .. ",\n}"))
				assert.matches(("%s: entry %d is nil (%s at %s:%d)"):format(place == "listen" and "client" or place, position,
					UNSET, here:path "p.lua", position + 1), message, 1, true)
			end
		end)

		it(("is a warning at the end of %s, %s"):format(keys, of_nodes and "as a condition" or "in any form"), function()
			for last, conditional in pairs(LAST_ENTRIES) do
				local text = with(keys, ("{ %s, %s }"):format(entries[1], last))
				if of_nodes and not conditional then
					assert.matches("entry %d is nil", refusal(text))
				else
					assert.matches("^a list ends early, because entry 2 is nil", assert(load(text)).warnings[1])
				end
			end
		end)

		it("is an error if assignments leave a gap in " .. keys, function()
			local assigned = ("local l = { 1, 2, 3 } l[1], l[2], l[3] = %s, UNSET, %s "):format(entries[1], entries[3])
			assert.matches(place .. ".*entry 2 is nil", refusal(assigned .. with(keys, "(l)")))
		end)
	end

	for name, case in pairs {
		["a variable"] = { 'local c = UNSET return { discover = static { "10.0.0.1", c } }', "entry 2 is nil %(c at" },
		["a missing --set"] = { 'return { discover = static { "10.0.0.1", args.b } }', "entry 2 is nil %(args.b at" },
		["a conditional instance that is not the last"] = {
			'return { discover = static { "10.0.0.1", args.b and "10.0.0.2" or nil, "10.0.0.3" } }', "entry 2 is nil" },
		["a list before options"] = { 'return { discover = static { "10.0.0.1", UNSET, desired = 3 } }', "entry 2 is" },
		["a list in a variable"] = { 'local l = { "10.0.0.1", UNSET } return { discover = static(l) }', "entry 2 is" },
		["varargs"] = { 'local function f(...) return static { ... } end return { discover = f("10.0.0.1", UNSET) }',
			"entry 2 is nil" },
		["a failed call"] = { 'return { discover = static { "10.0.0.1", fs.read "/nonexistent" } }', "entry 2 is nil" },
		["an optional entry that is not the last"] = { 'return { DISCOVER, exec = { "etcd", UNSET or nil, "x" } }',
			"exec: entry 2 is nil" },
		["a list that ipairs would cut short"] = {
			'local l = {} for i, a in ipairs { "10.0.0.1", UNSET, "10.0.0.3" } do l[i] = a end '
				.. "return { discover = static(l) }", "p.lua:1: ipairs would skip .* entry 2 is nil" },
		["a module"] = { 'return { discover = static(require "nodes") }', "entry 2 is nil .*nodes.lua:1" },
		["the options of a user's script"] = { 'return { discover = mine { zones = { "a", UNSET, "c" } } }',
			"p.lua:1: mine: zones: entry 2 is nil" },
	} do
		it("is an error in " .. name, function()
			here:write("nodes.lua", 'return { "10.0.0.1", ' .. UNSET .. " }")
			here:write("providers/mine.lua", "return function() return next end")
			assert.matches(case[2], refusal(case[1]))
		end)
	end

	it("is an error in the result of `exec` and in a provider's instances", function()
		local loaded = assert(load [[return { exec = function() return { "etcd", UNSET, "x" } end,
			discover = function() return inventory { instances = { { address = "10.0.0.1" }, UNSET } } end }]])
		assert.matches("entry 2 is nil", select(2, program.words(loaded, {})))
		assert.matches("instances: entry 2 is nil", select(2, loaded.discover {}))
	end)

	it("does not show an expression that may hold a secret", function()
		assert.not_matches("hunter2", refusal 'return { DISCOVER, exec = { "etcd", ("hunter2"):match "x", "y" } }')
	end)

	for name, text in pairs {
		["the only registrar"] = "return { DISCOVER, register = { UNSET } }",
		["a last entry that a loop leaves out"] =
			'local l = {} for i, a in ipairs { "10.0.0.1", UNSET } do l[i] = a end return { discover = static(l) }',
		["an entry that pairs leaves out"] =
			'local l = {} for _, a in pairs { UNSET, "10.0.0.1" } do l[#l + 1] = a end return { discover = static(l) }',
	} do
		it("is a warning in " .. name, function()
			local warnings = assert(load(text)).warnings
			assert.equal(1, #warnings)
			assert.matches("entry %d is nil %(.*p.lua:1%)", warnings[1])
		end)
	end

	for name, text in pairs {
		["a key"] = "return { DISCOVER, size = UNSET, etcd = { extra = { ETCD_LOG_LEVEL = UNSET } } }",
		["an entry with a default"] = 'return { DISCOVER, exec = { UNSET or "etcd" } }',
		["a list that a loop appends to"] =
			'local l = { "10.0.0.1" } for _ = 1, 2 do l[#l + 1] = UNSET end return { discover = static(l) }',
		["an entry that is set later"] = 'local l = { UNSET } l[1] = l[1] or "etcd" return { DISCOVER, exec = l }',
		["an empty expansion"] = 'return { DISCOVER, exec = { "etcd", table.unpack(args) } }',
		["a call's second result"] = 'local function f() return "etcd", nil end return { DISCOVER, exec = { f() } }',
		["a map with numeric keys"] = 'return { discover = mine { ports = { [2379] = "client" } } }',
	} do
		it("is not reported for " .. name, function()
			here:write("providers/mine.lua", [[return function(o)
				options.read("mine", o, { ports = options.table }) return next end]])
			assert.same({}, assert(load(text)).warnings)
		end)
	end
end)
