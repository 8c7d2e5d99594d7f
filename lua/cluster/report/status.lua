-- status.lua - what `status` prints: the machines, the members, what is registered.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local check = require "util.check"
local alive = require "sdk.facts.liveness"
local facts = require "sdk.facts.clusters"
local guarded = require "util.guarded"
local plans = require "sdk.plan"
local alarms = require "cluster.report.alarms"
local report = require "cluster.report.plan"

local hex, one_line, or_null = report.hex, report.one_line, report.or_null
local overview = {}

local function list(t)
	return json.list { table.unpack(t or {}) }
end

-- What is shown of the facts.  Where no cluster has quorum, or two have, members are matched with their machines for
-- the reader alone: nothing may be decided by it.  A machine that several clusters list is a member of the one that its
-- etcd names.
local function shown(f)
	if f.cluster or not f.inventory then return f end
	local inventory, clusters = guarded.copy(f.inventory), guarded.copy(f.clusters)
	for _, cluster in ipairs(clusters) do
		local seen = guarded.copy(f.inventory)
		alive.match(seen, cluster)
		for i, instance in ipairs(inventory.instances) do
			local probe, member = f.probes[instance.id], seen.instances[i].member
			if not instance.member or member and probe and probe.cluster_id == cluster.id then instance.member = member end
		end
	end
	return setmetatable({ inventory = inventory, clusters = clusters }, { __index = f })
end

-- A version as a text that sorts as versions do.
local function sortable(version)
	return (version:gsub("%d+", function(digits) return ("%06d"):format(tonumber(digits)) end))
end

-- The oldest etcd that answered as one of the cluster, else what the cluster works as -> "3.4.23" | nil
---@param f Facts
---@param cluster Cluster
function overview.version(f, cluster)
	local oldest
	for _, probe in pairs(f.probes) do
		local version = probe.cluster_id == cluster.id and probe.version
		if version and (not oldest or sortable(version) < sortable(oldest)) then oldest = version end
	end
	return oldest or cluster.version
end

local function member_row(member)
	return {
		client_urls = list(member.client_urls), id = hex(member.id),
		instance = or_null(member.instance), learner = member.learner == true, name = member.name,
		peer_urls = list(member.peer_urls), started = member.started == true,
	}
end

local function cluster_row(f, cluster)
	local members = {}
	for i, member in ipairs(cluster.members) do members[i] = member_row(member) end
	local raised = {}
	for i, one in ipairs(cluster.alarms) do raised[i] = { alarm = one.alarm, member = hex(one.member_id) } end
	return {
		alarms = raised[1] and json.list(raised) or nil,
		id = hex(cluster.id), leader = hex(cluster.leader), members = json.list(members),
		quorum = cluster.quorum == true, version = or_null(overview.version(f, cluster)),
	}
end

local function instance_row(f, instance)
	local probe = f.probes[instance.id]
	return {
		addresses = instance.addresses, id = instance.id, member = hex(instance.member),
		name = instance.name, probe = probe and probe.verdict or "unknown", state = instance.state,
		why = probe and report.clean(probe.why) or "was not asked", zone = instance.zone,
	}
end

local function rows(f)
	local out = {}
	for i, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		out[i] = instance_row(f, instance)
	end
	return out
end

local function registration_row(one)
	return {
		changed = one.changed, ok = one.ok, values = list(one.values), wanted = list(one.wanted), what = one.what,
		why = one_line(report.clean(one.why)),
	}
end

-- What overview.json says, as an object.
function overview.object(f, registered)
	f = shown(f)
	local registrations = {}
	for i, one in ipairs(registered or {}) do registrations[i] = registration_row(one) end
	local clusters, inventory = {}, f.inventory
	for i, cluster in ipairs(f.clusters) do clusters[i] = cluster_row(f, cluster) end
	return {
		clusters = json.list(clusters), complete = inventory ~= nil and inventory.complete,
		desired = or_null(f.desired), instances = json.list(rows(f)), registrations = json.list(registrations),
		self = or_null(inventory and inventory.self or f.me.id),
	}
