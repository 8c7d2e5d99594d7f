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
local function is_peer(run, f, member, url)
	local before = member ~= etcd.hex(f.data_dir.member_id) and clusters.probe_at(f, url)
	if not before then return false end
	if clusters.proves_quorum(before) then return true end
	local now = probing.at(run, nil, { url })[url]
	return now ~= nil and now.cluster_id == f.cluster.id
end

---(waits) Asks if this node is a possible copy, and returns its standing. If the store fails, it remains one.
---@param run Run
---@param f Facts  in which its cluster has quorum
---@return Standing
function copy_check.settle(run, f)
	if standing.current().kind ~= "possible copy" then return standing.current() end
	local question = run.once("copy check", true) and "whether this node, whose address has changed, is a copy" or nil
	local query <close>, original = store_query.new(run.policy.backup.to), nil
	local own = { [f.me.peer_urls[1]] = true } -- every poll repeats the answers, and a peer may stop again
	local result, detail = query:await(etcd.hex(f.cluster.id), { question = question, accept = function(answer)
		local url, message = query:peer_url(answer)
		if not url then return nil, message end
		own[url] = own[url] or is_peer(run, f, answer.member, url)
		original = not own[url] and url or nil
		return original ~= nil
	end })
	local peer_url = result == "silent" and f.me.peer_urls[1] or nil
	fork_state.add(run, f.cluster.id, { original = original, peer_url = peer_url })
	return standing.update(run, f,
		{ peer_url = peer_url, failure = original and "its cluster also answers from " .. original or detail })
end

return copy_check
