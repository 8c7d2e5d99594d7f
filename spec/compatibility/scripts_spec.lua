-- The exported scripts of every release pass that release's specs on the current binary.
-- SPDX-License-Identifier: MIT
local releases = require "spec.compatibility.releases"
local tables = require "util.tables"

local LEFT_OUT = tables.set(
	"spec/policies/overrides_spec.lua spec/providers/aws/released_spec.lua " -- they bring their own overrides
	.. "spec/providers/dns_spec.lua spec/providers/notices_spec.lua spec/registrars/rfc2136_spec.lua "
	.. "spec/templates/readers_spec.lua") -- these four need other programs, such as BIND

releases.describe("the exported scripts", releases.FIRST_WITH_EXPORT, function(release)
	it("each override a built-in script", function()
		local listing = release:run { "modules", "--path", "exported" }.stdout
		assert.same({}, tables.filter(release:files("*.lua", "exported"), function(file)
			return not listing:find(file:gsub("%p", "%%%0") .. " %([%l ]+ built%-in%)")
		end))
	end)

	for _, kind in ipairs { "policies", "providers", "registrars", "stores", "templates" } do
		it("pass the specs of the " .. kind, function()
			local files = release:files("*_spec.lua", "spec/" .. kind)
			if kind == "stores" and not files[1] then files = release:files("*_spec.lua", "spec/markers") end
			assert.truthy(files[1])
			for _, file in ipairs(files) do
				if not LEFT_OUT[file] then release:test({ file }, "exported") end
			end
		end)
	end
end)
