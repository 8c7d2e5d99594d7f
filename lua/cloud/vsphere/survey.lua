-- survey.lua - asks a server for the machines that matter: those that are looked for, this one, and those of
-- members whose machines are missing.  What makes a machine one of them is read of all, the rest of those alone.
-- SPDX-License-Identifier: MIT
local gone = require "cloud.vsphere.gone"
local machine = require "cloud.vsphere.machine"
local net = require "core.net"
local own = require "cloud.vsphere.own"
local properties = require "cloud.vsphere.properties"
local selection = require "cloud.vsphere.selection"
local tables = require "util.tables"
local tags = require "cloud.vsphere.tags"
local tasks = require "util.task"
local xml = require "core.xml"

local survey = {}

local FEW = 100 -- machines of one answer, where each comes with its whole extra configuration

-- All machines below the folder that an inventory path such as "/DC1/vm/etcd" leads to.
local function below(session, path)
	local body = "<inventoryPath>" .. xml.escape(path) .. "</inventoryPath>"
	local answer, response, code = session:call("searchIndex", "FindByInventoryPath", body, { returnval = true })
	if not answer then return nil, response, code end
	if not answer.returnval then
		return nil, ("%s: folder %q does not exist or is not visible to %s; "
			.. "set the provider option `folder` to an inventory path such as /DC1/vm/etcd")
			:format(session.o.url, path, session.o.user), "missing"
	end
	-- The path may lead to a datacenter or a cluster.  The type is an attribute, which xml.decode does not return.
	return properties.below(session, answer.returnval, response.body:match "returnval[^<>]-%stype=[\"'](%w+)")
end

-- Returns { chosen, uncertain }: the set of VMs that match, and selection.uncertain of the others, by reference.
local function choose(session, o, from, bearers)
	local chosen, uncertain, refused, answered = {}, {}, false, false
	local paths = selection.paths(o)
	if next(o.options) then table.insert(paths, "runtime.connectionState") end
	local fine, why, code, fault = properties.read(session, {
		from = from, paths = paths, lists = o.unkeyed, page = o.unkeyed and FEW, each = function(id, values)
			if selection.refused(o, values) then
				refused = true
			elseif (values["runtime.connectionState"] or "connected") == "connected" then
				answered = true
			end
			if bearers and not bearers[id] then return end
			if selection.unfit(o, values) then uncertain[id] = selection.uncertain(o, values) else chosen[id] = true end
		end,
	})
	local unkeyed = fault == "InvalidProperty" or refused and not answered -- one alone may have no configuration
	if o.unkeyed or not unkeyed then return fine and { chosen = chosen, uncertain = uncertain }, why, code end
	o.unkeyed = true
	return choose(session, o, from, bearers)
end

-- References of what may be this machine, by uuid or address: a uuid may have been copied with its machine.
local function find_self(session, given)
	local found, address = {}, given and net.address(given)
	local texts = given and { address or given:match "^%x[%x-]+%x$" } or own.read()
	for _, text in ipairs(texts) do
		local method = address and "FindAllByIp" or "FindAllByUuid"
		local body = (address and "<ip>%s</ip><vmSearch>true</vmSearch>"
			or "<uuid>%s</uuid><vmSearch>true</vmSearch><instanceUuid>false</instanceUuid>"):format(xml.escape(text))
		local answer, why, code = session:call("searchIndex", method, body, { returnval = { true } })
		if not answer then return nil, why, code end
		table.move(answer.returnval, 1, #answer.returnval, #found + 1, found)
	end
	return found
end

-- What is known of these machines, as vsphere.VM, by reference; templates are none.
local function describe(session, o, ids, chosen)
	local found, paths = {}, selection.paths(o)
	if not ids[1] then return found end
	table.move(machine.paths, 1, #machine.paths, #paths + 1, paths)
	local fine, why, code = properties.read(session, {
		from = properties.these(ids), paths = paths, lists = true, each = function(id, values)
			local other = not chosen[id]
				and (selection.unfit(o, values) or "does not match the provider option `folder` or `tags`") or nil
			found[id] = values["config.template"] ~= "true" and machine.describe(id, values, o.network, other) or nil
		end,
	})
	return fine and found, why, code
end

-- References of all that are to be described.  A copy of this machine's uuid does not matter where one is chosen.
local function relevant(chosen, mine, known)
	local all, listed = {}, false
	for id in pairs(chosen) do all[id] = true end
	for _, id in ipairs(mine) do listed = listed or chosen[id] end
	for _, id in ipairs(listed and {} or mine) do all[id] = true end
	for _, id in ipairs(known) do all[id] = true end
	return tables.sorted(all)
end

-- (waits) o: options (values of the extra configuration by key), name (a pattern), folder, tags, network, self;
-- unkeyed is set where the server turns out to know no paths with a key.
-- -> vsphere.Result | nil, message, code
---@param missing Member[]
function survey.read(session, o, missing)
	local got, why, code = tasks.all(
		function() return properties.below(session, session.content.rootFolder) end,
		function()
			if o.folder then return below(session, o.folder) end
			return false
		end,
		function()
			if o.tags then return tags.bearers(session, o.tags) end
			return false
		end,
		function() return find_self(session, o.self) end)
	if not got then return nil, why, code end
	local all, folder, bearers, mine = table.unpack(got)
	got, why, code = tasks.all(
		function() return choose(session, o, folder or all, bearers) end,
		function()
			return gone.find(session, { from = all, missing = missing, plan = o, self = not mine[2] and mine[1] or nil })
		end)
	if not got then return nil, why, code end
	local scan, lost = table.unpack(got)
	got, why, code = tasks.all(
		function() return describe(session, o, relevant(scan.chosen, mine, lost.known), scan.chosen) end,
		function() return describe(session, o, tables.sorted(scan.uncertain), scan.chosen) end)
	if not got then return nil, why, code end
	local vms, unreadable = got[1], {}
	for id, vm in pairs(got[2]) do
		if scan.uncertain[id] == "fault" or scan.uncertain[id] and vm.uuid == "" then
			table.insert(unreadable, vm.name)
			-- An unreadable role is not a removed role: this node must not conclude that it should leave.
			if vms[id] then
				vms[id].connection_state = nil
				vms[id].mismatch = "has a VM configuration that vSphere cannot read; check the VM's host and datastore"
			end
		end
	end
	table.sort(unreadable)
	if not next(vms) then
		return nil, ("%s: no VM matches the provider options. "
			.. "Check `environment`, `role`, `tags`, `folder` and `name` (where set), and the permissions of %s")
			:format(session.o.url, session.o.user), "missing"
	end
	return { vms = vms, own = mine, deleted = lost.forgotten, unreadable = unreadable }
end

return survey
