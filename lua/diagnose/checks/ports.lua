-- Tests each address at which the local etcd listens. The kernel's list of listeners tells a firewall from a closed
-- port.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local certificates = require "etcd.certificates"
local connection = require "diagnose.connection"
local duration = require "util.duration"
local fork = require "util.fork"
local identity = require "facts.identity"
local launches = require "launch.launches"
local overrides = require "etcd.overrides"
local sockets = require "util.sockets"
local tables = require "util.tables"
local task = require "util.task"

---@class PortMeasurement : Connection
---@field url string
---@field kind "peer"|"client"
---@field listens boolean  before and after the attempt
---@field queued integer  connections that wait to be accepted
---@field owner {pid: integer, name: string}?  if etcd is not running
---@field foreign boolean?  no interface has the address, and it does not respond
---@field own boolean  it is this node's advertised address, rather than a floating one

local ports = { name = "port" }

local SETTINGS = { { "peer", "listen-peer-urls" }, { "client", "listen-client-urls" },
	{ "client", "listen-client-http-urls" } }
local LOOPBACK = { ["0.0.0.0"] = "127.0.0.1", ["::"] = "::1", localhost = "127.0.0.1" }
local SLOW = 0.5 -- seconds
local EXTREME = 2 -- seconds; two default election timeouts, since TLS can take this command one on an overloaded node

-- Returns the value of a setting in the launch of a running etcd, and otherwise in the policy.
local function listed(run, f, name)
	local launch = (f.me.running or f.data_dir.locked) and launches.read(run.state).running
	if launch then return overrides.of_launch(launch, name) end
	local peers, clients = identity.listen(run.policy, f)
	local own = name == "listen-peer-urls" and peers or name == "listen-client-urls" and clients
	return overrides.setting(run.policy, name) or own and table.concat(own, ",")
end

-- A wildcard stands for this node's own address or, behind NAT, for loopback.
local function addresses(run, f)
	local list, own = {}, f.me.own or net.address(f.me.address)
	local function add(kind, url, host)
		local text = host and net.address(host) and net.join(url.scheme, host, url.port)
		if text and not tables.find(list, "url", text) then
			table.insert(list, { kind = kind, url = text, host = host, port = url.port, own = host == own })
		end
	end
	for _, setting in ipairs(SETTINGS) do
		for text in tostring(listed(run, f, setting[2]) or ""):gmatch "[^,]+" do
			local url = net.url(text) or {}
			local wildcard = url.host == "0.0.0.0" or url.host == "::"
			add(setting[1], url, wildcard and identity.is_local(own) and own or LOOPBACK[url.host] or url.host)
		end
	end
	return list
end

---@param input CheckInput
---@return PortMeasurement[]
function ports.measure(input)
	local f, files = input.facts, input.run.policy.etcd.tls
	local list, listeners = f.me.address and addresses(input.run, f) or {}, sockets.listeners()
	return assert(task.map(list, function(address)
		local listener = tables.filter(listeners, function(one) return sockets.serves(one, address) end)[1]
		local lookup = listener and not (f.me.running or f.data_dir.locked)
			and task.spawn(task.within, input.timeout, fork.call, "/proc", sockets.owner, listener, "")
		local found, is_local = {}, identity.is_local(address.host) or address.host == "::1"
		if is_local or address.own and listener then -- a route of the type local needs no interface
			-- A certificate need not name every listen address, and the response is not used.
			local credentials = address.kind == "peer" and certificates.for_peers(files) or certificates.for_clients(files)
			credentials.verify = false
			found = connection.try(address.url, credentials, input.timeout)
		end
		---@cast found PortMeasurement
		found.own, found.foreign = address.own, not is_local and (found.outcome or "dropped") == "dropped"
		local after = listener and tables.find(sockets.listeners(), "inode", listener.inode)
		found.url, found.kind, found.listens, found.queued = address.url, address.kind, after ~= nil,
			after and math.max(listener.queued, after.queued) or 0
		if listener and not after and found.outcome ~= "responded" then found.outcome = "closed" end
		if lookup then
			local pid, name = lookup:join()
			found.owner = pid and { pid = pid, name = name }
		end
		return found
	end))
end

local OUTCOMES = { refused = "connection refused", dropped = "the connection times out",
	silent = "connected, but no response", closed = "the listener closed during the test" }

