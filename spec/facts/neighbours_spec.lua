-- Another cluster at an address that the provider does not list.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local etcd = require "core.etcd"
local neighbours = require "facts.neighbours"
local tables = require "util.tables"

local OTHER = "77"

-- Node a sees its cluster of these members on a and b, and another cluster at c's address. Its member x is stopped.
local function remaining(members, change, other)
	local f = build.facts("a", "ab")
	f.probes = build.voters("ab", members)
	f.probes["i-c"] = build.etcd("c", "quorum", build.members "cx", other or OTHER)
	f.probes["i-x"] = build.probe("x", "refused", { learnt = true })
	if change then change(f) end
	neighbours.disregard(f)
	return table.concat(tables.sorted(f.probes)):gsub("i%-", ""), (f.probes["i-c"] or {}).verdict
end

local function without_discovery(f) f.inventory, f.data_dir = nil, { state = "member", cluster_id = build.CLUSTER } end

describe("another cluster", function()
	it("is ignored at a former member's address, along with its other members", function()
		assert.equal("ab", remaining "ab")
		assert.equal("ab", remaining("ab", without_discovery))
		assert.equal("ab", remaining("ab", function(f) f.inventory.instances[3] = build.instance("c", "dead") end))
	end)

	it("is not joined by a former member whose own cluster is down, even with an incomplete list", function()
		assert.equal("", remaining("ab", function(f) f.inventory.complete, f.probes["i-a"], f.probes["i-b"] = false, nil, nil end))
	end)

	it("leaves an unlisted member at its address unreachable", function()
		assert.same({ "abc", "unknown" }, { remaining "abc" })
	end)

	for reason, change in pairs {
		["its instance is listed"] = function(f) f.inventory.instances[3] = build.instance("c", "leaving") end,
		["discovery has failed, and this node's cluster has no quorum"] = function(f)
			without_discovery(f)
			f.probes["i-a"].verdict, f.probes["i-b"].verdict = "no-quorum", "no-quorum"
		end,
		["this node has its data"] = function(f) f.data_dir.cluster_id = OTHER end,
		["this node has been its member"] = function(f) f.journal.clusters = { "5", OTHER } end,
		["the marker names it"] = function(f) f.marker = { cluster_id = OTHER } end,
		["it was restored from this cluster"] = function(f) f.ancestry = { [OTHER] = { build.CLUSTER } } end,
		["this cluster was restored from it"] = function(f) f.ancestry = { [build.CLUSTER] = { OTHER } } end,
	} do
		it("counts if " .. reason, function()
			assert.same({ "abcx", "quorum" }, { remaining("abc", change) })
		end)
	end

	it("counts if it was recovered from this cluster", function()
		local recovered = etcd.identify(build.founders "c", ("recovered-%s-1"):format(etcd.hex(build.CLUSTER)))
		assert.same({ "abcx", "quorum" }, { remaining("ab", nil, recovered) })
	end)
end)
