-- This node's disks, files and address, which the facts do not show: their inspection for every view, and the
-- detector of their problems.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local net = require "core.net"
local task = require "core.task"
local advice = require "report.advice"
local clusters = require "facts.clusters"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local etcdctl = require "etcd.etcdctl"
local identity = require "facts.identity"
local live_damage = require "report.live_damage"
local lost_access = require "report.lost_access"
local overrides = require "etcd.overrides"
local own_member = require "report.own_member"
local permissions = require "report.permissions"
local shell = require "util.shell"
local standby = require "script.standby"
local step_list = require "util.step_list"
local tables = require "util.tables"
local tls = require "report.tls"
local tls_files = require "report.tls_files"

---@class Host
---@field pause string?  the path of the pause file
---@field etcdctl EtcdctlAccess?  for the commands in the advice
---@field foreign string?  the address to listen on, if this node does not have it
---@field addresses string[]?  with `foreign`: those of the same family that this node has, other than link-local ones
---@field interfaces string[]?  all such addresses, if discovery has failed and etcd needs its address on an interface
---@field stored_member Member?  this node's member in its database; only for a command to which no member list responds
---@field denied Denial[]?
---@field full string?  the data or WAL directory, if its disk is full
---@field exhausted boolean?  that disk has no room even for a small file
---@field no_inodes boolean?  that disk has space, but lacks inodes
---@field damage LiveDamage?
---@field tls TlsFiles?
---@field unit FailedUnit?
---@field hand_over string?  how to give the directories to the user etcd, if they are root's and etcd has not used them
---@field unreadable string?  the credentials that this command cannot read, if that hides the cluster from it
---@field unlisted boolean?  it is none of the instances, so only `unreadable` and `etcdctl` are known
---@field errors string[]?  what the inspections have raised

---@class Inspector  The process that inspects the host: the service, or a command beside it.
---@field policy Policy
---@field facts Facts?
---@field errors table<any, string>?  the service's current errors; nil for a command
---@field failure string?  of the service: why etcd cannot start
---@field ready boolean?  of the service: its etcd is healthy, or it is not to run one
---@field tls TlsFiles?  of the service, which watches these files anyway
---@field state State?  of a command
---@field supervisor SupervisorStatus?  of a command
---@field unit FailedUnit?  of a command
---@field unreadable string?  of a command; see Host

local host = {}

local ALWAYS_LOCAL = tables.set "0.0.0.0 :: ::1"
local WAL_FILE_SIZE = 64e6 -- bytes; etcd exits if it cannot allocate the next one
local MIN_BYTES = 1e6
local MIN_INODES = 8 -- not 1, because an etcd that exits for lack of inodes releases those of its temporary files

local function locate_pause_file(found, by)
	found.pause = by.policy.state_dir .. "/pause"
end

local function locate_credentials(found, by)
	found.etcdctl = etcdctl.access(by.policy.etcd)
end

local function inspect_disks(found, by)
	local place = datadir.of(by.policy)
	for _, path in ipairs { place.path or nil, place.wal_dir } do
		local bytes, no_inodes = fs.available(path) or math.huge, (fs.inodes(path) or math.huge) < MIN_INODES
		if bytes < MIN_BYTES or no_inodes then
			found.full, found.exhausted, found.no_inodes = path, true, bytes >= MIN_BYTES or nil
			return
		end
		if bytes < WAL_FILE_SIZE then found.full = found.full or path end
	end
end

local function inspect_data(found, by)
	found.damage = by.facts and live_damage.find(datadir.of(by.policy), by.facts)
end

-- etcd's trial start may fail before there are facts, and then only its error names the address.
local function inspect_address(found, by)
	local policy, f = by.policy, by.facts
	if by.ready or standby.is(policy) then return end
	-- external text: etcd
	found.foreign = (by.failure or ""):match "listen tcp %[?([%x.:]-)%]?:%d+: bind: cannot assign requested address"
	if found.foreign or not f or f.me.running or not f.me.address or not f.me.peer_urls[1] then return end
	if f.data_dir.state == "hidden" or overrides.setting(policy, "listen-peer-urls") then return end
	local address = net.address(net.url(identity.peer_listen(policy, f)).host)
	found.foreign = not ALWAYS_LOCAL[address] and not identity.is_local(address) and address or nil
end

local function inspect_interfaces(found, by)
	local may_be_nat = by.policy.etcd.listen or overrides.setting(by.policy, "listen-peer-urls")
	if by.facts and not (by.facts.inventory or may_be_nat) then
		found.interfaces = tables.filter(net.interfaces() or {}, identity.is_reachable)
	end
	local function is_ipv6(address) return address:find ":" ~= nil end
	found.addresses = found.foreign and tables.filter(net.interfaces() or {}, function(address)
		return identity.is_reachable(address) and is_ipv6(address) == is_ipv6(found.foreign)
	end)
end

local function inspect_member(found, by)
	local data, path = by.state and by.facts and by.facts.data_dir, datadir.of(by.policy).database
	if not data or not path or data.state ~= "member" then return end
	found.stored_member = not tables.find(by.facts.clusters, "id", data.cluster_id)
		and clusters.find(database.members(path), data.member_id) or nil
