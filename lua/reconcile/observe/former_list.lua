-- The instance list and the `etcd.token` under which this node was a member. A static or first-boot policy stays as it
-- is while the other members are replaced. Only this record tells it from one that was changed to name another cluster.
--
-- Invariant: a node that is emptied rejoins its cluster if its address, its list and its token are unchanged. After a
-- repair, the address is enough. Neither a list nor a token is recorded merely because it has changed.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local clusters = require "facts.clusters"
local known_members = require "reconcile.observe.known_members"
local lazy = require "util.lazy"
local tables = require "util.tables"
local token_record = lazy "etcd.token_record"

local former_list = {}

local STATE_KEY = "listed"
local KEPT = 64 -- peer URLs, unless the present list has more

---@class FormerList
---@field peer_urls string[]?
---@field token string?  a digest
---@field successor Id?  the cluster for which the data was moved aside, until the node starts in it
---@field ordered boolean?  an order has named that cluster. The store alone may name another environment's

---@class Rejoining  The cluster for which this node has moved its data aside.
---@field id Id
---@field ordered boolean  an order has named it

---@return FormerList
local function recall(run)
	local record = run.state:recall(STATE_KEY)
	if type(record) ~= "table" then record = {} end
	if type(record.peer_urls) ~= "table" then record.peer_urls = nil end
	-- Releases up to 0.8.0 wrote no record, but remembered the token of the last start.
	if type(record.token) ~= "string" then record.token = token_record.digest(run.state:recall "me" or {}) end
	return record
end

local function peer_urls(f)
	local urls = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do urls[#urls + 1] = instance.peer_url end
	table.sort(urls)
	return urls
end

local function lists_others(f)
	local here = clusters.myself(f.inventory)
	return tables.any(f.inventory.instances, function(instance) return instance ~= here and instance.state ~= "dead" end)
end

-- After a restore or a recovery, the remembered members are those of the replaced cluster.
local function is_listed(run, f, former)
	local members = known_members.recall(run, f.cluster.id) or (f.data_dir.claim or {}).list or known_members.recall(run)
	return affiliation.is_listed(f, members or {}, run.state:recall "me", former)
end

---Returns whether the policy leads this node to `f.cluster`.
---@param run Run
---@param f Facts  with a cluster
---@return boolean
function former_list.leads(run, f)
	return is_listed(run, f, recall(run).peer_urls)
end

---Returns what `leads` would return after `accept`.
---@param run Run
---@param f Facts  with a cluster
---@return boolean
function former_list.can_lead(run, f)
	return is_listed(run, f, peer_urls(f))
end

---Returns the digest of the token under which this node was a member.
---@param run Run
---@return string?
function former_list.token(run)
	return recall(run).token
end

---Returns the cluster that `accept` has named, if this node has not started in it yet.
---@param run Run
---@return Rejoining?
function former_list.successor(run)
	local record = recall(run)
	return record.successor and { id = record.successor, ordered = record.ordered == true } or nil
end

---Records the present list and token, with which this node is about to join a cluster. The caller saves.
---@param run Run
---@param f Facts
---@param successor Id?  that cluster, if it replaces the node's own
function former_list.accept(run, f, successor)
	local before = recall(run)
	run.state:remember(STATE_KEY, { peer_urls = f.inventory and peer_urls(f) or before.peer_urls,
		token = token_record.digest(f.me) or before.token, successor = successor,
		ordered = f.order and f.order.successor == successor or nil })
end

---Accepts the list and the token of a start without data, or of the first start in a cluster. Any other start keeps the
---former token. Call this before the start is remembered.
---@param run Run
---@param f Facts
---@param cluster_id Id?  in which the node starts as a member
function former_list.start(run, f, cluster_id)
	local begins = cluster_id and not f.unproven
		and (f.data_dir.state == "empty" or not tables.contains(run.state:journal().clusters, cluster_id))
	if begins then return former_list.accept(run, f) end
	run.state:remember(STATE_KEY, recall(run))
end

---Records a member's list if it leads to the cluster, or if none is recorded, as after an upgrade. The token is
---recorded only with a list that names another member, since any other could be meant for a new cluster.
---@param run Run
---@param f Facts
function former_list.update(run, f)
	if not f.cluster or not f.inventory or f.unproven or f.data_dir.state == "empty" then return end
	local record, has_data = recall(run), f.data_dir.state == "member" or f.data_dir.state == "damaged"
	if not is_listed(run, f, has_data and (record.peer_urls or peer_urls(f)) or nil) then return end
	local urls = peer_urls(f)
	for _, url in ipairs(record.peer_urls or {}) do -- an edit of the list may be undone
		if #urls < KEPT and not tables.contains(urls, url) then table.insert(urls, url) end
	end
	record.peer_urls = urls
	record.token = lists_others(f) and is_listed(run, f) and token_record.digest(f.me) or record.token
	run.state:remember(STATE_KEY, record)
end

return former_list