-- The service's own processes may hold a port at any moment, so one of those counts only once etcd has found it in use.
local function intruder(port, view)
	local exit = (view.facts.supervisor or {}).last_exit or (view.facts.host.unit or {}).exit or {}
	local owner, conflict = port.owner, exit.class == "port" and not exit.recovered
	if not owner or owner.name:find "^etcd%-boot" or view.facts.data_dir.state == "hidden" then return nil end
	return (conflict or not owner.name:find "^etcd") and owner or nil
end

-- Returns whether a packet filter must be involved: the kernel refuses a closed port at once, and accepts at an open
-- one unless its queue is full.
local function is_filtered(port)
	return port.outcome == "dropped" and port.queued == 0 or port.outcome == "refused" and port.listens
end

-- The tests of the CPU and the disk may show why a port is slow, so this one names no cause.
local function judge_time(port, view)
	local detail = (port.outcome == "responded" and "response in " or "connected in ") .. duration.measured(port.seconds)
	if port.seconds <= SLOW then return view.ok("port", port.url, detail) end
	local report = port.seconds < EXTREME and view.unusual or view.fail
	report("port", port.url, detail .. ", which includes this command's own work")
end

local function judge_port(port, view, filtered, taken)
	local owner = intruder(port, view)
	if owner then
		local detail = ("%s (process %d) is listening there"):format(owner.name, owner.pid)
		if not tables.find(taken, "pid", owner.pid) then
			table.insert(taken, { pid = owner.pid, name = owner.name, url = port.url })
		end
		return view.fail("port", port.url, detail)
	elseif port.foreign then
		local fails = port.own and (view.facts.host.foreign or port.listens)
		return (fails and view.fail or view.skip)("port", port.url, "no network interface has that address")
	elseif port.outcome == "responded" or port.outcome == "broken" then
		local failure = view.tls_error(view.facts.me.peer_urls[1], port.kind)
		if failure then return view.fail("port", port.url, "connected, but TLS fails: " .. failure) end
		return judge_time(port, view)
	elseif port.outcome == "refused" and not port.listens then
		return view.skip("port", port.url, "connection refused, as nothing listens there"
			.. (view.running and " in this network namespace" or " while etcd is not running"))
	end
	local outcome = port.outcome == "dropped" and port.code == "unreachable" and port.error or OUTCOMES[port.outcome]
	view.fail("port", port.url, outcome .. (is_filtered(port) and port.listens and ", although a process "
		.. "listens there" or port.queued > 0 and ("; connections that wait to be accepted: %d"):format(port.queued) or ""))
	if is_filtered(port) then table.insert(filtered, port) end
end

local function blame_filter(filtered, view)
	local urls, numbers = {}, {}
	for i, port in ipairs(filtered) do
		local number = net.url(port.url).port
		urls[i], numbers[#numbers + 1] = port.url, not tables.contains(numbers, number) and number or nil
	end
	view.blame { stage = "node", replaces = { "port-filtered" },
		detail = ("a firewall on this node %s connections to %s"):format(
			filtered[1].code == "timeout" and "drops" or "rejects", table.concat(urls, ", ")),
		advice = ("allow TCP port%s %s in this node's firewall; `nft list ruleset` or `iptables-save` shows its rules")
			:format(numbers[2] and "s" or "", table.concat(numbers, " and ")) }
end

---@param measured PortMeasurement[]
---@param view CheckView
function ports.judge(measured, view)
	if view.standby or not measured[1] then
		return view.skip("port", nil, view.standby and "this node is a standby" or "this node's address is unknown")
	end
	local filtered, taken = {}, {}
	for _, port in ipairs(measured) do judge_port(port, view, filtered, taken) end
	for _, owner in ipairs(taken) do
		view.blame { stage = "node",
			detail = ("etcd cannot listen at %s, because %s (process %d) does"):format(owner.url, owner.name, owner.pid),
			advice = ("stop that process and disable its unit, or move it to another port; `ps -o unit,args %d` shows what it "
				.. "is"):format(owner.pid) }
	end
	if filtered[1] then blame_filter(filtered, view) end
	local lost = tables.filter(measured, function(port) return port.foreign and port.own and port.listens end)[1]
	if lost then
		view.blame { stage = "node", replaces = { "address-not-local" },
			advice = { "bring the interface up, or give it that address again", "If the node has a new address for good, "
				.. "correct the policy key `discover` on every node, and restart the service here" },
			detail = ("etcd listens at %s, but no active network interface has that address"):format(lost.url) }
	end
end

return ports