end

local function inspect_tls(found, by)
	found.tls = by.tls or by.state and tls_files.inspect(by.policy, by.state, by.facts, task.time())
end

-- The service knows from its errors what is denied. A command asks the supervisor, or else predicts it.
local function inspect_permissions(found, by)
	if by.supervisor and by.supervisor.running then
		found.denied = by.supervisor.denied
		return
	elseif by.errors then
		found.denied = permissions.explain(by.policy, by.errors)
	elseif not by.facts.me.running then
		found.denied = permissions.predict(by.policy, by.unit and by.unit.uid)
		local data = by.facts.data_dir
		local stat = data.claim and data.path and not by.unit and fs.stat(data.path, { follow = true })
		if stat and stat.uid == 0 then found.hand_over = permissions.hand_over(by.policy, "etcd:", data.path) end
	end
	if found.tls and (by.errors or tables.any(by.facts.probes, tls.failure)) then
		found.denied = permissions.with_tls(found.denied, by.policy, found.tls, by.errors and "service" or "command")
	end
end

local function inspect_lost_access(found, by)
	for _, denial in ipairs(by.facts and by.facts.supervised and lost_access.find(by.policy) or {}) do
		found.denied = tables.filter(found.denied or {}, function(other) return other.path ~= denial.path end)
		table.insert(found.denied, denial)
	end
end

---Each sets some fields of the host. For the service, it must not wait.
---@type fun(found: Host, by: Inspector)[]
local INSPECTIONS = {
	locate_pause_file, locate_credentials, inspect_disks, inspect_data, inspect_address, inspect_interfaces,
	inspect_member, inspect_tls, inspect_permissions, inspect_lost_access,
}

---(waits, for a command) Inspects this node. An inspection that raises an error does not stop the others.
---@param by Inspector
---@return Host
function host.inspect(by)
	local found, errors = { unreadable = by.unreadable, unit = by.unit }, {}
	for _, inspection in ipairs(by.unreadable and {} or INSPECTIONS) do
		local ok, message = pcall(inspection, found, by)
		if not ok then table.insert(errors, tostring(message)) end
	end
	found.errors = errors[1] and errors
	return found
end

local function code_of(denial, files)
	if denial.backups then return "permission-denied/backups" end
	return tables.contains(files and files.paths, denial.wanted) and "permission-denied/credentials" or "permission-denied"
end

-- Returns whether this node's member was at the address that it lacks, and the node has another one.
local function has_moved(s)
	local f = s.facts
	if not f or f.data_dir.state ~= "member" or not (s.host.addresses or {})[1] then return false end
	local url = (own_member.of(f) or f.me).peer_urls[1]
	return url ~= nil and net.url(url).host == s.host.foreign
end

local function add_foreign(s, add)
	local detail = ("this node cannot listen on %s, which no active network interface has"):format(s.host.foreign)
	local nat = 'behind NAT, set the policy key `etcd.listen` to "any" or to a local address'
	local other = "Otherwise correct the provider option `self` or the policy key `etcd.address`, or bring the interface "
		.. "up if it is down"
	if not has_moved(s) then return add("address-not-local", detail, { nat, other }) end
	add("address-not-local", ("%s. It now has %s"):format(detail, advice.names(s.host.addresses)), {
		("if its address has changed, either give it %s back, or put the new address into the instance list on every node "
			.. "(the policy key `discover`). Then restart the service"):format(s.host.foreign),
		"If it is " .. nat, other })
end

---@type Detector
function host.detect(s, add)
	local function add_path(path, ...)
		local problem = add(...)
		problem.subject = path
		if s.facts and s.facts.me.running then problem.severity = "warning" end
		return problem
	end
	live_damage.detect(s, add)
	if s.host.unreadable then
		add("permission-denied/credentials", "cluster state unknown: " .. s.host.unreadable,
			s.host.unlisted and advice.CLIENT_FILES or "run etcd-bootstrap as root or as etcd's user")
	end
	for _, denial in ipairs(s.host.denied or {}) do
		local detail, step = permissions.describe(denial)
		detail = (denial.backups and "backups fail: " or "") .. detail
		add_path(denial.path, code_of(denial, s.host.tls), detail, step).prevents_start = denial.lost
	end
	local data = s.facts and s.facts.data_dir
	if data and data.advice and not s.facts.me.running then add("not-ready/data", data.why, step_list.from(data)) end
	if s.host.no_inodes then
		add_path(s.host.full, "disk-full/exhausted",
			("the disk of %s has run out of inodes: fewer than %d are free, and each new file of etcd needs one")
				:format(s.host.full, MIN_INODES),
			("delete files that you do not need on that volume, whatever their size, or enlarge it; `df -i %s` shows the "
				.. "count. Do not delete anything in `member`"):format(shell.path(s.host.full)))
	elseif s.host.full then
		add_path(s.host.full, s.host.exhausted and "disk-full/exhausted" or "disk-full",
			("the disk of %s is full: there is no space left for etcd's next WAL file, which takes 64 MB"):format(s.host.full),
			"enlarge that volume, or free space on it. Do not delete anything in `member`")
	end
	if s.host.foreign then add_foreign(s, add) end
end

return host
