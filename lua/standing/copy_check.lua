-- Decides whether a member with quorum, whose address has changed, is a copy. It is one if its cluster ID answers
-- through the backup store from a node that is not among its peers. The result is recorded in forks.json.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local fork_state = require "standing.fork_state"
local launches = require "launch.launches"
local probing = require "standing.probing"
local standing = require "standing.standing"
local store_query = require "standing.store_query"

local copy_check = {}

local function probe(run, url)
	return probing.at(run, nil, { url })[url] or {}
end

-- (waits) Returns whether the member that has answered from a URL belongs to this node's own cluster, or nil if that
-- cannot be told. It may have started or joined since the facts were taken, or be the local etcd under an earlier URL.
local function is_own(run, f, member_id, url)
	if member_id == f.data_dir.member_id then
		local launch = launches.read(run.state).running
		if launch and launch.env.ETCD_INITIAL_ADVERTISE_PEER_URLS == url then return nil end
		return false
	end
	if not clusters.find(f.cluster.members, member_id) then
		local members = probe(run, standing.current().peer_url).members
		return members and clusters.find(members, member_id) ~= nil
	end
	local before = clusters.probe_at(f, url)
	local now = before and (clusters.proves_quorum(before) and before or probe(run, url))
	return now and now.cluster_id == f.cluster.id or nil
end

---(waits) If this node is a possible copy, queries through the store whether the original is running. Returns the
---node's standing, which remains "possible copy" if the store fails.
---@param run Run
---@param f Facts  in which its cluster has quorum
---@return Standing
function copy_check.settle(run, f)
	if standing.current().kind ~= "possible copy" then return standing.current() end
	local question = run.once("copy check", true) and "whether this node, whose address has changed, is a copy" or nil
	local query <close>, original = store_query.new(run.policy.backup.to), nil
	local peer_url = standing.current().peer_url or f.me.peer_urls[1]
	local own = { [peer_url] = true } -- every poll repeats the answers, and a peer may stop again
	local result, detail = query:await(etcd.hex(f.cluster.id), { question = question, accept = function(answer)
		local url, message = query:peer_url(answer)
		if not url then return nil, message end
		own[url] = own[url] or is_own(run, f, etcd.decimal(answer.member), url)
		if own[url] == nil then return nil, ("an etcd at %s has answered, but cannot be identified"):format(url) end
		original = not own[url] and url or nil
		return original ~= nil
	end })
	if result == "unknown" then return standing.update(run, f, { failure = detail }) end
	local check = { original = original, peer_url = not original and peer_url or nil }
	fork_state.add(run, f.cluster.id, check)
	if fork_state.read(run.state, f.cluster.id).original then check = {} end -- so that deleting the file ends it
	return standing.update(run, f, check)
end

return copy_check
