-- policy_spec.lua - docs/reference/policy.md lists exactly the keys that a policy accepts, with their defaults.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local fs = require "core.fs"
local policies = require "config.load"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local tables = require "util.tables"

describe("the policy reference", function()
	local page = assert(fs.read "docs/reference/policy.md")

	for path, fields in pairs(require "config.schema".tables) do
		local heading = path == "" and "Top-level keys" or path
		it("matches the schema: " .. heading, function()
			local documented = {}
			for keys, default in page:match("\n## " .. heading:gsub("%p", "%%%0") .. "\n(.-)\n## "):gmatch "\n|(.-)|.-|(.-)|" do
				local literals = load("return " .. default:gsub("`", ""), "=default", "t", {})
				local position = 0
				for key in keys:gmatch "`(.-)`" do
					local field = fields[key]
					documented[key], position = true, position + 1
					if type(field) == "table" and field.default ~= nil then
						local values = { assert(literals, key)() }
						local parsed = check.fields({ [key] = values[math.min(position, #values)] }, fields)
						assert.same(field.default, parsed[key], key)
					end
				end
			end
			assert.same(tables.sorted(fields), tables.sorted(documented))
		end)
	end

	describe("has examples:", function()
		local here, path
		before_each(function()
			here = scratch.new()
			path = here:write("policy.lua", page:match "```lua\n(.-)```")
		end)
		after_each(function() here:remove() end)

		it("a policy that loads", function() assert.equal(5400, assert(policies.load(path)).backup.every) end)

		it("registrars that load", function()
			local count = 0
			for line in fs.read "docs/reference/registration.md":gmatch "\nregister = [^\n]+" do
				count = count + #assert(policies.load(here:write("p.lua", "return { discover = aws.asg()," .. line .. "}"))).register
			end
			assert.equal(3, count)
		end)

		it("a text template that renders as shown", function()
			local script, shown = fs.read "docs/reference/outputs.md"
				:match "\n## Text templates\n.-```sh\n(.-)```%s*```text\n(.-)```"
			local binary = assert(fs.realpath(os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"))
			script = 'cd "$1"\n' .. script:gsub("etcd%-bootstrap", '"$0"')
			local result = assert(proc.run { "sh", "-ec", script, binary, here.dir, timeout = 60 })
			assert.same({ 0, shown }, { result.status, result.stdout }, result.stderr)
		end)
	end)
end)
