-- The vSphere provider against property faults that the simulator cannot produce (vim25 MissingProperty).
-- SPDX-License-Identifier: MIT
local cleanup = require "util.cleanup"
local clouds = require "spec.providers.clouds"
local scratch = require "spec.support.scratch"
local served = require "spec.providers.served"

local CLOUD, ROLE = clouds.vsphere, 'config.extraConfig["tags_role"]'

local function property(name, value) return ("<propSet><name>%s</name><val>%s</val></propSet>"):format(name, value) end

local function fault(path, kind, detail)
	return ('<missingSet><path>%s</path><fault><fault xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="%s">%s</fault></fault></missingSet>')
		:format(path, kind, detail or "<reason>internal</reason>")
end

-- Returns a response with the healthy VM etcd-1 and a VM etcd-2 that has these properties.
local function page(properties)
	local second = "<objects><obj>vm-2</obj>" .. property("name", "etcd-2") .. properties .. "</objects>"
	return { body = CLOUD.page { { id = "1", name = "etcd-1", address = "10.99.0.1" } }:gsub("</returnval>", second .. "%0") }
end

served.describe("vsphere", function(s)
	local function discover(pages, o)
		o = o or {}
		s.server:say({ with = "<RetrievePropertiesEx ", answers = pages }, table.unpack(CLOUD.others {}))
		local _, list, message = scratch.logged(CLOUD.make { endpoint = s.server.url, self = "etcd-1", name = o.name }, { missing = o.missing })
		cleanup.wait()
		return assert(list, message)
	end
	local uuid = property("config.uuid", "2")

	for case, properties in pairs {
		["has an unreadable role"] = uuid .. fault(ROLE, "SystemError"),
		["is inaccessible"] = property("runtime.connectionState", "inaccessible"),
		["is orphaned and has no configuration"] = property("runtime.connectionState", "orphaned"),
	} do
		it("reports an incomplete list if a VM that may match " .. case, function()
			local list = discover { page(properties) }
			assert.is_false(list.complete)
			assert.matches("etcd%-2", list.why)
			assert.is_true(discover({ page(properties) }, { name = "*-1" }).complete)
		end)
	end

	it("is not held up by a disconnected VM whose cached configuration has no role", function()
		assert.is_true(discover { page(uuid .. property("runtime.connectionState", "disconnected")) }.complete)
	end)

	it("reports no deletion while the addresses of a VM are unreadable", function()
		assert.same({}, discover({ page(uuid .. fault("guest.net", "SystemError")) }, { missing = { { name = "other" } } }).forgotten)
	end)

	it("logs in again if an expired session is reported as a property fault", function()
		assert.is_true(discover { page(fault(ROLE, "NotAuthenticated", "<privilegeId>System.Read</privilegeId>")), page(uuid) }.complete)
	end)
end)
