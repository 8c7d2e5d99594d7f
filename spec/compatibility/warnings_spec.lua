-- `check` finds no mistake in what a release has shown its users: examples, the manual's policies and exported scripts.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local releases = require "spec.compatibility.releases"
local tables = require "util.tables"

-- These depend on what the host has installed, or on the rest of a policy of which the manual shows a part.
local EXPECTED = { "was not found", "etcdutl", "cannot read /etc/", "etcd.image has no effect" }

-- Returns whether the policy loads.
local function check(release, found, name, ...)
	local result = release:run { "check", ... }
	for warning in result.stderr:gmatch "warn: ([^\n]*)" do
		if not tables.any(EXPECTED, function(text) return warning:find(text, 1, true) end) then
			table.insert(found, name .. ": " .. warning)
		end
	end
	assert(result.status == 0 or result.status == 2, result.stderr)
	return result.status == 0
end

local function policies_in(page)
	local texts = {}
	for _, pattern in ipairs { "```lua\n(.-)```", "%.lua <<'?EOF'?\n(.-)\nEOF" } do
		for text in page:gmatch(pattern) do
			local is_fragment = text:find "^%l+ += "
			local discover = text:find "discover +=" and "" or "discover = aws.asg(), "
			local alternatives = is_fragment and text:find("\n" .. text:match "^%l+" .. " += ")
			if is_fragment then text = ("return { %s%s }"):format(discover, text) end
			texts[#texts + 1] = text:find "discover +=" and not alternatives and text or nil
		end
	end
	return texts
end

releases.describe("the policies", releases.FIRST, function(release)
	it("get no warning from `check`", function()
		local found, loaded = {}, 0
		for _, file in ipairs(release:files("*.lua", "examples")) do
			if not file:find "_spec%.lua$" and check(release, found, file, file) then loaded = loaded + 1 end
		end
		for _, file in ipairs(release:files("*.md", "docs", "README.md")) do
			for _, text in ipairs(policies_in(assert(fs.read(release.tree:path(file))))) do
				if check(release, found, file, release.tree:write("manual/policy.lua", text)) then loaded = loaded + 1 end
			end
		end
		assert.equal("", table.concat(found, "\n"))
		assert.is_true(loaded > 5)
	end)
end)

releases.describe("the exported scripts", releases.FIRST_WITH_EXPORT, function(release)
	it("get no warning from `check`", function()
		local found, text = {}, ""
		for _, file in ipairs(release:files("*.lua", "exported")) do
			text = text .. ("require %q\n"):format((file:match "^exported/(.*)%.lua$":gsub("/", ".")))
		end
		text = text .. [[local output = {}
			for name in ("docker env flags json shell systemd systemd-unit upstart yaml"):gmatch "%S+" do
				output["/" .. name] = name
			end
			return { discover = static { "10.0.0.1", "10.0.0.2", "10.0.0.3" }, output = output }]]
		assert.is_true(check(release, found, "exported", release.tree:write("exported/policy.lua", text)))
		assert.equal("", table.concat(found, "\n"))
	end)
end)
