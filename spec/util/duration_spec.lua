-- duration_spec.lua - duration strings, alone and in a policy.
-- SPDX-License-Identifier: MIT
local duration = require "util.duration"
local policies = require "config.load"

describe("a duration", function()
	it("is converted to seconds, as an integer if whole", function()
		for text, seconds in pairs {
			["500ms"] = 0.5, ["30s"] = 30, ["10m"] = 600, ["1h30m"] = 5400, ["7d"] = 604800, ["0s"] = 0, ["1.1h"] = 3960, ["1m1ms"] = 60.001,
		} do
			assert.equal(tostring(seconds), tostring(duration.parse(text)), text)
		end
	end)

	it("needs a number and a known unit in every part", function()
		for _, text in ipairs { "", "30", "s", "1h30", "-1s", "1 s", "1s ", "1M", "1w", "1.2.3s", ".s", "1e3s", "1s\0", ("9"):rep(400) .. "d" } do
			assert.is_nil(duration.parse(text), text)
		end
	end)

	it("is accepted exactly if it fits the grammar, for every short string", function()
		local function visit(text)
			local rest = text:gsub("ms", "s"):gsub("%d*%.%d+[smh]", "|"):gsub("%d+%.?[smh]", "|")
			if (rest:find "^|+$" ~= nil) ~= (duration.parse(text) ~= nil) then error(text) end
			for char in (#text < 5 and "1.msh-" or ""):gmatch "." do visit(text .. char) end
		end
		assert.no_error(function() visit "" end)
	end)

	it("is accepted by the keys of a policy", function()
		local policy = assert(policies.of("p", {
			discover = function() end, timeout = "10m", interval = "500ms", etcd = { connect_timeout = "1s", probe_timeout = "3s" },
			keep = { interval = "1m", lease = "2m", stop_timeout = "1m30s", restart = { "9s", "10m" } },
		}))
		local etcd, keep = policy.etcd, policy.keep
		assert.same({ 600, 0.5, 1, 3 }, { policy.timeout, policy.interval, etcd.connect_timeout, etcd.probe_timeout })
		assert.same({ 60, 120, 90, { 9, 600 } }, { keep.interval, keep.lease, keep.stop_timeout, keep.restart })
		assert.matches("keep.lease", select(2, policies.of("p", { discover = function() end, keep = { lease = "2500ms" } })), 1, true)
	end)
end)
