-- The network of one seed: a network namespace per address, on a bridge inside the private namespace that
-- runner.lua creates. A cut is a set of packet filters. The test itself is on the bridge, and is never cut off.
-- Without namespaces the nodes use 127.x addresses, and a cut has no effect.
-- SPDX-License-Identifier: MIT
local lists = require "tools.chaos.lists"
local proc = require "core.proc"
local world = require "spec.integration.world"

local network = {}

local SERVER_PORTS = "1-32767" -- clients use higher ones

---Blocks the connections between the addresses in its list part and others.
---@class ChaosCut
---@field [integer] string
---@field to string[]?  the other side; by default every other address, including later ones
---@field except string?  an address that is not on the other side
---@field one_way boolean?  the other side can still connect to these addresses
---@field inbound boolean?  with `one_way`, it is the other side that cannot connect
---@field ports integer[]?  only connections to these ports
---@field reject boolean?  connections are refused; by default packets are dropped
---@field permanent boolean?  `heal` leaves it in place

---@class ChaosNetwork
---@field private boolean  there are namespaces
---@field root string
---@field range string  the first three bytes of every address
---@field hosts table<string, {holder: table, rules: string}>  by address
---@field cuts table<ChaosCut, true>
---@field last integer
local Network = {}
Network.__index = Network

local function sh(format, ...)
	return world.succeed("sh", "-ec", format:format(...))
end

local function blocks(cut, client, server)
	local function crosses(inner, outer)
		return lists.contains(cut, inner) and not lists.contains(cut, outer) and outer ~= cut.except
			and (not cut.to or lists.contains(cut.to, outer))
	end
	if not cut.one_way then return crosses(client, server) or crosses(server, client) end
	if cut.inbound then return crosses(server, client) end
	return crosses(client, server)
end

local function rules_of(self, address)
	local rules = {}
	for cut in pairs(self.cuts) do
		local ports = cut.ports and ("{ %s }"):format(table.concat(cut.ports, ", ")) or SERVER_PORTS
		for other in pairs(self.hosts) do
			if blocks(cut, other, address) then
				local verdict = cut.reject and "reject with tcp reset" or "drop"
				table.insert(rules, ("ip saddr %s tcp dport %s %s"):format(other, ports, verdict))
				table.insert(rules, ("ip saddr %s udp dport %s drop"):format(other, ports))
			end
			if blocks(cut, address, other) and not cut.reject then -- what a server sends on an open connection
				table.insert(rules, ("ip saddr %s tcp sport %s drop"):format(other, ports))
			end
		end
	end
	table.sort(rules)
	return table.concat(rules, "\n")
end

-- Tasks may call this concurrently, so it repeats until each host has the current rules.
local function apply(self, address, host)
	local rules = rules_of(self, address)
	if rules == host.rules then return end
	world.succeed("nsenter", "-t", tostring(host.holder.pid), "-n", "nft",
		("flush ruleset\ntable ip cut {\nchain input {\ntype filter hook input priority 0\n%s\n}\n}"):format(rules))
	host.rules = rules
	return apply(self, address, host)
end

local function apply_all(self)
	for i = 1, self.last do
		local address = self.range .. "." .. i
		if self.hosts[address] then apply(self, address, self.hosts[address]) end
	end
end

---(waits) Creates a host, and returns its address.
---@return string
function Network:host()
	self.last = self.last + 1
	local number, address = self.last, self.range .. "." .. self.last
	if not self.private then return address end
	local ready = ("%s/host-%d"):format(self.root, number)
	local holder = assert(proc.spawn { "unshare", "-n", "sh", "-c", "echo up && exec sleep infinity", stdout = ready })
	world.wait(function() return (world.read(ready) or "") ~= "" end, 10, "a network namespace exists", 0.005)
	sh("ip link add v%d master br0 up type veth peer name eth0 netns %d\n"
		.. "printf 'link set lo up\naddr add %s/16 dev eth0\nlink set eth0 up\n' | nsenter -t %d -n ip -batch -",
		number, holder.pid, address, holder.pid)
	self.hosts[address] = { holder = holder, rules = "" }
	apply_all(self)
	return address
end

---Gives an address a host name that every node can resolve. Returns nil without namespaces.
---@param name string
---@param address string
---@return string?
function Network:called(name, address)
	if not self.private then return nil end
	local file <close> = assert(io.open(self.root .. "/hosts", "a"))
	assert(file:write(("%s %s.test\n"):format(address, name)))
	return name .. ".test"
end

---Returns the arguments that make a command run on the host with this address.
---@param address string
---@return string[]
function Network:wrap(address)
	local host = self.hosts[address]
	return host and { "nsenter", "-t", tostring(host.holder.pid), "-n" } or {}
end

---(waits) Adds a cut, and returns it for `mend`. Cuts may overlap.
---@param cut ChaosCut
---@return ChaosCut
function Network:cut(cut)
	self.cuts[cut] = true
	apply_all(self)
	return cut
end

---(waits) Removes a cut.
---@param cut ChaosCut?
function Network:mend(cut)
	if cut then self.cuts[cut] = nil end
	apply_all(self)
end

---(waits) Removes every cut that is not permanent.
function Network:heal()
	for cut in pairs(self.cuts) do self.cuts[cut] = cut.permanent or nil end
	apply_all(self)
end

---Returns whether no cut blocks any connection from one address to another.
---@param client string
---@param server string
---@return boolean
function Network:reaches(client, server)
	for cut in pairs(self.private and self.cuts or {}) do
		if blocks(cut, client, server) then return false end
	end
	return true
end

---Returns what happens to connections from one address to another, for those of the ports that are blocked.
---@param client string
---@param server string
---@param ports integer[]
---@return table<integer, "drop"|"reject">
function Network:blocked(client, server, ports)
	local verdicts = {}
	for cut in pairs(self.private and self.cuts or {}) do
		for _, port in ipairs(blocks(cut, client, server) and (cut.ports or ports) or {}) do
			verdicts[port] = cut.reject and "reject" or verdicts[port] or "drop"
		end
	end
	return verdicts
end

function Network:close()
	for _, host in pairs(self.hosts) do
		host.holder:kill "KILL"
		host.holder:wait()
	end
	if self.private then sh "umount /etc/hosts" end
end

---(waits) A process has one network.
---@param root string  a directory for its files
---@param range string  the first three bytes of the addresses if there are no namespaces
---@param options {private: boolean}?  whether this process has its own namespaces; by default, if runner.lua says so
---@return ChaosNetwork
function network.new(root, range, options)
	local private = options and options.private or os.getenv "CHAOS_PRIVATE" == "1"
	if private then
		-- A bridge takes the lowest MAC address of its ports unless it has its own, which would leave ARP entries stale.
		sh "ip link set lo up; ip link add br0 address 02:00:00:00:00:01 up type bridge; ip addr add 10.77.255.254/16 dev br0"
		sh("cp /etc/hosts %s/hosts; mount --bind %s/hosts /etc/hosts", root, root)
	end
	return setmetatable({ private = private, root = root, range = private and "10.77.0" or range, hosts = {}, cuts = {},
		last = 0 }, Network)
end

return network
