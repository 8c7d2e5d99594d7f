-- config.lua - the configuration of etcd (the ETCD_* variables) for the start that the gate has permitted.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local etcd = require "core.etcd"
local find_member = require("sdk.facts.clusters").find
local identity = require "cluster.facts.identity"
local net = require "core.net"
local template = require "config.template"
local guarded = require "util.guarded"

local config = {}

-- The initial cluster ---------------------------------------------------------------------------

local function by_name(list)
	table.sort(list, function(a, b) return a.name < b.name end)
	return list
end

local function has_my_url(member, me)
	for _, mine in ipairs(me.peer_urls) do
		for _, its in ipairs(member.peer_urls) do
			if net.same(mine, its) then return true end
		end
	end
end

-- Whether every output format can hold this name or URL in the list NAME=URL,NAME=URL.
local function writable(text)
	return text ~= "" and not text:find "," and template.plain("", text) ~= nil
end

-- A name made of a member's id, which no other member has.
local function name_by_id(id, taken)
	local name, n = "id-" .. etcd.hex(id), 1
	while taken[name] do
		n = n + 1
		name = ("id-%s-%d"):format(etcd.hex(id), n)
	end
	return name
end

-- The peer URLs as the member advertises them, because etcd compares a newcomer's list with its own.  URLs that no
-- output can hold are left out.
local function advertised(member)
	local urls = {}
	for _, url in ipairs(member.advertised or member.peer_urls) do
		if writable(url) then urls[#urls + 1] = url end
	end
	return urls
end

-- The members as etcd wants them listed, each with a name of its own.  etcd checks this machine's name alone, so
-- another member whose name is missing, used twice or cannot be written is listed by its id.
---@param members Member[]
---@param me Me
---@param my_id Id?
---@return Founder[]
function config.founders(members, me, my_id)
	local list, taken, mine = {}, { [me.name] = true }, nil
	for _, member in ipairs(members) do
		local candidate = my_id and member.id == my_id or not my_id and has_my_url(member, me)
		mine = mine or candidate and member
	end
	for _, member in ipairs(members) do
		local name = member == mine and me.name or member.name
		if member ~= mine and (taken[name] or name:find "=" or not writable(name)) then
			name = name_by_id(member.id, taken)
		end
		taken[name] = true
		list[#list + 1] = { name = name, peer_urls = advertised(member) }
	end
	return by_name(list)
end

-- Why a newcomer's etcd would refuse this list of members, nil where it would take it.
---@param members Member[]
---@return string?
function config.unlistable(members)
	local taken = {}
	for _, member in ipairs(members) do
		local urls = advertised(member)
		if #urls < #(member.advertised or member.peer_urls) then
			local id = etcd.hex(member.id)
			return ("member %s advertises a peer URL with characters that cannot be written to ETCD_INITIAL_CLUSTER; fix the "
				.. "URL with etcdctl member update %s --peer-urls=URL"):format(id, id)
		end
		for _, url in ipairs(urls) do
			if taken[url] then
				return ("members %s and %s both advertise the peer URL %s, so no new member can start; remove the stale member "
					.. "with etcdctl member remove"):format(
					etcd.hex(taken[url]), etcd.hex(member.id), url)
			end
			taken[url] = member.id
		end
	end
end

local function find_cluster(facts, id)
	local one = facts.cluster
	if one and (not id or one.id == id) then return one end
	for _, cluster in ipairs(facts.clusters or {}) do
		if cluster.id == id then return cluster end
	end
end

-- The initial cluster where no member could be asked.  etcd does not read it when it starts on existing data, but it
-- wants the variable to be valid.
local function unasked(facts)
	local data = facts.data_dir
	local claimed, founders = data.claim and data.claim.list, data.founders
	if claimed and claimed[1] then return by_name(guarded.copy(claimed)) end
	if founders and founders[1] then return config.founders(founders, facts.me, data.member_id) end
	return { { name = facts.me.name, peer_urls = facts.me.peer_urls } }
end

-- The values ------------------------------------------------------------------------------------

local TLS = {
	{ "CERT_FILE", "cert" }, { "KEY_FILE", "key" }, { "TRUSTED_CA_FILE", "ca" },
	{ "CLIENT_CERT_AUTH", "client_auth" }, { "AUTO_TLS", "auto" },
}

-- Adds ETCD_KEY, unless there is no value.
local function put(to, key, value)
	if value == nil or value == false or value == "" then return end
	to.pairs[#to.pairs + 1] = { key, tostring(value) }
	to.env[key] = tostring(value)
end

local function put_tls(to, tls)
	for _, prefix in ipairs { "", "peer_" } do
		for _, row in ipairs(TLS) do
			put(to, "ETCD_" .. prefix:upper() .. row[1], tls[prefix .. row[2]])
		end
	end
end

local function initial_cluster(list)
	local entries = {}
	for _, one in ipairs(list) do
		for _, peer in ipairs(one.peer_urls) do
			entries[#entries + 1] = one.name .. "=" .. peer
		end
	end
	return table.concat(entries, ",")
end

-- The same URLs at another port.
local function with_port(urls, port)
	local list = {}
	for i, text in ipairs(urls) do
		local url = net.url(text)
		list[i] = net.join(url.scheme, url.host, port)
	end
	return list
end

-- Why this version of etcd cannot listen for HTTP on a port of its own; nil where it can.
---@param policy Policy
---@param version string?
---@return string?
function config.unsplit(policy, version)
	local major, minor, patch = (version or ""):match "^(%d+)%.(%d+)%.(%d+)"
	local number = major and (tonumber(major) * 1000 + tonumber(minor)) * 1000 + tonumber(patch)
	if not policy.etcd.http_port or not number then return nil end
	local splits = number >= 3005008 or number >= 3004025 and number < 3005000
	if splits then return nil end
	return ("etcd.http_port: the installed etcd %s has no --listen-client-http-urls (added in 3.4.25 and 3.5.8); remove "
		.. "etcd.http_port from the policy, or upgrade etcd"):format(version)
end

-- Where etcd listens for its peers: by the policy, and unless that has etcd.listen, where they look for it as well.
local function for_peers(made, policy, facts, peers)
	if policy.etcd.listen then return peers end
	for _, one in ipairs(made.initial_cluster) do
		if one.name == facts.me.name and not has_my_url(one, facts.me) then
			local dialled = identity.still_dialled(facts, one.peer_urls)
			return table.move(dialled, 1, #dialled, #peers + 1, peers)
		end
	end
	return peers
end

local function fill(made, policy, facts, token)
	local me, set = facts.me, policy.etcd
	local peers, clients = identity.listen(policy, facts)
	peers = for_peers(made, policy, facts, peers)
	put(made, "ETCD_NAME", me.name)
	put(made, "ETCD_DATA_DIR", set.data_dir)
	put(made, "ETCD_INITIAL_CLUSTER_STATE", made.state)
	put(made, "ETCD_INITIAL_CLUSTER", initial_cluster(made.initial_cluster))
	put(made, "ETCD_INITIAL_CLUSTER_TOKEN", token)
	put(made, "ETCD_INITIAL_ADVERTISE_PEER_URLS", table.concat(me.peer_urls, ","))
	put(made, "ETCD_LISTEN_PEER_URLS", table.concat(peers, ","))
	put(made, "ETCD_LISTEN_CLIENT_URLS", table.concat(clients, ","))
	put(made, "ETCD_LISTEN_CLIENT_HTTP_URLS", set.http_port and table.concat(with_port(clients, set.http_port), ","))
	put(made, "ETCD_ADVERTISE_CLIENT_URLS", table.concat(me.client_urls, ","))
	put_tls(made, set.tls)
	for _, key in ipairs(check.sorted(set.extra)) do put(made, key, set.extra[key]) end
	return made
end

-- The variables that this policy sets for any member; their values are made up.
---@param policy Policy
---@return table<string, string>
function config.variables(policy)
	local urls = { "http://127.0.0.1:1" }
	local me = { name = "a", address = "127.0.0.1", peer_urls = urls, client_urls = urls }
	local made = { state = "new", pairs = {}, env = {}, initial_cluster = { me } }
	return fill(made, policy, { me = me }, "token").env
end

-- The known client URLs of all members, this machine's included.
local function endpoints(facts, members, list)
	local seen = {}
	for _, one in ipairs(facts.me.client_urls) do seen[one] = true end
	for _, member in ipairs(members) do
		for _, one in ipairs(member.client_urls) do seen[one] = true end
	end
	for _, instance in ipairs(facts.inventory and facts.inventory.instances or {}) do
		for _, founder in ipairs(list) do
			if instance.peer_url and instance.peer_url == founder.peer_urls[1] then
				seen[instance.client_url] = true
			end
		end
	end
	return check.sorted(seen)
end

-- This machine with the name and the address that a start needs; the name may come from the member list.
local function known_me(facts, members, my_id)
	local me = guarded.copy(facts.me)
	for _, member in ipairs(members) do
		if member.id == my_id and not me.name and writable(member.name) then me.name = member.name end
	end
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
			local me, url = guarded.copy(facts.me), net.url(founder.peer_urls[1])
			me.name, me.peer_urls = founder.name, founder.peer_urls
			local set = setmetatable({ peer_scheme = url.scheme, peer_port = url.port }, { __index = policy.etcd })
			return setmetatable({ me = me }, { __index = facts }), { etcd = set }
		end
	end
	return facts, policy
end

local function new(allowed, facts, policy)
	local list = by_name(guarded.copy(allowed.members))
	if not allowed.state then facts, policy = as_listed(allowed, facts, policy) end
	local made = {
		role = "member", state = allowed.state or "new", name = facts.me.name, pairs = {}, env = {},
		initial_cluster = list, endpoints = endpoints(facts, allowed.known or {}, list),
		cluster_id = allowed.cluster_id, member_id = allowed.member_id, version = facts.me.etcd_version,
	}
	return fill(made, policy, facts, allowed.token or facts.me.token)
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
	local members, mine = {}, false
	for i, member in ipairs(cluster and cluster.members or {}) do
		members[i], mine = member, mine or has_my_url(member, me)
	end
	if not mine then table.insert(members, { id = "1", name = "", peer_urls = me.peer_urls, client_urls = {} }) end
	return new({
		state = "existing", members = config.founders(members, me), known = members,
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
	made.initial_cluster = last and last.initial_cluster or unasked(facts)
	made.endpoints = last and last.endpoints or endpoints(facts, {}, made.initial_cluster)
	return fill(made, policy, facts, last and last.env.ETCD_INITIAL_CLUSTER_TOKEN or facts.me.token)
end

local function start(allowed, facts, policy, last)
	local data = facts.data_dir
	local cluster_id = allowed.cluster_id or data.cluster_id
	local my_id = allowed.member_id or data.member_id
	local cluster = find_cluster(facts, cluster_id)
	local members = cluster and cluster.members or {}
	last = #members == 0 and usable(last, facts, cluster_id) or nil
	local me, why, code = known_me(facts, members, my_id)
	if not me then
		if last then return last end
		return nil, why, code
	end
	local seen = setmetatable({ me = me }, { __index = facts })
	local made = {
		role = "member", state = "existing", name = me.name, pairs = {}, env = {},
		cluster_id = cluster_id, member_id = my_id, version = me.etcd_version,
	}
	if #members == 0 then return restart(made, seen, policy, last) end
	made.initial_cluster = config.founders(members, me, my_id)
	made.endpoints = endpoints(seen, members, made.initial_cluster)
	return fill(made, policy, seen, me.token)
end

-- A founder that starts when the others have quorum already, and all are as this disk's claim has them, founds as well.
-- As `existing` two of them would ask each other who they are before they answer anybody: etcd 3.4 waits for ever then.
-- -> what a permit for `new` holds | nil
local function late_founding(allowed, facts)
	local data = facts.data_dir
	local claim = data.state == "empty" and data.claim
	local cluster = claim and claim.kind == "founding" and find_cluster(facts, claim.cluster_id)
	if not cluster or allowed.member_id ~= claim.member_id then return nil end
	local _, ids = etcd.identify(claim.list, claim.token)
	for _, id in ipairs(ids) do
		if not find_member(cluster.members, id) then return nil end
	end
	return #ids == #cluster.members and {
		members = claim.list, known = cluster.members, token = claim.token, cluster_id = claim.cluster_id,
		member_id = claim.member_id,
	} or nil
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
	local late = action == "start" and late_founding(allowed, facts)
	if late or action == "new" then
		local me, why, code = known_me(facts, {})
		if not me then return nil, why, code end
		return new(late or allowed, facts, policy)
	end
	return start(allowed, facts, policy, state and state:last())
end

local NOBODY = { name = "", peer_urls = {} }

-- The variables for a proxy.  Up to 3.5 etcd itself is one when ETCD_PROXY is set.  From 3.6 on there is only `etcd
-- gateway`, which reads no variables: ETCD_GATEWAY_ENDPOINTS is our own name, for scripts.
local function proxy(made)
	local major, minor = (made.version or ""):match "^(%d+)%.(%d+)"
	if major and (tonumber(major) > 3 or tonumber(major) == 3 and tonumber(minor) >= 6) then
		return { ETCD_NAME = made.name, ETCD_GATEWAY_ENDPOINTS = table.concat(made.endpoints, ",") }
	end
	return {
		ETCD_NAME = made.name, ETCD_INITIAL_CLUSTER_STATE = "existing", ETCD_PROXY = "on",
		ETCD_INITIAL_CLUSTER = initial_cluster(made.initial_cluster),
	}
end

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
	if set.http_port then made.endpoints = with_port(made.endpoints, set.client_port) end -- where gRPC is
	made.initial_cluster = config.founders(cluster.members, NOBODY)
	made.env = proxy(made)
	return made
end

-- Made up ----------------------------------------------------------------------------------------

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
	return new({
		state = as ~= "founder" and "existing" or nil, token = as == "founder" and token .. "-00000000" or nil,
		members = members, known = members, cluster_id = cluster_id, member_id = me.id,
	}, { me = me }, policy)
end

return config
