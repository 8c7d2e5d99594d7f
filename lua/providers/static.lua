-- static.lua - the machines are the ones that a person wrote down, in the policy or in a JSON file.
--
--	static { "10.0.0.11", { id = "b", address = "10.0.0.12", state = "dead" }, self = "b" }
--	static { file = "/etc/machines.json", self = "b" }      read again each turn
-- SPDX-License-Identifier: MIT
local apart = require "util.fork"
local check = require "util.check"
local fs = require "core.fs"
local inventory = require "sdk.inventory"

local DEFAULTS = { complete = true, gone = "dead", lag = 0, source = "static" }

local function machine(value)
	if type(value) ~= "string" and type(value) ~= "table" then return "a machine, which is an address or a table," end
	return nil, type(value) == "string" and { address = value } or value
end

local OPTIONS = { machine, self = check.text, desired = inventory.desired, file = check.text }

local function options(given)
	local o = check.read("static", given, OPTIONS, 3)
	if o.file and #o > 0 then
		error("static: either `file = PATH` or a list of machines", 3)
	elseif not o.file and #o == 0 then
		error("static: no machine is listed", 3)
	end
	return o
end

-- Machines that stand in the policy itself are wrong in the policy.
local function check_list(o)
	local instances, why = inventory.instances(table.move(o, 1, #o, 1, {}))
	if not instances then error("static: " .. why, 3) end
	for _, one in ipairs(instances) do
		if o.self == one.id then return end
	end
	if o.self then error(("static: self = %q, but no such machine is listed"):format(o.self), 3) end
end

local function whole(o, inv, why, code)
	if not inv then return nil, "static: " .. why, code end
	inv.desired = inv.desired or o.desired or inventory.count(inv.instances)
	return inv
end

-- (waits) The file may be on a disk of another machine, which holds up no machine with intact data.
local function from_file(o, ask)
	local text, why, code = apart.call(o.file, fs.read, o.file)
	if not text then return nil, "static: " .. why, code end
	local inv
	inv, why, code = inventory.decode(text, {
		self = inventory.own(o.self, ask), complete = true, gone = "dead", lag = 0, source = "static",
	})
	return whole(o, inv, why and o.file .. ": " .. why, code)
end

local function from_list(o, ask)
	local t = { self = inventory.own(o.self, ask), desired = o.desired, instances = table.move(o, 1, #o, 1, {}) }
	for key, value in pairs(DEFAULTS) do t[key] = value end
	return whole(o, inventory.make(t))
end

return setmetatable({}, {
	__call = function(_, given)
		local o = options(given)
		if o.file then return function(ask) return from_file(o, ask) end end
		check_list(o)
		return function(ask) return from_list(o, ask) end
	end,
})
