-- Decides whether a member with quorum, whose address has changed, is a copy. It is one if its cluster ID answers
-- through the backup store from a node that is not among its peers. The result is recorded in forks.json.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local fork_state = require "standing.fork_state"
local probing = require "standing.probing"
local standing = require "standing.standing"
local store_query = require "standing.store_query"

local copy_check = {}

-- (waits) Returns whether another member of this cluster runs at a URL. It may have started since the facts were taken.
-- Returns nil if the cluster lists that member, but this node cannot reach it.
local function is_peer(run, f, member, url)
	local before = member ~= etcd.hex(f.data_dir.member_id) and clusters.probe_at(f, url)
	if not before then return false end
	local now = clusters.proves_quorum(before) and before or probing.at(run, nil, { url })[url] or {}
	if not now.cluster_id and clusters.find(f.cluster.members, etcd.decimal(member)) then return nil end
	return now.cluster_id == f.cluster.id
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
		own[url] = own[url] or is_peer(run, f, answer.member, url)
		if own[url] == nil then return nil, ("the member at %s has answered, but is unreachable"):format(url) end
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