end

---@param f Facts
---@param registered Registered[]?  as asked without a change: `changed` is what finish would change
---@return string one line
function overview.json(f, registered)
	return json.encode(overview.object(f, registered)) .. "\n"
end

-- Rows of equally many cells as lines with aligned columns.
local function columns(cells)
	local widths, lines = {}, {}
	for _, row in ipairs(cells) do
		for i, cell in ipairs(row) do widths[i] = math.max(widths[i] or 0, #cell) end
	end
	for n, row in ipairs(cells) do
		local parts = {}
		for i, cell in ipairs(row) do parts[i] = cell .. (" "):rep(widths[i] - #cell) end
		lines[n] = table.concat(parts, "  "):gsub(" +$", "")
	end
	return lines
end

local function any_address(addresses)
	for _, key in ipairs(check.address_keys) do
		if addresses[key] then return addresses[key] end
	end
	return "-"
end

-- One row for each machine, then one for each further address that was asked.
local function table_of(f)
	local cells = { { "INSTANCE", "STATE", "ADDRESS", "PROBE", "MEMBER", "WHY" } }
	local mine = f.inventory and f.inventory.self
	for _, row in ipairs(rows(f)) do
		cells[#cells + 1] = {
			row.id == mine and row.id .. " (me)" or row.id, row.state, any_address(row.addresses),
			row.probe, row.member ~= json.null and row.member or "-", one_line(row.why),
		}
	end
	local listed = {}
	for _, instance in ipairs(f.inventory and f.inventory.instances or {}) do listed[instance.id] = true end
	for _, key in ipairs(check.sorted(f.probes)) do
		local probe = f.probes[key]
		if not listed[key] then
			cells[#cells + 1] = {
				"-", "-", probe.peer_url, probe.verdict,
				probe.member_id and etcd.hex(probe.member_id) or "-", one_line(probe.why or ""),
			}
		end
	end
	return columns(cells)
end

local function cluster_line(f, cluster)
	local without = facts.unseen(f, cluster.id) and "whether it has quorum cannot be seen" or "no quorum"
	return ("cluster %s: %s, %s, leader %s, version %s"):format(etcd.hex(cluster.id),
		cluster.quorum and "quorum" or without, plans.count(#cluster.members, "member"),
		cluster.leader and etcd.hex(cluster.leader) or "unknown", overview.version(f, cluster) or "unknown")
end

local function member_line(member)
	local what = member.learner and "learner" or "voter"
	if not member.started then what = what .. ", not started" end
	return ("  %s  %s  %s  %s"):format(etcd.hex(member.id), member.name ~= "" and member.name or "-", what,
		table.concat(member.peer_urls[1] and member.peer_urls or { "no usable peer URL" }, ","))
end

local function registration_line(one)
	if not one.ok then return ("%s: not known: %s"):format(one.what, one_line(one.why)) end
	local values = one.values[1] and table.concat(one.values, ", ") or "nothing"
	if not one.changed then return ("%s: %s"):format(one.what, values) end
	return ("%s: %s; finish will make it %s"):format(one.what, values, table.concat(one.wanted, ", "))
end

---@param f Facts
---@param registered Registered[]?
---@return string
function overview.text(f, registered)
	f = shown(f)
	local lines = table_of(f)
	if not f.inventory then
		table.insert(lines, 1, "the machines are not known: " .. one_line(f.inventory_why or "no reason was given"))
	end
	lines[#lines + 1] = ""
	for _, cluster in ipairs(f.clusters) do
		lines[#lines + 1] = cluster_line(f, cluster)
		for _, member in ipairs(cluster.members) do lines[#lines + 1] = member_line(member) end
		for _, alarm in ipairs(cluster.alarms) do lines[#lines + 1] = "  " .. one_line(alarms.line(cluster, alarm)) end
	end
	if not f.clusters[1] then lines[#lines + 1] = "no cluster is seen" end
	for _, one in ipairs(registered or {}) do lines[#lines + 1] = registration_line(one) end
	return table.concat(lines, "\n") .. "\n"
end

return overview
