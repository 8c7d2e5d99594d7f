-- config.lua - the configuration of etcd (the ETCD_* variables) for the start that the gate has permitted.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local initial_cluster = require "launch.initial_cluster"
local net = require "core.net"
local guarded = require "script.guarded"
local privilege = require "core.privilege"
local root_state = require "etcd.storage.root_state"
local tables = require "util.tables"
local told = require "etcd.overrides"
local variables = require "launch.variables"

local config = { unlistable = initial_cluster.unlistable, unsplit = variables.unsplit }

local function find_cluster(facts, id)
	local one = facts.cluster
	if one and (not id or one.id == id) then return one end
	return tables.find(facts.clusters, "id", id)
end

-- The known client URLs of all members, this machine's included.
local function endpoints(facts, members, list)
	local seen = {}
	for _, one in ipairs(facts.me.client_urls) do seen[one] = true end
	for _, member in ipairs(members) do
		for _, one in ipairs(member.client_urls) do seen[one] = initial_cluster.writable(one) or seen[one] end
	end
	for _, instance in ipairs(facts.inventory and facts.inventory.instances or {}) do
		for _, founder in ipairs(list) do
			if instance.peer_url and instance.peer_url == founder.peer_urls[1] then
				seen[instance.client_url] = true
			end
		end
	end
	return tables.sorted(seen)
end

-- This machine with the name and the address that a start needs; the name may come from the member list.
local function known_me(facts, members, my_id)
	local me = guarded.copy(facts.me)
	local member = not me.name and clusters.find(members, my_id)
	if member and initial_cluster.writable(member.name) then me.name = member.name end
	if not me.name or not me.address then
		local what = me.name and "address" or "name"
		return nil, ("cannot determine the %s of this node; check the policy key etcd.%s, and that `etcd-bootstrap status` "
			.. "lists this instance")
			:format(what, what), "missing"
	end
	return me
end

-- This machine as its founding lists it.  A claim is kept to the letter, and etcd refuses a name or a URL that is not
-- in the list, so what the policy has come to say since has to wait until the member runs.
---@return Facts, Policy
local function as_listed(allowed, facts, policy)
	local _, ids = etcd.identify(allowed.members, allowed.token or facts.me.token)
	for i, founder in ipairs(allowed.members) do
		if ids[i] == allowed.member_id then
			local me, url = guarded.copy(facts.me), assert(net.url(founder.peer_urls[1]))
			me.name, me.peer_urls = founder.name, founder.peer_urls
			local set = setmetatable({ peer_scheme = url.scheme, peer_port = url.port }, { __index = policy.etcd })
			return setmetatable({ me = me }, { __index = facts }), { etcd = set }
		end
	end
	return facts, policy
end

local function new(allowed, facts, policy)
	local list = initial_cluster.sorted(allowed.members)
	if not allowed.state then facts, policy = as_listed(allowed, facts, policy) end
	local made = {
		role = "member", state = allowed.state or "new", name = facts.me.name, pairs = {}, env = {},
		initial_cluster = list, endpoints = endpoints(facts, allowed.known or {}, list),
		cluster_id = allowed.cluster_id, member_id = allowed.member_id, version = facts.me.etcd_version,
	}
	return variables.fill(made, policy, facts, allowed.token or facts.me.token)
end

-- The configuration of the member that this machine is about to become, as far as it is known before the change.  This
-- machine's name and address must be known.  A member that is still to be added has no id yet: 1 stands for it.
---@param facts Facts
---@param policy Policy
---@return Config
function config.rehearsal(facts, policy)
	local cluster, founding, me = facts.cluster, facts.founding, facts.me
	if founding and not cluster then
		return new({
			members = founding.list, token = founding.token, cluster_id = founding.cluster_id, member_id = founding.member_id,
		}, facts, policy)
	end
	local members = tables.copy(cluster and cluster.members)
	local mine = tables.any(members, function(member) return clusters.has_my_url(member, me) end)
	if not mine then table.insert(members, { id = "1", name = "", peer_urls = me.peer_urls, client_urls = {} }) end
	return new({
		state = "existing", members = initial_cluster.of_members(members, me), known = members,
		cluster_id = cluster and cluster.id, member_id = "1",
	}, facts, policy)
