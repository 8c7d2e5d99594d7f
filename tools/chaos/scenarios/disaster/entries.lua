-- The two entries through which others find the cluster, as the test reads them: the DNS name and the marker.
-- SPDX-License-Identifier: MIT
local dns = require "sdk.dns"
local etcd = require "core.etcd"
local fs = require "core.fs"
local knot = require "spec.support.knot"
local store = require "sdk.store"
local world = require "spec.integration.world"

local entries = {}

local NAME = "etcd.example.com"

---@alias DisasterEntry "name"|"marker"

---@class DisasterEntries
---@field fleet ChaosFleet
---@field server table?  Knot, if the policy registers a name
---@field adopt boolean?  the operator has set that option of the registrar
local Entries = {}
Entries.__index = Entries

local function lookup(self, name, kind)
	return self.server and dns.lookup(name, kind, { server = self.server.address })
end

---(waits) Returns the ID of the cluster that owns an entry, or nil if there is none or it cannot be read.
---@param entry DisasterEntry
---@return string?
function Entries:owner(entry)
	if entry == "marker" then
		local text = world.read(self.fleet.share.directory .. "/marker.json")
		local marker = text and store.decode_marker(text)
		return marker and etcd.hex(marker.cluster_id)
	end
	for _, record in ipairs(lookup(self, "_etcd-bootstrap." .. NAME, "TXT") or {}) do
		local id = record.value:match "cluster=(%x+)"
		if id then return id end
	end
end

---(waits) Returns the addresses that the name resolves to.
---@return table<string, true>
function Entries:addresses()
	local addresses = {}
	for _, record in ipairs(lookup(self, NAME, "A") or {}) do addresses[record.value] = true end
	return addresses
end

---@param node DisasterNode
---@return boolean
function Entries:reachable_from(node)
	return self.server ~= nil and self.fleet.network:reaches(node.address, self.server.host)
end

function Entries:close()
	local _ <close> = self.server
end

---(waits) Starts the DNS server, and adds the entries to the policy, as far as the setup has them.
---@param fleet ChaosFleet
---@param setup DisasterSetup
---@return DisasterEntries
function entries.new(fleet, setup)
	local self, w = setmetatable({ fleet = fleet }, Entries), fleet.world
	w.policy.marker = setup.marker and function(machine)
		return ("file { path = %q }"):format(fleet.share:path(machine.name) .. "/marker.json")
	end
	if not setup.name then return self end
	local dir, address = w.root .. "/dns", fleet.network:host()
	assert(fs.mkdir(dir))
	self.server = knot.start(dir, "", { address = address, wrap = fleet.network:wrap(address) })
	fleet.exempt = address
	world.succeed("chmod", "600", dir .. "/key")
	function w.policy.register()
		return ('{ rfc2136 { server = %q, zone = "example.com", name = %q, key_file = %q, adopt = %s } }')
			:format(self.server.address, NAME, dir .. "/key", self.adopt == true)
	end
	return self
end

return entries
