-- Discovers virtual machines in a vCenter or on a standalone ESXi host.
--
--	vsphere { server = "vc.example.com", user = "etcd@vsphere.local", password_file = "/etc/vsphere.password",
--		environment = "prod", role = "etcd", desired = 3 }
-- SPDX-License-Identifier: MIT
local inventory = require "sdk.inventory"
local log = require "log"
local net = require "net"
local options = require "sdk.options"
local vsphere = require "sdk.vsphere"

local LAG = 15 -- seconds by which a vCenter may trail its hosts

-- Power state to instance state.  A VM that is off still has its disk, so its member is never evicted.  If such VMs
-- never come back in your environment, map poweredOff to "dead".
local STATES = { poweredOn = "live", poweredOff = "unknown", suspended = "unknown" }

---@param vm vsphere.VM
local function state_of(vm)
	if vm.connection_state ~= "connected" then return "unknown" end -- the power state may be stale
	local state = STATES[vm.power_state] or "unknown"
	if state ~= "live" then return state end
	if vm.mismatch then return "leaving" end
	return (vm.addresses.private_v4 or vm.addresses.private_v6) and "live" or "booting" -- until VMware Tools start
end

-- Options ---------------------------------------------------------------------------------------

local function server(value)
	if type(value) ~= "string" or not net.url("https://" .. value) then return "HOST or HOST:PORT, without https://" end
	return nil, "https://" .. value
end

local function endpoint(value)
	if type(value) ~= "string" or not value:find "^https?://[^/?#@]+[%w/._-]*$" then
		return "a URL such as https://HOST/sdk"
	end
end

local function thumbprint(value)
	local digits = type(value) == "string" and value:gsub(":", "") or ""
	if digits:find "%X" or #digits ~= 40 and #digits ~= 64 then return "a SHA-1 or SHA-256 thumbprint (40 or 64 hex "
		.. "digits)" end
	return nil, digits:gsub("%x%x", "%0:"):sub(1, -2)
end

local function by_name(value)
	local words = "a table with only string keys and values, such as { role = \"etcd\" }"
	if type(value) ~= "table" then return words end
	for key, one in pairs(value) do
		if options.text(key) or options.text(one) then return words end
	end
end

local function keys(value)
	local wrong = by_name(value)
	for key, one in pairs(wrong and {} or value) do
		if key ~= "environment" and key ~= "role" or one:find '"' then
			wrong = "a table with only the fields `environment` and `role`, each naming a VM advanced setting"
		end
	end
	return wrong
end

local OPTIONS = {
	server = server, endpoint = endpoint, user = { options.text, needed = true },
	password = { options.text, secret = true }, password_file = options.file,
	ca = options.file, thumbprint = thumbprint, insecure = options.boolean,
	environment = options.text, role = options.text, keys = { keys, default = {} },
	tags = by_name, folder = options.text, name = options.text, network = options.text,
	desired = options.size, self = options.text, timeout = options.seconds, pause = options.seconds_or_none,
}

-- The options as those who ask want them.
local function read(given)
	local o = options.read("vsphere", given, OPTIONS, 3)
	if not (o.server or o.endpoint) then
		error("vsphere: the option `server` or `endpoint` is required; set `server` to the vCenter or ESXi host name", 3)
	end
	if o.password and o.password_file then error("vsphere: set the option `password` or `password_file`, not both", 3) end
	if o.insecure and (o.ca or o.thumbprint) then
		error("vsphere: the option `insecure` cannot be combined with `ca` or `thumbprint`; "
			.. "remove `insecure` to verify the certificate", 3)
	end
	o.extra_config = {}
	for _, name in ipairs { "environment", "role" } do
		if o[name] then o.extra_config[o.keys[name] or "tags_" .. name] = o[name] end
	end
	if not (next(o.extra_config) or o.tags or o.folder or o.name) then
		error("vsphere: a selector is required to find the etcd VMs; "
			.. "set the option `environment`, `role`, `tags`, `folder` or `name`", 3)
	end
	o.url = (o.endpoint or o.server):gsub("/+$", ""):gsub("^(https?://[^/]+)$", "%1/sdk")
	return o
end

-- The list ------------------------------------------------------------------------------------------

-- Whether a machine is the one that the policy calls `self`.
local function is(one, given)
	for _, address in pairs(one.addresses) do
		if address == (net.address(given) or given) then return true end
	end
	return one.id == given or one.tags.uuid == given:lower()
end

-- The id of this machine, as the policy or its uuid tells; nil where an address of its own has to; false where it may
-- be another provider's.
local function self_of(seen, given, part)
	local called
	for _, ref in ipairs(given and options.sorted(seen.machines) or {}) do
		local one = seen.machines[ref]
		-- One that is looked for goes before one that is not: another network may have the same address.
		if is(one, given) and (not called or called.why and not one.why) then called = one end
	end
	if called then return called.id end
	local mine, copy = seen.machines[seen.mine[1]], seen.machines[seen.mine[2]]
	if mine and not copy then return mine.id end
	if part then return false end
	return given