end

-- The configuration of an earlier run, if it was for the same member; else nil.
local function usable(last, facts, cluster_id)
	local same_name = last and (not facts.me.name or last.name == facts.me.name)
	return same_name and last.role == "member" and last.cluster_id == cluster_id and last or nil
end

-- The configuration for a start where nobody tells who the members are.  The member list is that of the last start;
-- everything else comes from the policy as it is now.
local function restart(made, facts, policy, last)
	made.state = last and last.state or "existing"
	made.initial_cluster = last and last.initial_cluster or initial_cluster.of_data_dir(facts)
	made.endpoints = last and last.endpoints or endpoints(facts, {}, made.initial_cluster)
	return variables.fill(made, policy, facts, last and last.env.ETCD_INITIAL_CLUSTER_TOKEN or facts.me.token)
end

-- Only etcd can tell whether hidden data is a member's. It ignores the initial cluster if it has a WAL, and otherwise
-- exits if no peer is listed there.
local function members_to_list(allowed, facts, members, my_id)
	if facts.data_dir.state ~= "hidden" or facts.me.running and not facts.unproven then return members end
	-- Without quorum, `members` may come from another peer than the gate's, and be too old to list this node.
	local own = clusters.find(members, my_id) or { id = my_id, name = "", started = true, peer_urls = facts.me.peer_urls }
	return (allowed.without_peers or own.started and own.name ~= facts.me.name) and { own } or members
end

local function start(allowed, facts, policy, state)
	local data, last, author = facts.data_dir, nil, nil
	if state then last, author = state:last() end
	if last and author and not root_state.is_plain { last.state, last.initial_cluster, last.endpoints,
		last.env.ETCD_INITIAL_CLUSTER_TOKEN } then
		last = nil
	end
	local cluster_id = allowed.cluster_id or data.cluster_id
	local my_id = allowed.member_id or data.member_id
	local cluster = find_cluster(facts, cluster_id)
	local members = cluster and cluster.members or {}
	last = #members == 0 and usable(last, facts, cluster_id) or nil
	local me, why, code = known_me(facts, members, my_id)
	if not me then
		if last and not author then return last end
		return nil, why, code
	end
	local seen = setmetatable({ me = me }, { __index = facts })
	local made = {
		role = "member", state = "existing", name = me.name, pairs = {}, env = {},
		cluster_id = cluster_id, member_id = my_id, version = me.etcd_version,
	}
	if #members == 0 then return restart(made, seen, policy, data.state ~= "hidden" and last or nil) end
	made.initial_cluster = initial_cluster.of_members(members_to_list(allowed, facts, members, my_id), me, my_id)
	made.endpoints = endpoints(seen, members, initial_cluster.of_members(members, me, my_id))
	return variables.fill(made, policy, seen, me.token)
end

-- A founder that starts when the others have quorum already, and all are as this disk's claim has them, founds as well.
-- As `existing` two of them would ask each other who they are before they answer anybody: etcd 3.4 waits for ever then.
-- -> what a permit for `new` holds | nil
local function late_founding(allowed, facts)
	local data = facts.data_dir
	local claim = data.claim
	if data.state ~= "empty" or not claim or claim.kind ~= "founding" then return nil end
	local cluster = find_cluster(facts, claim.cluster_id)
	if not cluster or allowed.member_id ~= claim.member_id then return nil end
	local _, ids = etcd.identify(claim.list, claim.token)
	if tables.any(ids, function(id) return not clusters.find(cluster.members, id) end) then return nil end
	return #ids == #cluster.members and {
		members = claim.list, known = cluster.members, token = claim.token, cluster_id = claim.cluster_id,
		member_id = claim.member_id,
	} or nil
end

