-- Looks up spec files and source paths in the table of spec/tiers.lua. It is plain Lua, and needs no build.
-- SPDX-License-Identifier: MIT
local tiers = {}

---@class TestTier
---@field name string
---@field about string
---@field specs string[]  paths below spec/, without _spec.lua; one that ends with / is a directory
---@field sources string[]?  prefixes of the paths whose changes call for this tier
---@field ci boolean?  .ci/run runs it
---@field needs table<string, string[]>?  arguments of tools/deps (`deps`), of the installers in tools/go, tools/python,
---tools/conda and tools/node, of tools/debian, and of `make`
---@field sanitizes boolean?  it runs every spec of the C core under the sanitizers, in place of the plain build
---@field commands {[1]: string, [2]: string}[]?  further jobs: a name, and a shell command that ends with a tally
---@field host_network boolean?  its jobs download something
---@field jobs_per_core integer?  of a group whose integration specs compute so much that more would hit the time limit

local function starts_with(text, prefix)
	return text:sub(1, #prefix) == prefix
end

local function covers(entry, path)
	return path == "spec/" .. entry .. "_spec.lua" or entry:sub(-1) == "/" and starts_with(path, "spec/" .. entry)
end

---Returns the tier with the longest entry that covers a spec file, and that entry's position in the tier.
---@param all TestTier[]
---@param path string  such as spec/util/date_spec.lua
---@return TestTier?, integer?
function tiers.of(all, path)
	local found, position, length = nil, nil, 0
	for _, tier in ipairs(all) do
		for i, entry in ipairs(tier.specs) do
			if #entry > length and covers(entry, path) then found, position, length = tier, i, #entry end
		end
	end
	return found, position
end

---Returns the named tiers, or all of them for `all`.
---@param all TestTier[]
---@param names string  separated by spaces or commas
---@return TestTier[]?, string?
function tiers.named(all, names)
	if names == "all" then return all end
	local by_name, known, chosen = {}, {}, {}
	for i, tier in ipairs(all) do by_name[tier.name], known[i] = tier, tier.name end
	for name in names:gmatch "[^%s,]+" do
		if not by_name[name] then
			return nil, ("unknown group %s; choose from: %s, or all"):format(name, table.concat(known, " "))
		end
		chosen[#chosen + 1] = by_name[name]
	end
	return chosen
end

local function any(list, test)
	for _, item in ipairs(list) do
		if test(item) then return true end
	end
	return false
end

---Returns whether one of these paths is a spec or a source of the tier.
---@param all TestTier[]
---@param tier TestTier
---@param paths string[]
---@return boolean
function tiers.touched(all, tier, paths)
	return any(paths, function(path)
		return path:find "_spec%.lua$" and tiers.of(all, path) == tier
			or any(tier.sources or {}, function(prefix) return starts_with(path, prefix) end)
	end)
end

---Returns a message for each spec that is in no tier, and for each entry that is repeated or names no file.
---@param all TestTier[]
---@param paths string[]  every file of the project
---@return string[]
function tiers.problems(all, paths)
	local problems, seen = {}, {}
	local function report(format, ...) problems[#problems + 1] = format:format(...) end
	for _, path in ipairs(paths) do
		if path:find "^spec/.*_spec%.lua$" and not tiers.of(all, path) then
			report("%s is in no tier; add it to spec/tiers.lua", path)
		end
	end
	for _, tier in ipairs(all) do
		for _, entry in ipairs(tier.specs) do
			if seen[entry] then report("%s is listed in both %s and %s", entry, seen[entry], tier.name) end
			seen[entry] = tier.name
			if not any(paths, function(path) return covers(entry, path) end) then
				report("the tier %s lists %s, which matches no spec", tier.name, entry)
			end
		end
		for _, prefix in ipairs(tier.sources or {}) do
			if not any(paths, function(path) return starts_with(path, prefix) end) then
				report("the tier %s lists the source %s, which does not exist", tier.name, prefix)
			end
		end
	end
	return problems
end

return tiers
