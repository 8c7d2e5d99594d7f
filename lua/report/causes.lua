-- causes.lua - the problems outside etcd that no plan explains: permissions, addresses and firewalls. Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local check = require "util.check"
local clusters = require "facts.clusters"

local causes = {}

---The codes of these problems.
causes.CODES = { ["permission-denied"] = true, ["address-not-local"] = true, ["port-filtered"] = true }

---@param denial Denial
local function describe_denial(denial)
	if denial.read_only then
		return denial.path .. " is on a read-only file system", "mount that volume for writing"
	elseif denial.not_file then
		return ("the lock %s, which belongs to %s, is not a regular file"):format(denial.path, denial.owner), "move it away"
	end
	local remedy = not denial.directory and ("give user %s access to %s"):format(denial.user, denial.wanted)
		or denial.owner == denial.user and ("run `chmod -R u+rwX %s`"):format(denial.directory)
		or ("run `chown -R %s %s`"):format(denial.user, denial.directory)
	return ("permission denied for user %s at %s, which belongs to %s and has mode %s"):format(denial.user, denial.path,
		denial.owner, denial.mode), denial.assumed == "caller"
			and ("if the service runs as %s, %s; otherwise run this command as root"):format(denial.user, remedy)
			or denial.assumed and "unless the service runs as root, " .. remedy or remedy
end

---Adds what is wrong with this node's files and address.
---@param host Host
---@param f Facts?
---@param add AddProblem
function causes.of_host(host, f, add)
	if host.unreadable then
		add("critical", "node", "permission-denied", "cluster state unknown: " .. host.unreadable,
			"run etcd-bootstrap as root or as etcd's user")
	end
	for _, denial in ipairs(host.denied or {}) do
		add(f and f.me.running and "warning" or "critical", denial.path, "permission-denied", describe_denial(denial))
	end
	if host.foreign then
		add("critical", "node", "address-not-local",
			("this node cannot listen on %s, which is not an address of its network interfaces"):format(host.foreign),
			'behind NAT, set the policy key `etcd.listen` to "any" or to a local address. Otherwise correct the provider '
				.. "option `self` or the policy key `etcd.address`")
	end
end

local FAILURES = { refused = "refused", timeout = "dropped", unreachable = "dropped" }

-- Returns how connecting to the "peer" or the "client" port failed.
local function failure(probe, kind)
	return probe.verdict == "refused" and "refused" or FAILURES[probe[kind .. "_connect_error"]]
end

---Returns whether most voters run, but respond only on their peer ports. Quorum shows only on the client port.
---@param f Facts
---@return boolean
function causes.hide_quorum(f)
	local blocked, own = 0, clusters.own(f)
	for _, probe in pairs(f.probes) do
		if probe.cluster_id and probe.verdict ~= "founding" and failure(probe, "client") then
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

-- A node at which both ports fail alike may simply be down. Only a node that has yet to find a cluster reports that.
local function blocked_ports(f, probe)
	local peer, client = failure(probe, "peer"), failure(probe, "client")
	local peer_port, client_port = port(probe.peer_url), port(probe.client_url)
	if not peer_port or not client_port or probe.responder then return nil end
	if peer == client then
		local searching = not f.clusters[1] and f.data_dir.state ~= "member" and f.found ~= "refused"
		return peer and searching and { client_port, peer_port, how = peer } or nil
	end
	if peer == "dropped" or not client then return { peer_port, how = peer } end
	return { client_port, peer and peer_port, how = client }
end

---Adds the ports that a firewall may be blocking, as one problem for the nodes that fail alike.
---@param f Facts
---@param add AddProblem
function causes.of_ports(f, add)
	local groups = {}
	for _, key in ipairs(check.sorted(f.probes)) do
		local probe, instance = f.probes[key], clusters.instance(f.inventory, key)
		local rejects = probe.cluster_id and probe.verdict == "unknown" -- only that counts for this node's own etcd
		local ports = instance and instance.state ~= "dead" and (key ~= f.inventory.self or rejects)
			and blocked_ports(f, probe)
		if ports then
			local id = ("%s %s"):format(ports.how, table.concat(ports, " "))
			groups[id] = groups[id] or { ports = ports, both = { port(probe.client_url), port(probe.peer_url) } }
			table.insert(groups[id], key)
		end
	end
	for _, id in ipairs(check.sorted(groups)) do
		local group = groups[id]
		local ports, nodes = group.ports, table.concat(group, ", ", 1, math.min(#group, 5))
		local detail = ("connections to port%s %s of %s%s %s"):format(ports[2] and "s" or "", table.concat(ports, " and "),
			nodes, group[6] and " and others" or "", ports.how == "refused" and "are refused" or "do not get through")
		local condition = ports.how == "refused" and "if the service is running there, "
			or ports[2] and "unless the node is down, " or ""
		add("warning", "cluster", "port-filtered", detail,
			("%sopen TCP ports %d and %d between the nodes in the firewall or the security group")
				:format(condition, table.unpack(group.both)))
	end
end

return causes
