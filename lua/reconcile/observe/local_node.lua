-- local_node.lua - who this machine is: as the provider says, else as it was remembered, else as its disk and its
-- interfaces tell.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local net = require "core.net"
local check = require "script.check"
local discovery = require "reconcile.observe.discovery"
local identity = require "facts.identity"
local lazy = require "util.lazy"
local database = lazy "etcd.storage.database"
local launched = lazy "launch.launched"
local launches = lazy "launch.launches"
local multihomed = require "reconcile.observe.multihomed"
local root_state = require "etcd.storage.root_state"
local states = require "etcd.storage.state"
local tentative = require "reconcile.observe.tentative"

local me = {}

-- This machine as it was when it last wrote a configuration, with the schemes and ports of today's policy -> Me | nil
-- An address that is on no interface of this machine cannot be checked, and a copied disk would carry another
-- machine's: an empty disk without a claim must not act by it.
function me.remembered(run, data)
	local set, known, author = (run.configured or run.policy).etcd, tentative.recall(run, data)
	if not known then known, author = run.state:recall "me" end
	if not known then return nil end
	if author and run.acts and not root_state.is_plain(known) then return nil end -- it would reach root's outputs
	if known.address then
		known.peer_urls = { net.join(set.peer_scheme, known.address, set.peer_port) }
		known.client_urls = { net.join(set.scheme, known.address, set.client_port) }
	end
	if known.on_interface then return identity.is_local(known.address) and known or nil end
	if data.state == "empty" and not data.claim then return nil end
	return known
end

-- What the log, and after it the policy and the interfaces, tell of a machine whose data must start -> Me
local function unremembered(run, data)
	local mine, exposed = identity.me(run.policy, nil), run.place.path and root_state.needed(run.place.path)
	local function usable(value) return not exposed or root_state.is_plain(value) end
	for _, founder in ipairs(data.founders or {}) do
		local url = founder.id == data.member_id and usable(founder.peer_urls) and net.url(founder.peer_urls[1])
		if url then mine.address, mine.peer_urls = url.host, founder.peer_urls end
		if url and usable(founder.name) and not check.member_name(founder.name) then mine.name = mine.name or founder.name end
	end
	if data.state ~= "member" then return mine end
	for _, member in ipairs(not data.locked and database.members(run.place.database) or {}) do
		local url = member.id == data.member_id and usable(member.peer_urls) and net.url(member.peer_urls[1] or "")
		if url and identity.is_local(url.host) then mine.address, mine.peer_urls = url.host, member.peer_urls end
	end
	mine.name = mine.name or "id-" .. etcd.hex(data.member_id)
	for _, address in ipairs(net.interfaces() or {}) do
		mine.address = mine.address or identity.is_reachable(address) and address or nil
	end
	if not mine.address then return mine end
	local set = run.policy.etcd
	if not mine.peer_urls[1] then mine.peer_urls = { net.join(set.peer_scheme, mine.address, set.peer_port) } end
	if not mine.client_urls[1] then mine.client_urls = { net.join(set.scheme, mine.address, set.client_port) } end
	return mine
end

-- Why the provider takes this machine for another: by its word etcd would listen at an address that this machine does
-- not have, and so not start, while the remembered address is still this machine's -> message | nil
local function mistaken(run, mine, known)
	local set = (run.configured or run.policy).etcd
	local elsewhere = not set.listen and not set.extra.ETCD_LISTEN_PEER_URLS and net.address(mine.address or "")
		and not identity.is_local(mine.address)
	if not elsewhere or not known or not known.on_interface then return nil end
	return ("the provider identifies this node as %s at %s, which is not a local address. This node was previously %s "
		.. "at %s. Check the provider option `self` and the instance metadata")
		:format(mine.id, mine.address, known.id, known.address)
end

-- Returns whether the provider lists this node without an address, although it still has the one that the same
-- setting of etcd.address selected before.
local function is_omitted(run, mine, known)
	if mine.address or not known or not known.on_interface or known.id ~= mine.id then return false end
	local wanted = (run.configured or run.policy).etcd.address
	return known.wanted == (type(wanted) == "string" and wanted or nil)
end

-- Who this machine is; an earlier list still says so while the provider is silent.
local function configured(run, inventory, data)
	inventory = inventory or discovery.last(run)
	multihomed.apply(run, inventory, data)
	local mine, why
	if inventory then mine, why = identity.me(run.configured or run.policy, inventory) end
	local known = me.remembered(run, data)
	local wrong = mine and data.state == "member" and mistaken(run, mine, known)
	if wrong then return known, wrong end
	if mine and known and data.state == "member" and is_omitted(run, mine, known) then
		mine.address, mine.peer_urls, mine.client_urls = known.address, known.peer_urls, known.client_urls
	end
	return mine or known or unremembered(run, data), why
end

-- Returns the identity of the etcd that has the data open, if it was started at another address than `mine` has.
-- The state is read again, because a command may have begun before that start. Without `exec`, no launch is recorded.
local function started_elsewhere(run, mine, data)
	local state = data.locked and run.thorough and states.open(run.state.dir, { readonly = true })
	local known = state and me.remembered({ state = state, policy = run.policy }, data)
	if not state or not known or not known.on_interface and known.id ~= mine.id then return nil end -- maybe a copied disk
	local started = launched.me(mine, launches.read(state).running or state:last() or { env = {} })
	return started.address == known.address and started.address ~= mine.address and started or nil
end

---Returns this node's identity. Beside a running etcd, that has the address at which etcd was started.
---@param run Run
---@param inventory Inventory?
---@param data DataDir
---@return Me, string?  what is wrong with what the provider says
function me.of(run, inventory, data)
	local mine, problem = configured(run, inventory, data)
	local running = run.configured and launched.me(mine, run.launch) or started_elsewhere(run, mine, data)
	run.configured_me = running and mine
	return running or mine, problem
end

return me
