-- gone.lua - what became of members whose machines do not run, or are not among those that are looked for: all of
-- the server's machines are searched by name, by address, and by the uuid that a member's name may hold.  Who is
-- not found is forgotten; no machine is taken for dead because it is off or has lost its marks.
-- SPDX-License-Identifier: MIT
local member_name = require "util.member_name"
local net = require "core.net"
local properties = require "cloud.vsphere.properties"
local selection = require "cloud.vsphere.selection"

local gone = {}

local PATHS = { "name", "config.uuid", "config.template", "runtime.powerState", "guest.ipAddress", "guest.net" }
local UUID = ("%x"):rep(8) .. "%-" .. (("%x"):rep(4) .. "%-"):rep(3) .. ("%x"):rep(12)

-- What a member's machine may be known by.
local function marks_of(member)
	local marks = { member.name, member.name:lower():match(UUID) }
	for _, url in ipairs(member.peer_urls or {}) do
		local parsed = net.url(url)
		marks[#marks + 1] = parsed and parsed.host
	end
	return marks
end

-- What a machine is known by: its uuid, its name, and its addresses on every network, but for this machine's: it may
-- have got them from one that is gone.
local function marks_in(values, plan, is_mine)
	local marks, other = { (values["config.uuid"] or ""):lower() }, selection.of_others(plan, values)
	-- One of that name in another environment is another group's.
	if not other then table.insert(marks, values.name or "") end
	if is_mine or not other and plan.self and values.name == plan.self then return marks end
	table.insert(marks, values["guest.ipAddress"] or "")
	for _, nic in ipairs(type(values["guest.net"]) == "table" and values["guest.net"].GuestNicInfo or {}) do
		for _, address in ipairs(nic.ipAddress) do table.insert(marks, net.address(address) or address) end
	end
	return marks
end

-- Returns whether the member's name or host name was derived from this VM's name.  A member name with a UUID belongs to
-- that VM alone, and not to a replacement of the same name.
local function named_after(member, values)
	if not values.name or values["config.template"] == "true" or member.name:lower():find(UUID) then return false end
	local vm = { has_address = values["runtime.powerState"] == "poweredOn" and (values["guest.ipAddress"] or "") ~= "" }
	for _, url in ipairs(member.peer_urls or {}) do
		if url:lower():match "//(%a[^.:]*)" == values.name:lower() then return true end
	end
	return member_name.contains(member.name, values.name, vm)
end

-- (waits) o: from (all machines), missing (of the provider's ask), plan (what is looked for), self (this machine's
-- reference, where there is one and only one)
-- -> {known: string[] references, forgotten: string[] names} | nil, message, code, fault
function gone.find(session, o)
	local found, by_mark, names = { known = {}, forgotten = {} }, {}, {}
	for _, member in ipairs(o.missing) do
		names[member.name] = member.name ~= "" or nil
		for _, mark in ipairs(marks_of(member)) do
			by_mark[mark] = by_mark[mark] or {}
			table.insert(by_mark[mark], member.name)
		end
	end
	by_mark[""] = nil
	if not next(by_mark) then return found end
	local unread = false
	local paths = table.move(selection.paths(o.plan), 1, 100, #PATHS + 1, { table.unpack(PATHS) })
	local fine, why, code, fault = properties.read(session, {
		from = o.from, paths = paths, lists = true, each = function(id, values)
			-- Its host or its datastore is silent, and it may be any of them.
			unread = unread or (values["config.uuid"] or "") == ""
			for _, path in ipairs(PATHS) do unread = unread or values[path] == false end
			local matters = false
			local is_self = id == o.self or values.name == o.plan.self
			for _, member in ipairs((is_self or selection.of_others(o.plan, values)) and {} or o.missing) do
				if named_after(member, values) then matters, names[member.name] = true, nil end
			end
			for _, mark in ipairs(marks_in(values, o.plan, id == o.self)) do
				for _, name in ipairs(by_mark[mark] or {}) do matters, names[name] = true, nil end
			end
			if matters then found.known[#found.known + 1] = id end
		end,
	})
	if not fine then return nil, why, code, fault end
	for name in pairs(unread and {} or names) do table.insert(found.forgotten, name) end
	table.sort(found.forgotten)
	return found
end

return gone
