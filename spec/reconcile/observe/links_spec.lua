-- What the members' metrics tell about the connections between them.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fragmented = require "spec.support.fragmented"
local fresh = require "spec.support.fresh"
local precondition = require "facts.precondition"
local task = require "core.task"

local ACTIVE = 'etcd_network_active_peers{Local="%s",Remote="%s"} %d'
local SENT = 'etcd_network_peer_sent_bytes_total{To="%s"} %g'
local RECEIVED = 'etcd_network_peer_received_bytes_total{From="0"} %g'
local HEARTBEATS = 120 -- bytes from one member to another between two samples

-- Returns why the leader a may not stop. `followers` describes the connection of b and c: whether each reports it as
-- `active`, and the share of the heartbeats that arrive on it. With `cut_off`, a fourth member is unreachable.
local function obstacle(followers)
	local f, ids = fragmented "a"
	local samples, names = 1, {}
	if followers.cut_off then
		ids.d = "13"
		table.insert(f.cluster.members, { id = ids.d, name = "d", started = true, peer_urls = {}, client_urls = {} })
	end
	for name, probe in pairs(f.probes) do names[probe.client_url] = name end
	local function metrics(name)
		local lines, received = { "" }, 0
		for other, id in pairs(ids) do
			local link = other ~= name and (name ~= "a" and other ~= "a" and followers or {})
			if other == "d" then link = { arriving = 0 } end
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
		["core.task"] = setmetatable({ sleep = function()
			samples = samples + 1
			task.sleep(0)
		end }, { __index = task }),
	}).measure({}, f)
	task.sleep(0) -- lets the cancelled sampler end
	if followers.cut_off then return (select(2, precondition.next_leader(f, ids.a))) end
	assert.is_nil(precondition.obstacle(f, "a restart", ids.b))
	return precondition.obstacle(f, "a restart", ids.a)
end

describe("a leader", function()
	for what, followers in pairs {
		["its followers are connected"] = {}, ["one heartbeat is late"] = { arriving = 0.75 },
		["only one follower reports the connection as down"] = { active = { b = 0 } },
		["the heartbeats that its followers miss are those of an unreachable member"] = { cut_off = true },
		["there are no metrics, which leaves the check to the transfer"] = { metrics = false },
	} do
		it("may stop if " .. what, function()
			assert.is_nil(obstacle(followers))
		end)
	end

	for what, followers in pairs {
		["both followers report their connection as down"] = { active = { b = 0, c = 0 }, arriving = 0 },
		["no heartbeats arrive on a connection that etcd takes for active"] = { arriving = 0 },
		["its followers miss more heartbeats than an unreachable member's"] = { cut_off = true, arriving = 0 },
	} do
		it("must stay if " .. what, function()
			assert.matches("cannot reach each other", obstacle(followers))
		end)
	end
end)

describe("a measurement whose caller was cancelled", function()
	local links, f, ids, period, active

	local function settle()
		for _ = 1, 3 do task.spawn(os.time):join() end
	end

	local function end_period()
		local ended = period
		period = task.event()
		ended:set()
		settle()
	end

	-- Returns whether a new caller has to wait for another period.
	local function waits()
		local done
		local caller = task.spawn(function() done = links.measure({}, f) or true end)
		settle()
		local waited = not done
		end_period()
		caller:join()
		return waited
	end

	before_each(function()
		f, ids = fragmented "a"
		period, active = task.event(), { [etcd.hex(ids.c)] = true }
		links = fresh("reconcile.observe.links", {
			["etcd.gateway"] = { via = function() return { endpoints = f.cluster.endpoints } end },
			["etcd.backend"] = { metrics = function(via)
				return { [via.endpoints[1]] = { heartbeats_received = 0, sent = {}, active_peers = active } }
			end },
			["core.task"] = setmetatable({ sleep = function() period:wait() end }, { __index = task }),
		})
		local caller = task.spawn(links.measure, {}, f)
		settle()
		caller:cancel()
		end_period()
	end)

	it("gives the next caller its latest period, and only that caller", function()
		active = { [etcd.hex(ids.b)] = true }
		end_period()
		assert.is_false(waits())
		assert.same({ [ids.b] = true }, precondition.healthy_probe(f, ids.a).peers)
		assert.is_true(waits())
	end)

	it("is not used under another leader", function()
		f.cluster.leader = ids.b
		assert.is_true(waits())
	end)

	it("is not used for other members", function()
		table.remove(f.cluster.endpoints)
		assert.is_true(waits())
	end)
end)
