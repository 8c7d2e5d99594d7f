-- served.lua - a describe whose providers ask a scripted server (spec/cloud/aws/fake.py) and see an environment of the test's.
--
--	served.describe("gcp", function(s)
--		s.server:say(...)
--		s:look(function(o) return gcp.mig(o) end, { NAME = "value" }, missing members)
--	end)
-- SPDX-License-Identifier: MIT
local busted = require "busted"
local fake = require "spec.cloud.aws.fake"
local scratch = require "spec.support.scratch"
local task = require "core.task"

local served = {}
local Served = {}
Served.__index = Served

-- One look of the provider that make{ endpoint, pause } gives -> inventory | nil, message, code
function Served:look(make, variables, missing)
	self:environment(variables or {})
	local ask = make { endpoint = self.server.url, pause = 0 }
	return ask { missing = missing or {}, deadline = task.now() + 5 }
end

-- From now on these variables are the environment, until the test ends.
function Served:environment(variables)
	if self.restore then self.restore() end
	self.restore = fake.environment(variables)
end

-- "1 live, 2 leaving"
function served.states(inventory)
	local found = {}
	for i, one in ipairs(inventory.instances) do found[i] = one.id .. " " .. one.state end
	return table.concat(found, ", ")
end

function served.describe(name, body)
	busted.describe(name, function()
		local s = setmetatable({}, Served)
		busted.lazy_setup(function()
			s.here = scratch.new()
			s.server = fake.start(s.here.dir)
			s.host = s.server.url:match "//(.*)"
		end)
		busted.lazy_teardown(function()
			s.server:stop()
			s.here:remove()
		end)
		busted.after_each(function()
			if s.restore then s.restore() end
			s.restore = nil
		end)
		body(s)
	end)
end

return served
