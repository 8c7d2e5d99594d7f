-- causes.lua - the problems outside etcd that no plan explains: permissions, disks, addresses and ports. Pure.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local check = require "util.check"
local clusters = require "facts.clusters"
local shell = require "util.shell"
local tables = require "util.tables"

local causes = {}

---The codes of these problems.
causes.CODES = tables.set("permission-denied disk-full address-not-local port-filtered port-closed "
	.. "certificate-expiring certificate-invalid")

local MAX_NAMES = 5
local BOOT_TIME = 120 -- seconds after its launch in which an instance may have no network yet

---Sorts a list of names, and joins the first few.
---@param list string[]
---@return string
function causes.names(list)
	table.sort(list)
	return table.concat(list, ", ", 1, math.min(#list, MAX_NAMES)) .. (#list > MAX_NAMES and ", and others" or "")
end

---@param denial Denial
local function describe_denial(denial)
	if denial.read_only then
		return denial.path .. " is on a read-only file system", "mount that volume for writing"
	elseif denial.not_file then
		return ("the lock %s, which belongs to %s, is not a regular file"):format(denial.path, denial.owner), "move it away"
	end
	local remedy = not denial.directory and ("give user %s access to %s"):format(denial.user, denial.wanted)
		or denial.owner == denial.user and ("run `chmod -R u+rwX %s`"):format(shell.path(denial.directory))
		or ("run `chown -R %s %s`"):format(denial.user, shell.path(denial.directory))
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
		local detail, advice = describe_denial(denial)
		add(f and f.me.running and "warning" or "critical", denial.path, "permission-denied",
			(denial.backups and "backups fail: " or "") .. detail, advice).backups = denial.backups
	end
	if host.full then
		add(f and f.me.running and "warning" or "critical", host.full, "disk-full",
			("the disk of %s is full: there is no space left for etcd's next WAL file, which takes 64 MB"):format(host.full),
			"enlarge that volume, or free space on it. Do not delete anything in `member`")
	end
	if host.foreign then
		add("critical", "node", "address-not-local",
			("this node cannot listen on %s, which no active network interface has"):format(host.foreign),
			'behind NAT, set the policy key `etcd.listen` to "any" or to a local address. Otherwise correct the provider '
				.. "option `self` or the policy key `etcd.address`, or bring the interface up if it is down")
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
-- One refused port counts only if etcd responds on the other, since a waiting supervisor opens only the peer port.
local function blocked_ports(f, probe)
	local peer, client = failure(probe, "peer"), failure(probe, "client")
	local peer_port, client_port = port(probe.peer_url), port(probe.client_url)
	if not peer_port or not client_port or probe.responder then return nil end
	if peer == client then
		local searching = not f.clusters[1] and f.data_dir.state ~= "member" and f.found ~= "refused"
		return peer and searching and { client_port, peer_port, how = peer } or nil
	end
	local how = (peer == "dropped" or client == "dropped") and "dropped" or "refused"
	if how == "refused" and (not probe.cluster_id or f.maintenance) then return nil end
	return { peer == how and peer_port or client_port, how = how }
end

local FIREWALL = "open TCP ports %d and %d between the nodes in the firewall or the security group"

-- By how the connections fail, and then by the number of ports. The likelier cause comes first.
local PORT_ADVICE = {
	refused = {
		"etcd responds on its other port. Unless it is just stopping, or listens on another address, " .. FIREWALL,
		"start the service, with the same instance list, on NODES and wherever else it is stopped. If it is running, check "
			.. "that it uses TCP ports %d and %d (the policy keys etcd.client_port and etcd.peer_port), and that no firewall "
			.. "rejects them",
	},
	dropped = { FIREWALL, "unless the node is down, " .. FIREWALL },
}

local function add_ports(f, group, add)
	local ports = group.ports
	local refused, hidden = ports.how == "refused", causes.hide_quorum(f)
	local detail = ("connections to port%s %s of %s %s%s"):format(ports[2] and "s" or "", table.concat(ports, " and "),
		causes.names(group), refused and "are refused" or "do not get through",
		hidden and ", so this node cannot tell whether the cluster has quorum" or "")
	local advice = PORT_ADVICE[ports.how][#ports]:format(table.unpack(group.both))
		:gsub("NODES", { NODES = causes.names(group) })
	local problem = add(hidden and "critical" or "warning", "cluster", refused and ports[2] and "port-closed"
		or "port-filtered", detail, advice)
	-- One port also fails for a moment when its listener closes, or when this process is starved.
	problem.transient = not ports[2]
	problem.expected = refused or problem.transient or not group.booted
end

---Adds the ports to which this node cannot connect, as one problem for the nodes that fail alike.
---@param f Facts
---@param add AddProblem
---@return table<string, true>  the peer URLs of those nodes
function causes.of_ports(f, add)
	local groups, blocked = {}, {}
	for _, key in ipairs(check.sorted(f.probes)) do
		local probe, instance = f.probes[key], clusters.instance(f.inventory, key)
		local other = instance and instance.state ~= "dead" and key ~= f.inventory.self
		local rejects = probe.cluster_id and (probe.verdict == "unknown" or causes.hide_quorum(f))
		local ports = (other or rejects) and blocked_ports(f, probe)
		if ports then
			local id = ("%s %s"):format(ports.how, table.concat(ports, " "))
			local group = groups[id] or { ports = ports, both = { port(probe.client_url), port(probe.peer_url) } }
			group.booted = group.booted or not instance or instance.state ~= "booting" and f.now > instance.launched + BOOT_TIME
			group[#group + 1], groups[id], blocked[probe.peer_url] = key, group, true
		end
	end
	for _, id in ipairs(check.sorted(groups)) do add_ports(f, groups[id], add) end
	return blocked
end

return causes
