-- A key that is added to lua/config/schema.lua, and nowhere else, gets its default, validation, flag and type.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local fs = require "core.fs"

local ADDED = [[
local KEEP = {
	warm_up = { check.seconds, default = 7, flag = { value = "DURATION", commands = "supervise", help = "wait first" } },
	eager = { check.boolean, flag = { commands = "supervise pause", help = "do not wait" } },
	label = { check.text, flag = { value = "TEXT", commands = "supervise", help = "a label" } },
	retries = { check.whole(0, 9), type = "integer?", flag = { value = "N", commands = "supervise", help = "retry" } },
]]

describe("a key that only the schema declares", function()
	local source, count = assert(fs.read "lua/config/schema.lua"):gsub("local KEEP = {\n", ADDED)
	assert(count == 1)
	local schema = assert(load(source))()
	local modules = { ["config.schema"] = schema }
	for _, name in ipairs { "config.validate", "cli.definitions", "cli.arguments", "cli.help" } do
		modules[name] = fresh(name, modules)
	end
	local validate, definitions = modules["config.validate"], modules["cli.definitions"]

	local function parse(...) return modules["cli.arguments"].parse(definitions.command((...)), { ... }) end
	local function policy(keep, ...)
		return validate.policy("p.lua", { discover = next, decide = next, keep = keep }, assert(parse("supervise", ...)))
	end

	it("has its default, in a policy and in the specs' supervisor", function()
		assert.equal(7, policy().keep.warm_up)
		assert.equal(7, fresh("spec.support.supervisor", modules).services().policy.keep.warm_up)
	end)

	it("is validated, even if its flag is given", function()
		assert.equal(120, policy { warm_up = "2m" }.keep.warm_up)
		local _, raised = pcall(policy, { warm_up = "soon" }, "--keep-warm-up=1")
		assert.matches("keep.warm_up: expected a positive duration", validate.describe("p.lua", raised)[1], 1, true)
	end)

	it("is overridden by its flag", function()
		local keep = policy({ warm_up = 1 }, "--keep-warm-up=1h", "--keep-eager", "--keep-label=12", "--keep-retries=0").keep
		assert.same({ 3600, true, "12", 0 }, { keep.warm_up, keep.eager, keep.label, keep.retries })
		assert.is_nil(policy({}, "--keep-eager").eager)
	end)

	it("has a flag that rejects a wrong value, and other commands", function()
		assert.same({ nil, '--keep-retries: expected a whole number from 0 to 9, got "10"' }, { parse("supervise", "--keep-retries=10") })
		assert.matches("is for pause, supervise only", select(2, parse("run", "--keep-eager")), 1, true)
	end)

	it("is in the help", function()
		local text = modules["cli.help"].command(definitions.command "supervise"):gsub("%s+", " ")
		assert.matches("--keep-warm-up DURATION wait first; overrides the policy key 'keep.warm_up'", text, 1, true)
	end)

	it("has a type", function()
		local types = dofile "tools/policy-types.lua".update(assert(fs.read "lua/types.lua"), schema)
		local class = types:match "@class PolicyKeep\n(.-)\n%-%- End"
		for _, field in ipairs { "warm_up number  seconds", "eager boolean?", "label string?", "retries integer?" } do
			assert.matches("---@field " .. field .. "\n", class .. "\n", 1, true)
		end
	end)
end)

it("no key's flag has the name of another option", function()
	local seen = {}
	for _, option in ipairs(require "cli.definitions".options) do
		local name = option.name .. " " .. (option.command or "")
		assert.is_nil(seen[name], name)
		seen[name] = true
	end
end)
