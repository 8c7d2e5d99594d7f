-- The advice that several problems share. A step on a node must fit what is known of that node. Pure.
-- SPDX-License-Identifier: MIT

local clusters = require "facts.clusters"
local facts = require "sdk.facts"
local liveness = require "facts.liveness"
local net = require "core.net"
local plan = require "sdk.plan"
local step_list = require "util.step_list"
local tables = require "util.tables"

---What a node's probe and its provider show.
---@alias NodeState
---| "terminated"  nothing can be done there
---| "unresolved"  its host name does not resolve
---| "stopped"  it refuses connections
---| "empty"  its service runs, without data
---| "running"  its etcd or its service responds
---| "unreachable"
---| "starting"  something runs there, but does not serve as its member
---| "damaged"  known only of this node
---| "incomplete"  its data can be recovered, but not started
---| "moved"  its etcd runs, but not at the registered peer URL

local advice = {}

local MAX_NAMES = 5

advice.RESUME = "run `etcd-bootstrap resume`"
advice.READ_LOG = "the cause is unknown: read the service's log on this node"
advice.CLIENT_FILES = "give this host the cluster's CA file, a valid certificate with its key, and any password file "
	.. "that the policy names, all readable by this user. For a client's certificate, set `etcd.tls.probe_cert` and "
	.. "`etcd.tls.probe_key`"

---Returns the words for the machine on which the command runs.
---@param f Facts|SurveyFacts
---@return string
function advice.here(f)
	return f.unlisted_host and "this host" or "this node"
end

---Joins the first few names, in sorted order.
---@param list string[]
---@return string
function advice.names(list)
	list = tables.copy(list)
	table.sort(list)
	return table.concat(list, ", ", 1, math.min(#list, MAX_NAMES)) .. (#list > MAX_NAMES and ", and others" or "")
end

---With etcd.data_dir = false, returns how this node rejoins if its data is lost.
---@param f Facts?
---@return string?
function advice.hidden_data(f)
	return f and f.data_dir.state == "hidden" and plan.hidden_data_advice(f, facts.own_member(f)) or nil
end

---Returns how to get etcd started on this node. Nothing shows whether a stopped unit has tried to, so it covers that.
---@param s Evidence
---@return string[]
function advice.start_here(s)
	local f = assert(s.facts)
	if (s.supervisor or {}).running or advice.state_of_probe(clusters.probe_at(f, f.me.peer_urls[1])) == "empty" then
		return { "wait for the service, which is running on this node", "If that lasts, read its log" }
	end
	local text = "If it has been started, read its log and etcd's to see why etcd is not running: the cause is unknown "
		.. "here"
	if s.host.hand_over then
		text = ("%s. The data directory belongs to root; only if etcd runs as the user etcd, %s")
			:format(text, s.host.hand_over)
	end
	return step_list.of("start the service (etcd-bootstrap run or supervise)", text, advice.hidden_data(f))
end

---@param probe Probe?
---@return NodeState
function advice.state_of_probe(probe)
	if not probe then return "unreachable" end
	if probe.incomplete then return "incomplete" end
	if probe.verdict == "refused" then return "stopped" end
	if probe.verdict == "waiting" then return "empty" end
	if probe.code == "dns" then return "unresolved" end
	return (clusters.is_etcd(probe) or probe.cluster_id or probe.responder) and "running" or "unreachable"
end

---Returns whether a server without etcd's routes responds, as a supervisor does while an order keeps etcd stopped.
---@param probe Probe?
---@return boolean
function advice.answers_without_etcd(probe)
	return probe ~= nil and probe.code == "missing" and not probe.cluster_id
end

---A report reads the instance list only once, so it takes the list as settled.
---@param f Facts
---@param cluster Cluster
---@param member Member
---@return NodeState
function advice.state_of_member(f, cluster, member)
	if not clusters.silent(member, f.probes) then return "running" end
	local state = advice.state_of_probe(clusters.probe_at(f, member.peer_urls[1]))
	local dead = f.inventory and liveness.dead(member, clusters.once_settled(f).inventory, cluster)
	local absent = dead and (state == "unreachable" or state == "unresolved") and not liveness.strangers(f, member)[1]
	return (dead == "word" or absent) and "terminated" or state
end

-- Returns the provider's advice on the host names that it has guessed, if the URLs use them. One such name that
-- resolves shows that the guess is right.
---@param inventory Inventory
---@return string?
local function on_guessed_names(inventory)
	local text
	for _, instance in ipairs(inventory.instances) do
		local given, host = (instance.address_advice or {}).hostname, instance.addresses.hostname
		local url = given and instance.peer_url and net.url(instance.peer_url)
		if url and url.host == host then
			if (inventory.resolved or {})[host] then return nil end
			text = given
		end
	end
	return text
end

---Returns the advice for nodes whose host names do not resolve.
---@param f Facts
---@param names string[]
---@return string[]
function advice.resolve(f, names)
	local text = names[2] and "correct the host names of %s, which do not resolve"
		or "correct the host name of %s, which does not resolve"
	local given = f.inventory and on_guessed_names(f.inventory)
	local dns = ("the DNS zone and %s's resolver, including /etc/hosts"):format(advice.here(f))
	return step_list.prefix(text:format(advice.names(names)) .. ": ",
		given and { given, "Otherwise check " .. dns } or "check the policy key `discover`, " .. dns)
end

return advice