-- Returns whether a claim that another user can change has special characters that are not from the policy or provider.
local function is_forged(facts, policy)
	local claim = facts.data_dir.claim
	local path = claim and policy.etcd.data_dir and datadir.of(policy).claim
	if not claim or not path or not privilege.writer(path) then return false end
	local token, own = claim.token or "", facts.me.token or ""
	local unexplained = { token:sub(1, #own) == own and token:sub(#own + 1) or token }
	for _, founder in ipairs(claim.list or {}) do
		local listed = tables.find(facts.inventory and facts.inventory.instances, "etcd_name", founder.name)
		table.insert(unexplained, { founder.peer_urls, not listed and founder.name })
	end
	return not root_state.is_plain(unexplained)
end

-- The configuration of etcd for what the gate has permitted.
---@param permit Permit
---@param action "new"|"start"  what it is for
---@param facts Facts
---@param policy Policy
---@param state State  remembers the configuration to use when nobody can be asked
---@return Config|nil, string?, Code?
function config.make(permit, action, facts, policy, state)
	local allowed = permit:take(action)
	if is_forged(facts, policy) then
		return nil, ("%s has special characters that are not from the policy or the provider; check who has changed it")
			:format(datadir.of(policy).claim), "missing"
	end
	local late = action == "start" and late_founding(allowed, facts)
	if late or action == "new" then
		local me, why, code = known_me(facts, {})
		if not me then return nil, why, code end
		return new(late or allowed, facts, policy)
	end
	return start(allowed, facts, policy, state)
end

local NOBODY = { name = "", peer_urls = {} }

-- The configuration of a machine that waits outside of the cluster: where the members are reached, by clients and by
-- peers.  `pairs` is empty, so the shipped templates write nothing.
---@return Config
function config.standby(facts, policy)
	local cluster, me = facts.cluster, facts.me
	local made = { role = "standby", name = me.name, pairs = {}, env = {}, initial_cluster = {}, endpoints = {} }
	made.version = me.etcd_version or cluster and cluster.version
	if not cluster then return made end
	local set = policy.etcd
	made.cluster_id, made.endpoints = cluster.id, { table.unpack(cluster.endpoints) }
	if set.http_port or told.setting(policy, "listen-client-http-urls") then
		made.endpoints = variables.with_port(made.endpoints, set.client_port) -- where gRPC is
	end
	made.initial_cluster = initial_cluster.of_members(cluster.members, NOBODY)
	made.env = variables.proxy(made)
	return made
end

config.roles = { "founder", "joiner", "restarted", "standby" }

-- Three members that are made up; the first is this machine.
local function three(policy)
	local set, members = policy.etcd, {}
	local name = type(set.name) == "string" and set.name or "a"
	for i, one in ipairs { name, name .. "-b", name .. "-c" } do
		local address = "192.0.2." .. i -- kept for documents; nobody has it
		members[i] = {
			name = one, address = address, peer_urls = { net.join(set.peer_scheme, address, set.peer_port) },
			client_urls = { net.join(set.scheme, address, set.client_port) },
		}
	end
	return members
end

-- The configuration of one machine in a cluster of three that is made up, to show and check outputs without asking
-- anybody.  The machine founds the cluster, has just been added, starts on its data, or stands by.
---@param policy Policy
---@param as "founder"|"joiner"|"restarted"|"standby"
---@return Config
function config.made_up(policy, as)
	local set, members = policy.etcd, three(policy)
	local me, token = members[1], type(set.token) == "string" and set.token or "etcd-cluster"
	me.token, me.etcd_version = token, set.version or "3.5.0"
	local cluster_id, ids = etcd.identify(members, token .. "-00000000")
	for i, member in ipairs(members) do member.id = ids[i] end
	if as == "standby" then
		local cluster = { id = cluster_id, members = members, endpoints = {}, version = me.etcd_version }
		for i, member in ipairs(members) do cluster.endpoints[i] = member.client_urls[1] end
		return config.standby({ me = me, cluster = cluster }, policy)
	end
	local made = new({
		state = as ~= "founder" and "existing" or nil, token = as == "founder" and token .. "-00000000" or nil,
		members = members, known = members, cluster_id = cluster_id, member_id = me.id,
	}, { me = me }, policy)
	made.assumed_version = not set.version or nil
	return made
end

return config
