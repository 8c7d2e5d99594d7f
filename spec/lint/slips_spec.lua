-- Measures which of the beginners' mistakes in spec/fixtures/slips `check --strict` or `simulate` catches.
-- SPDX-License-Identifier: MIT
local scratch = require "spec.support.scratch"
local tables = require "util.tables"
local workdir = require "spec.support.workdir"

-- `check` catches every other slip. The checks are tuned to these slips, so they catch a smaller share of new ones.
local EXCEPTIONS = {
	["the loop index leaves a hole in a filtered list"] = "a note",
	["the cloud's word for a dead instance"] = "a note",
	["a variable of etcd.extra is left out"] = "a note",
	["a duration in milliseconds"] = "simulate",
	["or in place of and in a range of hours"] = "simulate",
	["zero is expected to be false"] = "simulate",
	["a missing file is expected to read as empty"] = "simulate",
	["assigning a table is expected to merge it"] = "nothing",
	["a token made unique with the time"] = "nothing",
	["a list is used as a set"] = "nothing",
	["a dot instead of brackets"] = "nothing",
	["a failed request becomes an empty list"] = "nothing",
	["a copied line advertises the listen URLs"] = "nothing",
	["a substring is counted from zero"] = "nothing",
	["flags on separate lines without backslashes"] = "nothing",
}

local function apply(slip, base)
	local files = tables.copy(base)
	local count
	files[slip.file], count = base[slip.file]:gsub(slip.from:gsub("%p", "%%%0"), function() return slip.to end)
	assert.equal(1, count)
	return files
end

for _, set in ipairs { "first", "second" } do
	local fixture = require("spec.fixtures.slips." .. set)

	describe(("in the %s set of slips,"):format(set), function()
		local here
		before_each(function() here = scratch.new { in_memory = true } end)
		after_each(function() here:remove() end)

		local function assert_caught_by(command, files)
			for path, text in pairs(files) do here:write(path, (text:gsub("@DIR@", here.dir))) end
			local output = workdir.run(here.dir, command == "check" and 2 or 0, "check", "--strict", "policy.lua")
			if command == "check" then return assert.not_matches("stack traceback", output) end
			if command == "a note" then return assert.matches("only a guess", output) end
			output = workdir.run(here.dir, command == "simulate" and 1 or 0, "simulate", "policy.lua", "--runs", "20",
				"--seed", "1")
			assert.matches(command == "simulate" and " 1 failed" or " 0 failed", output)
		end

		for name, files in pairs(fixture.bases) do
			it(("the correct set-up `%s` passes"):format(name), function() assert_caught_by("nothing", files) end)
		end

		for _, slip in ipairs(fixture.slips) do
			local command = EXCEPTIONS[slip[1]] or "check"
			it(("%s catches: %s"):format(command, slip[1]), function()
				assert_caught_by(command, apply(slip, fixture.bases[slip.base]))
			end)
		end
	end)
end
