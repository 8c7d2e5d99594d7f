-- The example policies of every release work with the current binary.
-- SPDX-License-Identifier: MIT
local releases = require "spec.compatibility.releases"

local ARGUMENTS = {
	["examples/etcd-discovery.lua"] = { "--", "-environment-file", "/run/etcd.env", "-etcd-client-schema", "http",
		"-etcd-peer-scheme", "http" },
}

releases.describe("the examples", releases.FIRST, function(release)
	for _, command in ipairs { "check", "render" } do
		it(("pass `%s`"):format(command), function()
			local errors = {}
			for _, file in ipairs(release:files("*.lua", "examples")) do
				if file:find "^examples/[^/]*$" and not file:find "_spec%.lua$" then
					local result = release:run { command, file, table.unpack(ARGUMENTS[file] or {}) }
					errors[file] = result.status ~= 0 and result.stderr or nil
				end
			end
			assert.same({}, errors)
		end)
	end
end)

releases.describe("the examples", releases.FIRST_WITH_TEST, function(release)
	it("pass their specs", function() release:test { "examples" } end)
end)

releases.describe("the examples", releases.FIRST_WITH_EXPORT, function(release)
	it("pass their specs with that release's exported scripts", function() release:test({ "examples" }, "exported") end)
end)
