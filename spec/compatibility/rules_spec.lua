-- Specs that were written for the rules and the test kit of a release pass with the current ones.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local modules = require "config.modules"
local releases = require "spec.compatibility.releases"
local tables = require "util.tables"
local testing = require "testing.kit"

local POLICY = [[return { discover = static { "127.0.0.2" },
	keep = { defrag = true, restart_hung = 60, repair = true, rollout = true },
	etcd = { tls = { issue = { ca_cert = "/ca.crt", ca_key = "/ca.key" } } } }]]

-- States as a user's spec gives them, with only the fields that each rule had when it was first released.
local STATES = {
	certificate = { { problem = "missing" }, { issued = 0, expires = 1 }, { issued = 0, expires = 1 << 40 } },
	defrag = { {}, { disk_free = 1 } },
	repair = { { cause = "damaged", reason = "damaged" }, { cause = "alarm", reason = "alarm", since_last = 1 } },
	restart_hung = { { unresponsive_for = 1 }, { unresponsive_for = 60 },
		{ unresponsive_for = 60, activity = "start-up" } },
	rollout = { { changes = {} }, { changes = { "flags" }, pending_for = 0, others = { "b" }, grace = 0 } },
}

-- The probe verdicts of this node and of the others.
local CLUSTERS = {
	["a healthy cluster"] = { "quorum", "quorum" },
	["quorum among the others"] = { "unknown", "quorum" },
	["no quorum"] = { "unknown", "no-quorum" },
}

local function facts(own, others)
	local function probe(verdict)
		if verdict ~= "quorum" then return verdict end
		return { verdict = verdict, version = "3.6.5", db_size = 2e8, db_size_in_use = 1e8 }
	end
	return testing.facts { me = "b", disk = "member", machines = { a = "live", b = "live", c = "live" },
		members = { "a", "b", "c" }, answers = { a = probe(others), b = probe(own), c = probe(others) } }
end

releases.describe("the specs", releases.FIRST_WITH_EXPORT, function(release)
	after_each(function() modules.setup {} end)

	-- Each file gets its own process, because some leave an override loaded.
	local function test_each(...)
		for _, file in ipairs(release:files("*_spec.lua", ...)) do release:test { file } end
	end

	it("pass with the current rules", function() test_each "spec/policies" end)

	it("pass with the current test kit and SDK", function()
		test_each("spec/testing/kit_spec.lua", "spec/testing/facts_spec.lua", "spec/testing/cluster_spec.lua",
			"spec/sdk/facts_spec.lua", "spec/sdk/inventory_spec.lua", "spec/sdk/plan_spec.lua")
	end)

	it("pass with any one exported rule among the current ones", function()
		local specs = tables.filter(release:files("*_spec.lua", "spec/policies"), function(file)
			return file ~= "spec/policies/overrides_spec.lua" -- it brings its own overrides
		end)
		for _, file in ipairs(release:files("*.lua", "lua/policies")) do
			local text, dir = fs.read(release.tree:path(file)), "only-" .. file:match "([^/]*)%.lua$"
			if text ~= fs.read(file) then
				release.tree:write(file:gsub("^lua", dir), text)
				release:test(specs, dir)
			end
		end
	end)

	it("get the same actions from the current maintenance rules as from that release's", function()
		local function actions(path)
			local policy, found = testing.load(release.tree:write("policy.lua", POLICY), { path = path }), {}
			for rule, states in pairs(STATES) do
				for cluster, verdicts in pairs(CLUSTERS) do
					local name, list = rule .. " with " .. cluster, {}
					for i, state in ipairs(states) do
						local plan = policy[rule](facts(table.unpack(verdicts)), state)
						list[i] = plan and plan.action or "nothing"
					end
					if not release:excuses(name) then found[name] = table.concat(list, " ") end
				end
			end
			return found
		end
		local current = actions {}
		for name, released in pairs(actions { release.tree:path "exported" }) do
			assert.equal(released, current[name], name)
		end
	end)
end)
