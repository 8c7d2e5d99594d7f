-- The instance list under which this node became a member. A static or first-boot list stays as it is while the other
-- members are replaced. Only this record tells such an outdated list from one that was changed to name another cluster.
--
-- Invariant: a node that is emptied rejoins its cluster if its address, its list and its token are unchanged. After a
-- repair, the address is enough. A list is never recorded merely because it has changed.
-- SPDX-License-Identifier: MIT
local affiliation = require "facts.affiliation"
local known_members = require "reconcile.observe.known_members"
local lazy = require "util.lazy"
local token_record = lazy "etcd.token_record"

local former_list = {}

local STATE_KEY = "listed"

---@class FormerList
---@field peer_urls string[]
---@field token string?  the digest of the `etcd.token` with which the data was last moved aside on request

---@return FormerList?
local function recall(run)
	local record = run.state:recall(STATE_KEY)
	return type(record) == "table" and type(record.peer_urls) == "table" and record or nil
end

local function peer_urls(f)
	local urls = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do urls[#urls + 1] = instance.peer_url end
	table.sort(urls)
	return urls
end

local function remember(run, f, token)
	local before = recall(run) or {}
	run.state:remember(STATE_KEY,
		{ peer_urls = not f.inventory and before.peer_urls or peer_urls(f), token = token or before.token })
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
	return is_listed(run, f, (recall(run) or {}).peer_urls)
end

---Returns what `leads` would return after `accept`.
---@param run Run
---@param f Facts  with a cluster
---@return boolean
function former_list.can_lead(run, f)
	return is_listed(run, f, peer_urls(f))
end

---Records the list with which this node bootstraps or joins a cluster.
---@param run Run
---@param f Facts
function former_list.begin(run, f)
	if f.inventory then remember(run, f) end
end

---Records the list if it leads to the cluster by itself, or if a node with data has no record, as after an upgrade.
---@param run Run
---@param f Facts
function former_list.update(run, f)
	if not f.cluster or not f.inventory or f.unproven then return end
	local has_data = f.data_dir.state == "member" or f.data_dir.state == "damaged"
	if is_listed(run, f, has_data and not recall(run) and peer_urls(f) or nil) then remember(run, f) end
end

---Records the list and the token of a node whose data is about to be moved aside so that it rejoins. The caller saves.
---@param run Run
---@param f Facts
function former_list.accept(run, f)
	remember(run, f, token_record.digest(f.me))
end

---Returns whether `accept` has recorded this digest of a token.
---@param run Run
---@param digest string?
---@return boolean
function former_list.accepts(run, digest)
	return digest ~= nil and (recall(run) or {}).token == digest
end

return former_list
