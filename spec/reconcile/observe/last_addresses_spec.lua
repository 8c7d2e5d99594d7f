-- How a supervisor reaches a member whose host name no longer resolves.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"

local PEER = "http://b.test:2380"

describe("a member's last address", function()
	local run, now, resolved, list, responder, led, last_addresses

	-- Returns where the peer port and the client port lead in a pass at that time.
	local function pass(seconds)
		now = seconds
		last_addresses.refresh(run)
		return ("%s %s"):format(led["b.test:2380"] or "", led["b.test:2379"] or "")
	end

	before_each(function()
		responder = { verdict = "quorum", peer_url = PEER, client_url = "http://b.test:2379", cluster_id = "7", member_id = "2" }
		run = { memory = { probes = { b = responder } }, state = {
			remember = function(self, key, value) self[key] = value end, recall = function(self, key) return self[key] end,
		} }
		resolved, list, led = { ["b.test"] = { "192.0.2.2" } }, { scaled_away = {} }, {}
		last_addresses = fresh("reconcile.observe.last_addresses", {
			["core.http"] = { lead = function(host, port, address) led[host .. ":" .. port] = address end },
			["core.task"] = { now = function() return now end },
			["reconcile.observe.discovery"] = { last = function() return list end },
			["reconcile.observe.hostnames"] = { resolve = function() return resolved end },
			["standing.probing"] = { connection = function() return {} end, at = function()
				return { [PEER] = led["b.test:2380"] == "192.0.2.2" and responder or { verdict = "unknown" } }
			end },
		})
		assert.equal(" ", pass(0))
		resolved = {}
	end)

	local USED = "192.0.2.2 192.0.2.2"

	it("is used for ten minutes after its name has gone", function()
		assert.same({ USED, USED, " " }, { pass(5), pass(604), pass(605) })
	end)

	it("is used again after a partition", function()
		local member = responder
		responder = { verdict = "unknown", peer_url = PEER }
		run.memory.probes.b = responder
		assert.equal(" ", pass(5))
		responder = member
		assert.equal(USED, pass(20))
	end)

	it("is dropped once the name resolves again", function()
		pass(5)
		resolved = { ["b.test"] = { "192.0.2.3" } }
		assert.equal(" ", pass(10))
	end)

	it("is dropped with its run", function()
		pass(5)
		last_addresses.stop(run)
		assert.same({ ["b.test:2380"] = "", ["b.test:2379"] = "" }, led)
	end)

	it("outlasts a restart", function()
		run = { state = run.state, memory = {} }
		assert.equal(" ", pass(5))
		run.memory.probes = { b = { verdict = "unknown", peer_url = PEER } }
		assert.equal(USED, pass(10))
	end)

	it("is forgotten with the member", function()
		pass(5)
		run.memory.probes = {}
		assert.same({ " " }, { pass(10), run.state.last_addresses })
	end)

	it("is neither remembered nor used unless the provider reports scale-downs", function()
		list = {}
		assert.equal(" ", pass(5))
		resolved, run.state.last_addresses = { ["b.test"] = { "192.0.2.2" } }, nil
		assert.same({ " " }, { pass(10), run.state.last_addresses })
	end)

	it("is ignored if its record is damaged", function()
		for _, record in ipairs { 1, { [PEER] = 1 }, { [PEER] = { address = 1 } }, { [PEER] = { address = "b:1" } } } do
			run.state.last_addresses = record
			assert.equal(" ", pass(5))
		end
	end)

	it("is not used if another etcd has it", function()
		for _, other in ipairs { { cluster_id = "8", member_id = "2" }, { cluster_id = "7", member_id = "3" } } do
			responder = other
			assert.equal(" ", pass(5))
		end
	end)
end)
