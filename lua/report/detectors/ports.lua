-- Detects the host names and ports to which this node cannot connect, including those of its own etcd. Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local advice = require "report.advice"
local clusters = require "facts.clusters"
local step_list = require "util.step_list"
local tables = require "util.tables"

local ports = {}

local BOOT_TIME = 120 -- seconds after its launch in which an instance may have no network yet
local RESERVED_FILES = 150 -- of its open-file limit, which etcd does not use for the clients of a listener
local FAILURES = { refused = "refused", timeout = "dropped", unreachable = "dropped" }

-- Returns how connecting to the "peer" or the "client" port failed.
local function failure(probe, kind)
	if probe.incomplete then return nil end
	return probe.verdict == "refused" and "refused" or FAILURES[probe[kind .. "_connect_error"]]
end

local function own_probe(f)
	return clusters.probe_at(f, (f.me.peer_urls or {})[1]) or {}
end

---Returns whether most voters run, but respond only on their peer ports. Quorum shows only on the client port.
---@param f Facts
---@return boolean
function ports.hide_quorum(f)
	local blocked, own = 0, clusters.own(f)
	for _, probe in pairs(f.probes) do
		-- An etcd that starts without quorum is silent too, so that counts only if the local one has another reason.
		local silent = probe.verdict == "no-quorum" and not probe.serving and own_probe(f).blocked
		if silent or probe.cluster_id and probe.verdict ~= "founding" and failure(probe, "client") then
			blocked = blocked + 1
		elseif clusters.is_etcd(probe) then
			return false
		end
	end
	return own ~= nil and blocked >= clusters.majority(#clusters.voters(own))
end

local function port(url)
	return (url and net.url(url) or {}).port
end

local function is_searching(f)
	return not f.clusters[1] and f.data_dir.state ~= "member"
end

-- A node at which both ports fail alike may simply be down. Only a node that has yet to find a cluster reports that.
-- One refused port counts only if etcd responds on the other, since a waiting supervisor opens only the peer port.
local function blocked_ports(f, probe)
	local peer, client = failure(probe, "peer"), failure(probe, "client")
	if f.unlisted_host and not probe.cluster_id then peer = client end -- the peer port may be closed to this host
	local peer_port, client_port = port(probe.peer_url), port(probe.client_url)
	if not peer_port or not client_port or probe.responder or probe.blocked then return nil end
	if peer == client then
		return peer and is_searching(f) and f.found ~= "refused" and { client_port, peer_port, how = peer } or nil
	end
	local how = (peer == "dropped" or client == "dropped") and "dropped" or "refused"
	if how == "refused" and (not probe.cluster_id or f.maintenance) then return nil end
	return { peer == how and peer_port or client_port, how = how,
		clients_dropped = probe.cluster_id and probe.client_connect_error == "timeout" }
end

local FIREWALL = "make sure that TCP ports %d and %d are open between the nodes in the firewall or the security group"

-- The kernel also drops connections once too many wait for etcd to accept them.
local CLIENTS_DROPPED = { "etcd responds on its peer port. Run `etcd-bootstrap status` on NODES to check whether it "
	.. "accepts new clients", "If it does, " .. FIREWALL }

local FROM_OUTSIDE = "check that etcd runs on NODES, that the list has their current addresses, and that this host may "
	.. "connect to their TCP port %d"

-- By how the connections fail, and then by the number of ports. The likelier cause comes first.
local PORT_ADVICE = {
	refused = {
		"etcd responds on its other port. Unless it is just stopping, check that it listens on that address and port "
			.. "(`ss -ltn` on NODES), and then " .. FIREWALL,
		{ "start the service, with the same instance list, on NODES and wherever else it is stopped",
			"If it is running, check that it uses TCP ports %d and %d (the policy keys etcd.client_port and etcd.peer_port), "
				.. "and that no firewall rejects them" },
	},
	dropped = {
		"the other port can be reached, so " .. FIREWALL,
		"the cause is unknown; if the node is up and has the listed address, " .. FIREWALL,
	},
}

local function add_group(f, group, add)
	local failed, names = group.failed, advice.names(group)
	local refused, hidden = failed.how == "refused", ports.hide_quorum(f)
	local shown = f.unlisted_host and { failed[1] } or failed
	local detail = ("connections to port%s %s of %s %s%s"):format(shown[2] and "s" or "", table.concat(shown, " and "),
		names, refused and "are refused" or "do not get through",
		hidden and (", so %s cannot tell whether the cluster has quorum"):format(advice.here(f)) or "")
	local steps = step_list.of(f.unlisted_host and FROM_OUTSIDE or failed.clients_dropped and CLIENTS_DROPPED
		or PORT_ADVICE[failed.how][#failed])
	for i, step in ipairs(steps) do steps[i] = step:format(table.unpack(group.both)):gsub("NODES", { NODES = names }) end
	local problem = add(refused and failed[2] and "port-closed" or "port-filtered", detail, steps)
	if hidden then problem.severity = "critical" end
	-- One port also fails for a moment when its listener closes, or when this process is starved.
	problem.transient, problem.peers = not failed[2], group.peers
	problem.expected = refused or problem.transient or not group.booted
end

local function of_names(f, add)
	local names = {}
	for _, instance in ipairs(is_searching(f) and f.inventory and f.inventory.instances or {}) do
		local unresolved = instance.state ~= "dead" and advice.state_of_probe(f.probes[instance.id]) == "unresolved"
		if unresolved then table.insert(names, instance.id) end
	end
	if not names[1] then return end
	add("host-unresolved", "the DNS lookup fails for " .. advice.names(names), advice.resolve(f, names))
end

local function of_own_listener(f, add)
	local probe = own_probe(f)
	local blocked = probe.blocked
	if not blocked then return end
	local limit = blocked.file_limit
	local exhausted = limit and blocked.open >= 0.99 * (limit - RESERVED_FILES) -- some close while they are counted
	local detail = ("local etcd accepts no new client connections at %s: %d are open%s, and %d of them come from %s%s")
		:format(blocked.url, blocked.open, exhausted and (", all that its open-file limit of %d allows beside the %d "
			.. "files that etcd reserves"):format(limit, RESERVED_FILES) or "",
			blocked.top_count, blocked.top_client,
			ports.hide_quorum(f) and ". This node cannot tell whether the cluster has quorum" or "")
	local find = ("run `ss -tnp dport = :%d` on %s to find the client"):format(port(blocked.url), blocked.top_client)
	local problem = add("clients-blocked", detail, exhausted
		and find .. ", and restart it if it leaks connections, or else raise etcd's limit (LimitNOFILE) and restart "
			.. "the service"
		or { "the cause is unknown: read etcd's log, and compare that number with etcd's open-file limit minus "
			.. RESERVED_FILES, "If it is reached, " .. find })
	problem.key, problem.peers = blocked.url, { [probe.peer_url] = true }
end

---Adds one problem for the nodes that fail alike.
---@type Detector
function ports.detect(s, add)
	local f, groups = s.probed, {}
	if not f then return end
	of_own_listener(f, add)
	of_names(f, add)
	if s.host.foreign then return end -- the other nodes probably cannot listen either
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe, instance = f.probes[key], clusters.instance(f.inventory, key)
		local other = instance and instance.state ~= "dead" and key ~= f.inventory.self
		local rejects = probe.cluster_id and (probe.verdict == "unknown" or ports.hide_quorum(f))
		local failed = (other or rejects) and blocked_ports(f, probe)
		if failed then
			local id = ("%s %s"):format(failed.how, table.concat(failed, " "))
			local group = groups[id] or { failed = failed, both = { port(probe.client_url), port(probe.peer_url) }, peers = {} }
			group.booted = group.booted or not instance or instance.state ~= "booting" and f.now > instance.launched + BOOT_TIME
			group[#group + 1], groups[id], group.peers[probe.peer_url] = key, group, true
		end
	end
	for _, id in ipairs(tables.sorted(groups)) do add_group(f, groups[id], add) end
end

return ports
