-- What the members' metrics tell about the connections between them.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local precondition = require "facts.precondition"

local ACTIVE = 'etcd_network_active_peers{Local="%s",Remote="%s"} %d'
local SENT = 'etcd_network_peer_sent_bytes_total{To="%s"} %g'
local RECEIVED = 'etcd_network_peer_received_bytes_total{From="0"} %g'
local HEARTBEATS = 120 -- bytes from one member to another between two samples

-- Returns why the leader a may not stop. `followers` describes the connection of b and c: whether each reports it as
-- `active`, and the share of the heartbeats that arrive on it.
local function obstacle(followers)
	local f, ids = fragmented "a"
	local samples, names = 1, {}
	for name, probe in pairs(f.probes) do names[probe.client_url] = name end
	local function metrics(name)
		local lines, received = { "" }, 0
		for other, id in pairs(ids) do
			local link = other ~= name and (name ~= "a" and other ~= "a" and followers or {})
			if link then
				table.insert(lines, ACTIVE:format(etcd.hex(ids[name]), etcd.hex(id), (link.active or {})[name] or 1))
				table.insert(lines, SENT:format(etcd.hex(id), samples * HEARTBEATS))
				received = received + samples * HEARTBEATS * (link.arriving or 1)
			end
		end
		table.insert(lines, RECEIVED:format(received))
		return followers.metrics == false and "" or table.concat(lines, "\n")
	end
	local gateway = { via = function() return { endpoints = f.cluster.endpoints } end,
		request = function(_, endpoint) return { status = 200, body = metrics(names[endpoint]) } end }
	fresh("reconcile.observe.links", {
		["etcd.gateway"] = gateway, ["etcd.backend"] = fresh("etcd.backend", { ["etcd.gateway"] = gateway }),
		["core.task"] = { now = os.time, sleep = function() samples = samples + 1 end },
	}).measure({}, f)
	assert.is_nil(precondition.obstacle(f, "a restart", ids.b))
	return precondition.obstacle(f, "a restart", ids.a)
end

describe("a leader", function()
	for what, followers in pairs {
		["its followers are connected"] = {}, ["one heartbeat is late"] = { arriving = 0.75 },
		["only one follower reports the connection as down"] = { active = { b = 0 } },
		["there are no metrics, which leaves the check to the transfer"] = { metrics = false },
	} do
		it("may stop if " .. what, function()
			assert.is_nil(obstacle(followers))
		end)
	end

	for what, followers in pairs {
		["both followers report their connection as down"] = { active = { b = 0, c = 0 }, arriving = 0 },
		["no heartbeats arrive on a connection that etcd takes for active"] = { arriving = 0 },
	} do
		it("must stay if " .. what, function()
			assert.matches("cannot reach each other", obstacle(followers))
		end)
	end
end)
