-- status.lua - what `status` prints: the machines, the members, what is registered.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local at_least = require "etcd.version".at_least
local causes = require "report.causes"
local ports = require "report.detectors.ports"
local check = require "script.check"
local alive = require "facts.liveness"
local facts = require "facts.clusters"
local guarded = require "script.guarded"
local health = require "report.health"
local plans = require "sdk.plan"
local member_status = require "report.members"
local terminal = require "util.terminal"
local tls = require "report.tls"
local report = require "report.plan"
local tables = require "util.tables"

local hex, one_line, or_null = report.hex, report.one_line, report.or_null
local overview = {}

local function list(t)
	return json.list { table.unpack(t or {}) }
end

-- What is shown of the facts.  Where no cluster has quorum, or two have, members are matched with their machines for
-- the reader alone: nothing may be decided by it.  A machine that several clusters list is a member of the one that its
-- etcd names.
---@param f Facts
---@return table
function overview.matched(f)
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

-- The oldest etcd that answered as one of the cluster, else what the cluster works as -> "3.4.23" | nil
---@param f Facts
---@param cluster Cluster
function overview.version(f, cluster)
	local oldest
	for _, probe in pairs(f.probes) do
		local version = probe.cluster_id == cluster.id and probe.version
		if version and (not oldest or at_least(version, oldest) == false) then oldest = version end
	end
	return oldest or cluster.version
end

---Returns the note that follows the heading of any cluster but this node's own.
---@param f Facts
---@param cluster Cluster
---@return string
function overview.ownership(f, cluster)
	local own, same_id = facts.own(f), cluster.id == f.data_dir.cluster_id
	if cluster == own or same_id and not own then return "" end
	return f.successor and same_id and " (replaced)" or " (not this node's)"
end

local function member_row(status)
	local member = status.member
	return {
		role = status.role, health = status.health, version = or_null(status.version), db_size = or_null(status.db_size),
		raft_lag = or_null(status.raft_lag), alarms = list(status.alarms), divergence = status.divergence,
		client_urls = list(member.client_urls), id = hex(member.id),
		instance = or_null(member.instance), learner = member.learner == true, name = member.name,
		peer_urls = list(member.peer_urls), started = member.started == true,
	}
end

local function origin_row(record)
	return record and {
		kind = record.kind, parent = or_null(record.parent), source = or_null(record.source), began = or_null(record.began),
		first_revision = record.derived and json.null or record.first_revision, drill = record.drill == true,
	}
end

local function origin_line(record)
	local date = record.began and os.date("! at %Y-%m-%dT%H:%M:%SZ", math.min(record.began, 1 << 37)) or ""
	if record.kind == "bootstrap" then return "origin: bootstrap" .. date end
	local source = record.source and (record.kind == "restore" and " from " or " on ") .. record.source or ""
	local parent = record.parent and " of cluster " .. record.parent or ""
	return ("origin: %s%s%s%s%s"):format(record.kind, parent, source, date, record.drill and " (a drill)" or "")
end

local function cluster_row(f, cluster)
	local members = {}
	for i, status in ipairs(member_status.of(f, cluster)) do members[i] = member_row(status) end
	local raised = {}
	for i, one in ipairs(cluster.alarms) do raised[i] = { alarm = one.alarm, member = hex(one.member_id) } end
	return {
		alarms = raised[1] and json.list(raised) or nil, origin = origin_row(cluster.origin),
		id = hex(cluster.id), leader = hex(cluster.leader), members = json.list(members),
		quorum = cluster.quorum == true, version = or_null(overview.version(f, cluster)),
	}
end

local function instance_rows(f)
	local out = json.list {}
	for i, instance in ipairs(f.inventory and f.inventory.instances or {}) do
		local probe = f.probes[instance.id]
		out[i] = {
			addresses = instance.addresses, id = instance.id, member = hex(instance.member),
			name = instance.name, probe = probe and probe.verdict or "unknown", state = instance.state,
			why = probe and report.clean(probe.why) or "not probed", zone = instance.zone,
		}
	end
	return out
end

local function registration_row(one)
	return {
		changed = one.changed, ok = one.ok, values = list(one.values), wanted = list(one.wanted), what = one.what,
		why = one_line(report.clean(one.why)),
	}
end

