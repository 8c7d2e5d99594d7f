-- Follows docs/guides/editing-scripts.md: each of its specs fails on the exported script and passes after the edit.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local scratch = require "spec.support.scratch"
local scripts = require "spec.support.scripts"

local PAGE = assert(fs.read "docs/guides/editing-scripts.md")

local function patched(text, diff)
	local before, after = "\n", "\n"
	for sign, line in diff:gmatch "([ +-])([^\n]*\n)" do
		if sign ~= "+" then before = before .. line end
		if sign ~= "-" then after = after .. line end
	end
	local first, last = text:find(before, 1, true)
	assert(first, "the script does not contain" .. before)
	return text:sub(1, first - 1) .. after .. text:sub(last + 1)
end

describe("docs/guides/editing-scripts.md", function()
	local edits = 0
	for name, diff, file, spec in PAGE:gmatch "\netcd%-bootstrap export (%S+)\n.-```diff\n(.-)```.-```lua\n%-%- (%S+)(.-)```" do
		edits = edits + 1
		it("edits " .. name, function()
			local here = scratch.new()
			finally(function() here:remove() end)
			here:write("policy.lua", PAGE:match "```lua\n(%-%- policy.lua.-)```")
			here:write(file, spec)
			local path = scripts.run_in(here.dir, "export", name).stdout:match "[^\n]+"
			assert.matches("0 successes / 1 failure / 0 errors", scripts.run_in(here.dir, "test").stdout, 1, true)
			here:write(path, patched(fs.read(here:path(path)), diff))
			assert.matches("1 success / 0 failures / 0 errors", scripts.run_in(here.dir, "test").stdout, 1, true)
			assert.equal(0, scripts.run_in(here.dir, "check", "policy.lua").status)
		end)
	end

	it("has three edits", function() assert.equal(3, edits) end)
end)
