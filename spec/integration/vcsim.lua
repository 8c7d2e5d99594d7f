-- vcsim.lua - a vCenter for one test: govmomi's simulator (tools/go/vcsim) with the machines that the test writes.
-- SPDX-License-Identifier: MIT

local busted = require "busted"
local assert = require "luassert"
local crypto = require "core.crypto"
local http = require "core.http"
local json = require "core.json"
local proc = require "core.proc"
local soap = require "cloud.vsphere.soap"
local world = require "spec.integration.world"

local vcsim = {}
local Vcsim = {}
Vcsim.__index = Vcsim

vcsim.user, vcsim.password = "etcd@vsphere.local", "p<&>\"word"

local last = 0

--- Why there is none here, nil where there is.
function vcsim.missing()
	local tried = proc.run { "vcsim", "-h", timeout = 20 }
	return not tried and "no vcsim here: tools/go/build vcsim makes one" or nil
end

--- A uuid for the machine of that number.
function vcsim.uuid(n)
	return ("4200%04x-aaaa-4000-8000-%012x"):format(n, n)
end

--- Where the next one will be.
function vcsim.next_address()
	return ("%s.%d"):format(world.range(), 200 + (last + 1) % 50)
end

--- Starts one.  o: machines, more, delays, faults as tools/go/vcsim/main.go has them; address; [n] more of its options.
function vcsim.start(o)
	local dir = world.succeed("mktemp", "-d", "-t", "etcd-bootstrap-vcsim.XXXXXX"):gsub("%s+$", "")
	local address = o.address or vcsim.next_address()
	last = last + 1
	for i, machine in ipairs(o.machines) do
		machine.uuid = machine.uuid or vcsim.uuid(i)
		machine.addresses = json.list(machine.addresses or {})
	end
	world.write(dir .. "/machines.json", json.encode {
		machines = json.list(o.machines), more = o.more or 0, faults = json.list(o.faults or {}), delays = o.delays,
	})
	local argv = { "vcsim", "-listen", address .. ":8989", "-user", vcsim.user, "-password", vcsim.password,
		stdout = dir .. "/out", stderr = dir .. "/err" }
	table.move(o, 1, #o, #argv + 1, argv)
	argv[#argv + 1] = dir .. "/machines.json"
	local self = setmetatable({ dir = dir, address = address, server = address .. ":8989", child = assert(proc.spawn(argv)) }, Vcsim)
	world.wait(function() return (world.read(dir .. "/out") or ""):find "^ready\n" or nil, world.read(dir .. "/err") end, 30, "vcsim is ready")
	return self
end

--- Calls a method of a machine, by its number in the list, as its administrator would.
function Vcsim:act(n, method, body)
	local session = soap.open {
		url = "https://" .. self.server .. "/sdk", user = vcsim.user, login = vcsim.password, tls = { verify = false },
		timeout = 20,
	}
	assert(session:begin())
	local answer, why = session:call({ type = "VirtualMachine", id = "vm-" .. 9999 + n }, method, body)
	session:close()
	assert(answer, why)
end

--- The machine is taken out of the inventory.
function Vcsim:unregister(n)
	self:act(n, "PowerOffVM_Task")
	world.wait(function() return pcall(self.act, self, n, "UnregisterVM") end, 10, "machine " .. n .. " is off")
end

--- Calls the Automation API as an administrator, and returns the response's value.
function Vcsim:rest(method, path, body)
	if path ~= "session" then self.session = self.session or self:rest("POST", "session") end
	local response = assert(http.request {
		url = "https://" .. self.server .. "/rest/com/vmware/cis/" .. path, method = method, tls = { verify = false },
		body = json.encode(body or {}), headers = self.session and { ["vmware-api-session-id"] = self.session }
			or { Authorization = "Basic " .. crypto.base64(vcsim.user .. ":" .. vcsim.password) },
	})
	assert(response.status == 200, response.body)
	return (json.decode(response.body) or {}).value
end

--- Creates a tag in an existing category, attaches it to VM number n, and returns its ID.
function Vcsim:attach(n, category_id, name)
	local tag = self:rest("POST", "tagging/tag", { create_spec = { name = name, category_id = category_id } })
	self:rest("POST", "tagging/tag-association?~action=attach-multiple-tags-to-object",
		{ tag_ids = json.list { tag }, object_id = { type = "VirtualMachine", id = "vm-" .. 9999 + n } })
	return tag
end

--- Creates a category and a tag for VM number n. Returns the IDs of the tag and the category.
function Vcsim:tag(n, category, name)
	local id = self:rest("POST", "tagging/category",
		{ create_spec = { name = category, cardinality = "SINGLE", associable_types = json.list {} } })
	return self:attach(n, id, name), id
end

--- What was called since the start, or since the last time that somebody asked.
function Vcsim:calls()
	local text = world.read(self.dir .. "/out"):gsub("^ready\n", "")
	local new = text:sub((self.read or 0) + 1)
	self.read = #text
	return (new:gsub("\n", " "):gsub(" $", ""))
end

function Vcsim:stop()
	self.child:kill "TERM"
	self.child:wait()
	world.succeed("rm", "-rf", self.dir)
end

Vcsim.__close = Vcsim.stop

--- describe, with the tests skipped by name where there is no simulator.
function vcsim.describe(name, body)
	local why = vcsim.missing()
	busted.describe(name, function()
		body(function(what, test)
			busted.it(what, function()
				if why then return busted.pending(why) end
				test()
			end)
		end)
	end)
end

return vcsim