local function problem_rows(found)
	local out = json.list {}
	for i, problem in ipairs(found) do
		out[i] = { severity = problem.severity, subject = report.clean(problem.subject), cause = problem.cause,
			detail = report.clean(problem.detail), advice = or_null(problem.advice and report.clean(problem.advice)),
			steps = report.clean_list(problem.steps or { problem.advice }) }
	end
	return out
end

---Returns the object that `status --json` prints.
---@param f Facts
---@param registered Registered[]?  as asked without a change: `changed` is what finish would change
---@param found Problem[]?
function overview.object(f, registered, found)
	f = overview.matched(f)
	local registrations = {}
	for i, one in ipairs(registered or {}) do registrations[i] = registration_row(one) end
	local clusters, inventory = {}, f.inventory
	for i, cluster in ipairs(f.clusters) do clusters[i] = cluster_row(f, cluster) end
	return {
		clusters = json.list(clusters), complete = inventory ~= nil and inventory.complete,
		desired = or_null(f.desired), instances = instance_rows(f), registrations = json.list(registrations),
		fork = f.fork and { cluster_id = f.fork.cluster_id, keep = f.fork.keep, writes = f.fork.writes,
			other_writes = f.fork.other_writes, command = f.fork.command },
		successor = f.successor and { cluster_id = hex(f.successor.id), command = f.successor.command,
			responds = facts.works(f, f.successor.id), pending = f.successor.pending == true },
		problems = found and problem_rows(found), pending_restart = f.pending_restart and f.pending_restart[1] ~= nil,
		pending_changes = f.pending_restart and list(f.pending_restart),
		self = or_null(inventory and inventory.self or f.me.id), paused = f.pause_unknown and json.null or or_null(f.paused),
	}
end

local function any_address(addresses)
	for _, key in ipairs(check.address_keys) do
		if addresses[key] then return addresses[key] end
	end
	return "-"
end

-- One row for each machine, then one for each further address that was asked.
local function instance_table(f)
	local cells = { { "INSTANCE", "STATE", "ADDRESS", "PROBE", "MEMBER", "DETAIL" } }
	local mine, listed = f.inventory and f.inventory.self, {}
	for _, row in ipairs(instance_rows(f)) do
		listed[row.id] = true
		cells[#cells + 1] = {
			row.id == mine and row.id .. " (me)" or row.id, row.state, any_address(row.addresses),
			row.probe, row.member ~= json.null and row.member or "-", one_line(row.why),
		}
	end
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		if not listed[key] then
			cells[#cells + 1] = {
				"-", "-", probe.peer_url, probe.verdict,
				probe.member_id and etcd.hex(probe.member_id) or "-", one_line(probe.why or ""),
			}
		end
	end
	return cells
end

-- A host that cannot reach the peer ports may see a cluster through a node that does not list the members.
local function lacks_members(f, cluster)
	return f.unlisted_host and not cluster.members[1]
end