end

-- People call machines by their names, which another folder may use again: there a machine that is none of those looked
-- for goes by its reference.
local function tell_apart(seen)
	local mine, taken, others = {}, {}, {}
	for _, ref in ipairs(seen.mine) do mine[ref] = true end
	for _, ref in ipairs(options.sorted(seen.machines)) do
		local one = seen.machines[ref]
		if one.why and not mine[ref] then table.insert(others, ref) else taken[one.id] = true end
	end
	for _, ref in ipairs(others) do
		local one = seen.machines[ref]
		if taken[one.id] then one.id = ref end
		taken[one.id] = true
	end
end

-- A new member gets the VM's best address. The others are listed too, so that an existing member keeps its own.
---@param vm vsphere.VM
local function instance_of(vm)
	local addresses, others = {}, {}
	for kind, address in pairs(vm.addresses) do
		local ranked = vm.ranked_addresses and vm.ranked_addresses[kind] or { address }
		addresses[kind], others[kind] = ranked[1], ranked[2] and ranked
	end
	return {
		id = vm.name, addresses = addresses, other_addresses = others, state = state_of(vm), why = vm.mismatch,
		tags = { uuid = vm.uuid },
	}
end

-- VMware Tools can omit an address that this node has, as in their first report after a boot.
local function add_local_address(instance, address, network)
	local kind = address:find ":" and "private_v6" or "private_v4"
	if network and not net.inside(address, network) then return end
	local list = instance.other_addresses[kind] or { instance.addresses[kind] }
	for _, listed in ipairs(list) do
		if listed == address then return end
	end
	table.insert(list, address)
	instance.other_addresses[kind] = list
end

-- What `inventory {}` takes.
---@param result vsphere.Result
local function list_of(o, result, ask)
	local seen = { machines = {}, mine = result.own }
	for ref, vm in pairs(result.vms) do seen.machines[ref] = instance_of(vm) end
	local instances, hosts, doubt = {}, {}, nil
	tell_apart(seen)
	for i, ref in ipairs(options.sorted(seen.machines)) do
		local one = seen.machines[ref]
		local host = one.addresses.hostname
		if host and hosts[host] then one.addresses.hostname, hosts[host].hostname = nil, nil end -- an image's own name
		if host then hosts[host] = one.addresses end
		if one.state == "booting" then doubt = ("%s has no address yet from VMware Tools"):format(one.id) end
		instances[i] = one
	end
	if result.unreadable[1] then
		doubt = ("vSphere cannot read the configuration of VM %s; repair or unregister that VM"):format(result.unreadable[1])
	end
	local self = self_of(seen, o.self, ask.part)
	for _, instance in ipairs(instances) do
		if instance.id == self and ask.address then add_local_address(instance, ask.address, o.network) end
	end
	-- Only a member in `forgotten` counts as dead: no VM on the whole server has its name, UUID or address.
	return {
		self = self, instances = instances, desired = o.desired, complete = not doubt, why = doubt,
		gone = "unknown", forgotten = result.deleted, lag = LAG, source = "vsphere",
	}
end

local function warn_if_insecure(o)
	if o.insecure then
		log.warn(("vsphere: with `insecure = true`, the certificate of %s is not verified, so the password can be "
			.. "intercepted. Set the provider option `ca` or `thumbprint` instead"):format(o.url))
	elseif o.url:find "^http:" then
		log.warn(("vsphere: sending the password to %s in clear text; use https in the provider option `endpoint`")
			:format(o.url))
	end
end

-- `warned` is the set of the VMs that have had their warning.
local function warn_of_ties(result, warned)
	for _, ref in ipairs(options.sorted(result.vms)) do
		local vm = result.vms[ref]
		if vm.tied_addresses and not vm.mismatch and not warned[ref] then
			warned[ref] = true
			log.warn(("vsphere: VM %s has several addresses that could be etcd's (%s), and a new member gets the first. "
				.. "To choose, set the provider option `network` to a network name or CIDR that has only one of them")
				:format(vm.name, table.concat(vm.tied_addresses, ", ")))
		end
	end
end

return setmetatable({}, { __call = function(_, given)
	local o = read(given)
	local find, warned, warned_of = vsphere.finder(o, o), false, {}
	return function(ask)
		ask = ask or {}
		if not warned then warn_if_insecure(o) end
		warned = true
		local list
		local result, message, code = find(ask.missing, ask.deadline)
		if result then warn_of_ties(result, warned_of) end
		if result then list, message, code = inventory(list_of(o, result, ask)) end
		return list, message and "vsphere: " .. message, code
	end
end })
