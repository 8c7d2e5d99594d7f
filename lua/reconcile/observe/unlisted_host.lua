-- The pass of a host that is none of the instances, such as a client's or an operator's. It only probes etcd: whatever
-- data this host has is not a listed node's, and says nothing about their cluster.
-- SPDX-License-Identifier: MIT
local comparison = require "reconcile.observe.comparison"
local conclude = require "facts.conclude"
local discovery = require "reconcile.observe.discovery"
local hostnames = require "reconcile.observe.hostnames"
local identity = require "facts.identity"
local multihomed = require "reconcile.observe.multihomed"
local neighbours = require "facts.neighbours"
local partial_list = require "reconcile.observe.partial_list"
local probes = require "reconcile.observe.probes"
local step_list = require "util.step_list"
local tables = require "util.tables"
local task = require "core.task"

local unlisted_host = {}

-- (waits) A learner lists the members only at its peer port, so by itself it shows no more than that its cluster works.
---@param run Run
---@param f Facts
local function probe(run, f)
	f.probes = {}
	probes.ask(run, f, probes.targets(run, f, true))
	if tables.any(f.probes, function(one) return one.members end) then return end
	for _, one in pairs(f.probes) do
		if one.verdict == "learner" then
			one.verdict, one.healthy, one.why = "unknown", true, "a learner does not tell clients the members; list a voter"
		end
	end
end

-- (waits) Unlike a node that would join, this host takes a cluster with unlisted voters for the intended one, unless
-- its token is another: the list of a client is often outdated.
---@param run Run
---@param f Facts  with a cluster
local function compare_tokens(run, f)
	partial_list.observe(run, f)
	local partial = f.partial_list
	if not partial then return end
	partial.doubt = nil
	step_list.attach(partial, partial.foreign and "check the policy keys `discover` and `etcd.token`")
end

---(waits) Reads the instance list, and returns the facts if it lacks this host. Otherwise, or if discovery fails, it
---returns nil, and the next pass gets the provider's result.
---@param run Run
---@param timeout number  seconds for the provider
---@return Facts?
function unlisted_host.observe(run, timeout)
	local inventory = discovery.read_anywhere(run, timeout)
	if not inventory or inventory.self then return nil end
	run.unlisted_host = true -- a firewall or a CA should keep it from the peer ports
	---@type table  conclude.facts fills in the other fields
	local f = {
		now = math.floor(task.time()), clock = task.now(), inventory = inventory, desired = run.policy.size,
		me = { peer_urls = {}, client_urls = {}, addresses = {}, token = assert(identity.me(run.policy)).token },
		data_dir = { state = "hidden", why = "" }, journal = run.state:journal(), probes = {}, clusters = {},
		unlisted_host = true,
	}
	probe(run, f)
	if multihomed.search(run, f) then probe(run, f) end
	neighbours.disregard(f)
	inventory.resolved = hostnames.resolve(run, hostnames.of(f))
	comparison.revisions(run, conclude.preview(f))
	conclude.facts(f)
	if f.cluster then compare_tokens(run, f) end
	return f
end

return unlisted_host
