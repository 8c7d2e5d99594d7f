-- properties.lua - reads what is asked of many virtual machines, a page at a time: what is not wanted of a
-- page is gone before the next one comes, so a vCenter of any size fits into little memory.
-- SPDX-License-Identifier: MIT
local xml = require "core.xml"

local properties = {}

local PAGE = 500 -- machines of one answer; the server may give fewer
local PAGES = 10000 -- after so many something is wrong

-- Only an attribute, which xml.decode does not return, tells this fault from a missing privilege.
local EXPIRED = "<[%w:]*fault%s[^<>]*type=[\"'][%w:]*NotAuthenticated[\"']"

local NIC = {
	network = true, macAddress = true, deviceConfigId = true, ipAddress = { true },
	ipConfig = { ipAddress = { { ipAddress = true, prefixLength = true, state = true } } },
}
-- A property is a text, an option, or a list of options or of network interfaces.
local VALUE = { true, key = true, value = true }
local VALUES = {
	true, key = true, value = true, OptionValue = { { key = true, value = true } }, GuestNicInfo = { NIC },
}

local SPEC = "<specSet><propSet><type>VirtualMachine</type><all>false</all>%s</propSet>%s</specSet>"
	.. "<options><maxObjects>%d</maxObjects></options>"
local VIEW = '<objectSet><obj type="ContainerView">%s</obj><skip>true</skip><selectSet xsi:type="TraversalSpec">'
	.. "<name>all</name><type>ContainerView</type><path>view</path><skip>false</skip></selectSet></objectSet>"
local ONE = '<objectSet><obj type="VirtualMachine">%s</obj><skip>false</skip></objectSet>'

-- All machines below a folder, as `from` of a read -> text | nil, message, code, fault.  The server keeps the view up
-- to date for as long as the session lasts.
---@param kind string?  managed object type of the container; default "Folder"
function properties.below(session, folder, kind)
	if session.views[folder] then return session.views[folder] end
	local body = ('<container type="%s">%s</container><type>VirtualMachine</type><recursive>true</recursive>')
		:format(kind or "Folder", xml.escape(folder))
	local answer, why, code, fault = session:call("viewManager", "CreateContainerView", body, { returnval = true })
	if not answer then return nil, why, code, fault end
	session.views[folder] = VIEW:format(xml.escape(answer.returnval))
	return session.views[folder]
end

-- These machines, by their references.
---@param ids string[]
function properties.these(ids)
	local parts = {}
	for i, id in ipairs(ids) do parts[i] = ONE:format(xml.escape(id)) end
	return table.concat(parts)
end

-- What may not be read of one machine might be what makes it one of those that are looked for.
local function refused(session, id, path, privilege)
	return nil, ("%s: %s lacks the privilege %s on VM %s (property %s); grant this user the Read-only role on that VM")
		:format(session.o.url, session.o.user, privilege, id, path), "denied"
end

-- (waits) Calls each(id, values by path) for every machine; a path that the server cannot read is false
-- -> true | nil, message, code, fault
-- o: from, paths, each, lists (some of the properties are lists), page (machines of one answer)
---@param o {from: string, paths: string[], each: fun(id: string, values: table), lists: boolean?, page: integer?}
function properties.read(session, o)
	local parts = {}
	for i, path in ipairs(o.paths) do parts[i] = "<pathSet>" .. xml.escape(path) .. "</pathSet>" end
	local shape = { returnval = { token = true, objects = { {
		obj = true, propSet = { { name = true, val = o.lists and VALUES or VALUE } },
		missingSet = { { path = true, fault = { fault = { privilegeId = true } } } },
	} } } }
	local method, body = "RetrievePropertiesEx", SPEC:format(table.concat(parts), o.from, o.page or PAGE)
	for _ = 1, PAGES do
		local answer, response, code, fault = session:call("propertyCollector", method, body, shape)
		if not answer then return nil, response, code, fault end
		local page, expired = answer.returnval or { objects = {} }, nil
		for _, object in ipairs(page.objects) do
			local values = {}
			for _, one in ipairs(object.propSet) do values[one.name] = one.val end
			for _, one in ipairs(object.missingSet) do
				if expired == nil then expired = response.body:find(EXPIRED) ~= nil end
				if expired then
					session.fault = "NotAuthenticated"
					return nil, ("%s: cannot read the VMs: the session has expired; if this persists, check the vSphere server's log")
						:format(session.o.url), "auth", session.fault
				end
				local denied = one.fault and one.fault.fault and one.fault.fault.privilegeId
				if denied then return refused(session, object.obj, one.path, denied) end
				values[one.path] = false
			end
			o.each(object.obj, values)
		end
		if not page.token then return true end
		method, body = "ContinueRetrievePropertiesEx", "<token>" .. xml.escape(page.token) .. "</token>"
	end
	return nil, ("%s: the VM listing exceeded %d pages; check the vSphere server's log")
		:format(session.o.url, PAGES), "parse"
end

return properties
