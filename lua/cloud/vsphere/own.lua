-- own.lua - which virtual machine this is, by what its firmware says.  Only root may read it.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"

local own = {}

local DMI = "/sys/class/dmi/id/"

local function uuid(digits)
	if #digits ~= 32 then return nil end
	return (digits:gsub("^(" .. ("."):rep(8) .. ")(....)(....)(....)", "%1-%2-%3-%4-"))
end

-- The uuids that vSphere may know a machine by.  Its serial number is one, as "VMware-42 0e 3f 74 ...-77 36 ...";
-- the firmware's own has the first three groups turned round since hardware version 13.  Pure.
---@param serial string?  product_serial
---@param product string?  product_uuid
---@return string[]
function own.uuids(serial, product)
	local digits = (serial or ""):lower():match "^vmware%-([%x%s-]+)$"
	local exact = digits and uuid((digits:gsub("%X", "")))
	if exact then return { exact } end
	local plain = uuid(((product or ""):lower():gsub("%X", "")))
	if not plain then return {} end
	local turned = plain:gsub("^(..)(..)(..)(..)%-(..)(..)%-(..)(..)", "%4%3%2%1-%6%5-%8%7")
	return { plain, turned }
end

-- Those of this machine, none where they cannot be read.
---@return string[]
function own.read()
	return own.uuids(fs.read(DMI .. "product_serial"), fs.read(DMI .. "product_uuid"))
end

return own
