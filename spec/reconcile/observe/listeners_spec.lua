-- When the local etcd counts as accepting no new clients.
-- SPDX-License-Identifier: MIT
local fresh = require "spec.support.fresh"
local policies = require "config.load"
local sockets = require "util.sockets"
local testing = require "testing.facts"

local CLIENT, PEER, LOOPBACK = "http://10.0.0.11:2379", "http://10.0.0.11:2380", "http://127.0.0.1:2379"

describe("the check of etcd's listeners", function()
	local run, listeners, now, queues, open, timeouts, requests

	local function blocked_at(seconds)
		local f = testing.facts { me = "a", machines = { a = "live" }, members = { "a" }, disk = "member",
			answers = { a = "quorum" } }
		now, requests = seconds, 0
		listeners.check(run, f)
		return (f.probes.a.blocked or {}).url
	end

	local function request(o)
		local url = o.url:match "^(.*)/version$"
		requests, timeouts[url] = requests + 1, (timeouts[url] or 0) - 1
		if timeouts[url] < 0 then return { status = 200 } end
		return nil, "no response", "timeout"
	end

	before_each(function()
		run = { policy = assert(policies.of("policy.lua", { discover = next })) }
		queues, open, timeouts = { { host = "10.0.0.11", port = 2379, inode = 1 } }, 100, { [CLIENT] = math.huge }
		listeners = fresh("reconcile.observe.listeners", {
			["core.http"] = { request = request },
			["core.task"] = { now = function() return now end },
			["util.sockets"] = { serves = sockets.serves, file_limit = function() end,
				backlogged = function() return queues end, clients = function() return { open = open } end },
		})
	end)

	it("reports the fault in every pass until it ends", function()
		assert.same({ CLIENT, CLIENT }, { blocked_at(0), blocked_at(10) })
		queues = {}
		assert.is_nil(blocked_at(20))
	end)

	it("covers the loopback address, which no probe uses", function()
		queues[1].host, timeouts = "127.0.0.1", { [LOOPBACK] = math.huge }
		assert.equal(LOOPBACK, blocked_at(0))
	end)

	it("opens one connection a minute to a healthy etcd", function()
		queues, timeouts = {}, {}
		for _, pass in ipairs { { 0, 0 }, { 40, 0 }, { 60, 1 }, { 70, 0 } } do
			assert.is_nil(blocked_at(pass[1]))
			assert.equal(pass[2], requests)
		end
	end)

	for name, arrange in pairs {
		["etcd is starting"] = function() open = 0 end,
		["etcd stalls briefly"] = function() timeouts[CLIENT] = 1 end,
		["the peer port is silent too"] = function() timeouts[PEER] = 1 end,
		["no connection reaches the listener"] = function() queues = {} end,
		["the queue is another server's"] = function() queues[1].host = "10.0.0.12" end,
	} do
		it("finds nothing if " .. name, function()
			arrange()
			assert.is_nil(blocked_at(0))
		end)
	end
end)
