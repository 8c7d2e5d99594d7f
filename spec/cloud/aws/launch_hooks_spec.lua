-- When a heartbeat counts as having extended a launch hook.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

describe("a heartbeat of a launch hook", function()
	local function extend(...)
		local answer = table.pack(...)
		local groups = {
			states = function() return { { group = "etcd", lifecycle = "Pending:Wait" } } end,
			answer_hook = function() return table.unpack(answer, 1, answer.n) end,
		}
		local launch_hooks = fresh("cloud.aws.launch_hooks", { ["util.lazy"] = function() return groups end })
		return { launch_hooks.extend("voter", { id = "i-1", region = "eu-west-1" }, math.huge) }
	end

	it("extends it only if AWS has such an action", function()
		assert.same({ true }, extend(true))
		assert.same({ false }, extend(true, "inactive"))
	end)

	it("passes a failure on", function()
		assert.same({ nil, "no permission", "denied" }, extend(nil, "no permission", "denied"))
	end)
end)
