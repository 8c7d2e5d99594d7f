-- Reports on the test tiers of spec/tiers.lua.
--
--	lua5.4 tools/tiers.lua [REVISION]  lists them, or those that guard what has changed since a git revision
--	lua5.4 tools/tiers.lua --json      prints the names of those that .ci/run leaves out
--	lua5.4 tools/tiers.lua --check     fails if a spec is in no tier, or if the table names a file that does not exist
--
-- SPDX-License-Identifier: MIT
local all = require "spec.tiers"
local tiers = require "tools.testing.tiers"

local function output_lines(command)
	local pipe, lines = assert(io.popen(command)), {}
	for line in pipe:lines() do lines[#lines + 1] = line end
	if not pipe:close() then os.exit(2) end
	return lines
end

local function changed_since(revision)
	local quoted = "'" .. revision:gsub("'", [['\'']]) .. "'"
	return output_lines(("git diff --name-only --no-renames --end-of-options %s -- && "
		.. "git ls-files --others --exclude-standard"):format(quoted))
end

if arg[1] == "--check" then
	local problems = tiers.problems(all, output_lines "find * -path build -prune -o -type f -print")
	for _, problem in ipairs(problems) do print(problem) end
	os.exit(problems[1] == nil)
elseif arg[1] == "--json" then
	local names = {}
	for _, tier in ipairs(all) do
		if not tier.ci then names[#names + 1] = ("%q"):format(tier.name) end
	end
	print("[" .. table.concat(names, ",") .. "]")
else
	local changed = arg[1] and changed_since(arg[1])
	for _, tier in ipairs(all) do
		if not changed or tier.ci or tiers.touched(all, tier, changed) then
			print(("%-11s %s%s"):format(tier.name, tier.about, tier.ci and " (in .ci/run)" or ""))
		end
	end
end