local function cluster_line(f, cluster, paint)
	local quorum = cluster.quorum and paint("quorum", "green")
		or (facts.unseen(f, cluster.id) or ports.hide_quorum(f) or tls.hides_quorum(f))
			and paint("quorum unknown", "yellow")
		or paint("no quorum", "red")
	local members = lacks_members(f, cluster) and "members unknown" or plans.count(#cluster.members, "member")
	return ("cluster %s: %s, %s, leader %s, version %s"):format(etcd.hex(cluster.id), quorum, members,
		cluster.leader and etcd.hex(cluster.leader) or "unknown", one_line(overview.version(f, cluster) or "unknown"))
end

-- A cluster is absent only if every node says so.
local function no_cluster_line(f)
	local unknown = 0
	for _, probe in pairs(f.probes) do unknown = unknown + (probe.verdict == "unknown" and 1 or 0) end
	local obstacle = facts.obstacle(f) or unknown > 0 and plans.count(unknown, "node") .. " could not be probed"
	return obstacle and "cluster state unknown: " .. report.clean(obstacle) or "no cluster found"
end

local HEALTH_COLOURS = { healthy = "green", unhealthy = "red", unreachable = "red" }

local function member_table(f, cluster)
	local cells = { { "MEMBER", "NAME", "ROLE", "HEALTH", "VERSION", "DB SIZE", "RAFT LAG", "ALARMS", "PEER URLS" } }
	for _, status in ipairs(member_status.of(f, cluster)) do
		local member = status.member
		cells[#cells + 1] = {
			etcd.hex(member.id), member.name ~= "" and member.name or "-", status.role ~= "unknown" and status.role or "-",
			{ text = status.health, colour = HEALTH_COLOURS[status.health] or "yellow" }, status.version or "-",
			status.db_size and member_status.size(status.db_size) or "-", tostring(status.raft_lag or "-"),
			status.alarms[1] and { text = table.concat(status.alarms, ","), colour = "red" } or "-",
			member.peer_urls[1] and table.concat(member.peer_urls, ",") or "no usable peer URL",
		}
	end
	return cells
end

local function registration_line(one)
	if not one.ok then return ("%s: lookup failed: %s"):format(one.what, one.why) end
	local values = one.values[1] and table.concat(one.values, ", ") or "nothing"
	if not one.changed then return ("%s: %s"):format(one.what, values) end
	return ("%s: %s (out of date). `etcd-bootstrap finish` or `supervise` will change it to: %s"):format(one.what, values,
		table.concat(one.wanted, ", "))
end

local SEVERITY_COLOURS = { critical = "red", warning = "yellow", notice = "yellow" }

local function instance_lines(f, paint)
	local lines = terminal.columns(instance_table(f), paint)
	local function add(line, colour) lines[#lines + 1] = paint(line, colour) end
	if not f.inventory then
		table.insert(lines, 1, paint("discovery failed: " .. one_line(f.inventory_why or "unknown error"), "red"))
	elseif not f.inventory.complete then
		add("the instance list may be incomplete: "
			.. one_line(f.inventory.why or "the provider did not return `complete = true`"), "yellow")
	end
	if f.unlisted_host then add "this host is not one of the instances; run `diagnose` and any repair on a node" end
	return lines
end

local function cluster_lines(f, registered, paint, found)
	local lines = {}
	local function add(line, colour) lines[#lines + 1] = paint(line, colour) end
	for _, cluster in ipairs(f.clusters) do
		add(cluster_line(f, cluster, paint) .. overview.ownership(f, cluster))
		local rows = lacks_members(f, cluster) and {} or terminal.columns(member_table(f, cluster), paint)
		for _, line in ipairs(rows) do add("  " .. line) end
		local voters = #facts.voters(cluster)
		local is_changing = f.desired and (voters < f.desired or f.resize and voters > f.desired)
		local note = not is_changing and health.even_size(voters)
		if note then add("  note: " .. note) end
		if cluster.origin then add("  " .. one_line(origin_line(cluster.origin))) end
	end
	local unreadable = f.host and f.host.unreadable
	if unreadable and not found then add(one_line("cluster state unknown: " .. unreadable), "red") end
	if not unreadable and not f.clusters[1] then add(one_line(no_cluster_line(f)), "red") end
	for _, one in ipairs(registered or {}) do add(one_line(registration_line(one))) end
	if f.pending_restart and f.pending_restart[1] then
		local rollout = (f.supervisor or {}).running and ". With keep.rollout, a reload of the service is enough" or ""
		add(one_line(("pending restart: %s changed since etcd started; to apply that, run etcd-bootstrap restart%s")
			:format(table.concat(f.pending_restart, ", "), rollout)), "yellow")
	end
	for _, problem in ipairs(found or {}) do
		if not causes.of(problem).in_tables then add(one_line(problem.detail), SEVERITY_COLOURS[problem.severity]) end
		if problem.advice then add("  next step: " .. one_line(problem.advice)) end
	end
	return lines
end

---@param f SurveyFacts
---@param registered Registered[]?
---@param paint terminal.Paint?
---@param found Problem[]?  to print after the tables
---@return string
function overview.text(f, registered, paint, found)
	f, paint = overview.matched(f), paint or terminal.plain
	return ("%s\n\n%s\n"):format(table.concat(instance_lines(f, paint), "\n"),
		table.concat(cluster_lines(f, registered, paint, found), "\n"))
end

---Like overview.text, without the instances.
---@param f SurveyFacts
---@param registered Registered[]?
---@return string
function overview.clusters_text(f, registered)
	return table.concat(cluster_lines(overview.matched(f), registered, terminal.plain), "\n") .. "\n"
end

return overview
