-- locator.lua - finds the directories in which the nodes of a policy file last ran, without loading that file.
--
-- The default state directory follows etcd.data_dir, so a wrong or unreadable policy hides both. Each start therefore
-- writes an entry outside them. One policy file may serve several nodes of a host; their peer URLs tell them apart.
--
-- Invariant: a node's data directory never counts as empty, or as current, while the one in its entry holds newer
-- intact data, unless a cluster has quorum without that data or an operator gives it up.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local net = require "core.net"
local proc = require "core.proc"
local datadir = require "etcd.storage.datadir"
local lazy = require "util.lazy"
local locator_files = require "launch.locator_files"
local once = require "util.once"
local overrides = require "etcd.overrides"
local paths = require "util.paths"
local private = require "util.private"
local tables = require "util.tables"
local redaction = lazy "launch.redaction"
local secrets = lazy "util.secrets"
local unseen_data = lazy "launch.unseen_data"
local volumes = lazy "etcd.storage.volumes"

local locator = { sweep = locator_files.sweep }

local digest, entries = locator_files.digest, locator_files.read

local state_of = private() -- what the guard has found in this pass, and whether the node may join nevertheless

local function absolute(path)
	return path and (paths.absolute(path) or path)
end

local function arguments_digest(args)
	local lines = {}
	for key, value in pairs(args or {}) do
		lines[#lines + 1] = ("%s=%s"):format(key, secrets.named(key) and "" or value)
	end
	table.sort(lines)
	return digest(table.concat(lines, "\0"))
end

local function environment_digest(names)
	local lines = { fs.cwd() or "" }
	for i, name in ipairs(names) do lines[i + 1] = os.getenv(tostring(name)) or "" end
	return digest(table.concat(lines, "\0"))
end

---@return string[]
local function mentioned_variables()
	local names = { ETCD_NAME = true, ETCD_DATA_DIR = true } -- inherited.etcd reads these
	for name in pairs(redaction.variables()) do names[name] = not secrets.named(name) or nil end
	return json.list(tables.sorted(names)) --[[@as string[] ]]
end

local function by_absolute_path(points)
	local result = {}
	for dir, point in pairs(type(points) == "table" and points or {}) do result[absolute(dir)] = point end
	return next(result) and result or nil
end

-- Returns the member whose data is still on another volume, after the node has gone on without that, and whether an
-- earlier start has shown that it served meanwhile.
local function left_behind(earlier, data_dir, member_id, points)
	if earlier.data_dir ~= data_dir then return nil end
	local replaced = member_id and earlier.member_id ~= member_id
		and (by_absolute_path(earlier.mounts) or {})[data_dir] ~= (points or {})[data_dir]
	local left = replaced and earlier.member_id or earlier.left
	return left ~= member_id and left or nil, not replaced and earlier.served
end

local function write_entry(run, peer_url, member_id, start, earlier)
	local policy, variables = run.policy, mentioned_variables()
	local points = by_absolute_path(start.points or earlier.mounts or volumes.by_device(run.place.path, policy.state_dir))
	local left, served = left_behind(earlier, absolute(run.place.path), member_id, points)
	local host = points and unseen_data.host() or {}
	return locator_files.write(policy.path, {
		state_dir = absolute(policy.state_dir), data_dir = absolute(run.place.path), wal_dir = absolute(run.place.wal_dir),
		peer_url = peer_url, member_id = member_id, arguments = arguments_digest(policy.args), variables = variables,
		environment = environment_digest(variables), mounts = points, machine = host.machine, root = host.root,
		left = left, served = left and (served or start.serves) or nil,
	})
end

---Records where a node keeps its data from now on, in place of its earlier entries. With etcd.data_dir = false, it only
---removes those. A failure is only logged.
---@param run Run
---@param peer_url string?
---@param member_id Id?
---@param start {points: table<string, string>?, serves: boolean?}?  by directory, its mount point, or nil to keep those
---of the earlier entry; whether the member is sure to have quorum
function locator.record(run, peer_url, member_id, start)
	local policy = run.policy
	local stat = peer_url and policy.path and fs.stat(policy.path, { follow = true })
	if not stat or stat.type ~= "file" then return end
	local newest, earlier = entries(policy.path)
	local written = run.place.path and write_entry(run, peer_url, member_id, start or {}, newest[peer_url] or {})
		or { files = {} }
	for _, entry in ipairs(earlier) do
		local own = entry.peer_url == peer_url or member_id and entry.member_id == member_id
		if own and not written.files[entry.file] then fs.remove(entry.file) end
	end
	if written.exposed and once.per_policy(run, "locator", true) then
		log.warn(("%s holds the data, but is not in /etc/fstab, and no lasting directory outside it is writable. If it "
			.. "is ever not mounted, this node may bootstrap an empty cluster. List it in /etc/fstab, or "
			.. "set XDG_STATE_HOME to a writable directory on another disk"):format(written.exposed))
	elseif written.error and once.per_policy(run, "locator", true) then
		log.warn(("cannot record where this node keeps its data, so a mistake in the policy could hide it: %s. Set "
			.. "XDG_STATE_HOME to a writable directory that outlasts a reboot"):format(written.error))
	end
end

---Records that this node's member has had quorum, which makes the data that it has left behind outdated.
---@param run Run
---@param f Facts  with a cluster, and a running etcd
function locator.confirm(run, f)
	if f.data_dir.cluster_id ~= f.cluster.id or not run.once("locator served", true) then return end
	local entry = entries(run.policy.path)[f.me.peer_urls[1]]
	if not entry or not entry.left or entry.served or entry.member_id ~= f.data_dir.member_id then return end
	if (fs.stat(entry.file) or {}).uid ~= proc.uid() then return end -- its owner could not read root's file
	entry.served, entry.file, entry.time, entry.copies = true, nil, nil, nil
	entry.variables = json.list(entry.variables) --[[@as string[] ]]
	locator_files.write(run.policy.path, entry)
end

---Returns whether an entry was written by a process with these arguments and this environment.
---@param entry LocatorEntry
---@param args table?
---@return boolean
function locator.same_invocation(entry, args)
	return entry.arguments == arguments_digest(args) and entry.environment == environment_digest(entry.variables)
end

---Returns the entry of the node that this process stands for, judging by its arguments and, if that leaves several, by
---its environment.
---@param path string  of the policy file
---@param args table?
---@return LocatorEntry?
function locator.find(path, args)
	local arguments, same_arguments, same_environment = arguments_digest(args), {}, {}
	for _, entry in pairs((entries(path))) do
		if entry.arguments == arguments and fs.stat(entry.state_dir) then
			same_arguments[entry.state_dir] = entry
			same_environment[entry.state_dir] = locator.same_invocation(entry, args) and entry or nil
		end
	end
	for _, found in ipairs { same_arguments, same_environment } do
		local first, entry = next(found)
		if first and not next(found, first) then return entry end
	end
end

-- Returns whether an entry's data takes precedence over what the policy's directory holds. The data of another cluster
-- does not: that is how a restore into a new directory looks. Another member's may be another local node's.
local function outranks(recorded, data, same_node)
	if recorded.state ~= "member" or recorded.unused or recorded.locked then return false end
	if data.state ~= "member" then return true end
	return data.cluster_id == recorded.cluster_id and (same_node or data.member_id == recorded.member_id)
		and (data.applied or math.huge) < (recorded.applied or 0)
end

local function has_moved(policy, place, other)
	if not place.path then -- etcd may be told of its directory in another way
		local path = overrides.setting(policy, "data-dir")
		return not path or paths.identity(other.path) ~= paths.identity(path)
	end
	return paths.identity(other.path) ~= paths.identity(place.path)
		or paths.identity(other.wal) ~= paths.identity(place.wal)
end

---@class Misplaced
---@field entry LocatorEntry
---@field data DataDir  what its directory holds
---@field instead DataDir  what the policy's directory holds

---Returns, by peer URL, the nodes of a policy whose intact data is not where the policy now says.
---@param policy Policy
---@param data DataDir  what the policy's directory holds
---@param newest table<string, LocatorEntry>?  by peer URL, if the caller has just read them
---@return table<string, Misplaced>
function locator.misplaced(policy, data, newest)
	local found, place = {}, datadir.of(policy)
	for url, entry in pairs(policy.path and not data.locked and (newest or entries(policy.path)) or {}) do
		local other = datadir.at(entry.data_dir, entry.wal_dir)
		local recorded = has_moved(policy, place, other) and datadir.read(other)
		if recorded and outranks(recorded, data, locator.same_invocation(entry, policy.args)) then
			found[url] = { entry = entry, data = recorded, instead = data }
		end
	end
	return found
end

local function last_ran(found)
	return ("member %s last ran in %s, where its data is intact"):format(etcd.hex(found.data.member_id),
		found.entry.data_dir)
end

---Returns the error for a policy whose node has its data elsewhere.
---@param place table  the policy's
---@param found Misplaced
---@return string
function locator.explain(place, found)
	local entry = found.entry
	if not place.path then
		return ("%s, but the policy key etcd.data_dir is false. Correct that key. If etcd is told of its directory in "
			.. "another way, delete %s"):format(last_ran(found), table.concat(entry.copies, " and "))
	elseif paths.identity(entry.data_dir) == paths.identity(place.path) then
		return ("member %s last ran with the WAL in %s, which is intact, but the WAL directory is now %s. Correct "
			.. "ETCD_WAL_DIR, or stop the service and move the WAL"):format(etcd.hex(found.data.member_id),
			datadir.at(entry.data_dir, entry.wal_dir).wal, place.wal)
	end
	local state = found.instead.state
	return ("%s, but the policy key etcd.data_dir is %s, which has %s. Correct that key. To change the directory, stop "
		.. "the service and move the data there; to give the data up, move %s/member away%s"):format(last_ran(found),
		place.path, state == "member" and "an outdated copy" or "no usable data", entry.data_dir,
		state == "empty" and ", or start once with `--override previous-cluster` to bootstrap an empty cluster" or "")
end

-- One mistake, such as a lost `etcd` table, can change the port or the scheme together with the directory.
local function has_other_url(policy, entry, peer_url)
	return (net.url(entry.peer_url) or {}).host == (net.url(peer_url) or {}).host
		and locator.same_invocation(entry, policy.args)
end

local function own_misplaced(policy, data, peer_url, newest)
	local candidates = locator.misplaced(policy, data, newest)
	if candidates[peer_url] then return candidates[peer_url] end
	for _, url in ipairs(tables.sorted(candidates)) do
		if has_other_url(policy, candidates[url].entry, peer_url) then return candidates[url] end
	end
end

-- A reboot can change the address. Other hosts may share the place, and have the same directory.
local function had_other_address(run, f, entry)
	return entry.machine and entry.data_dir == absolute(run.place.path) and entry.machine == unseen_data.host().machine
		and not tables.find(f.inventory and f.inventory.instances or {}, "peer_url", entry.peer_url)
end

local function own_entry(run, f, newest)
	local url, own = f.me.peer_urls[1], nil
	if newest[url] then return newest[url] end
	for _, entry in pairs(newest) do
		local is_own = has_other_url(run.policy, entry, url) or had_other_address(run, f, entry)
		if is_own and entry.time >= (own or entry).time then own = entry end
	end
	return own
end

local function guarded(run)
	local state = state_of(run)
	local why = state.found and locator.explain(run.place, state.found) or state.unseen and state.unseen.cause
	state.stand_in = why and not state.may_join and { state = "unknown", path = state.data.path, read = state.data.read,
		why = why, advice = state.unseen and state.unseen.advice or nil, steps = state.unseen and state.unseen.steps or nil,
		unused = false, locked = false } or nil
	return state.stand_in or state.data
end

---Returns `data`, or an unknown directory if this node's data is elsewhere, or may be on a volume that is not mounted.
---The safety gate then permits no start, bootstrap or restore, and the roll call gets no answer.
---@param run Run
---@param f Facts
---@param data DataDir
---@return DataDir
function locator.guard(run, f, data)
	local state, url = state_of(run), f.me.peer_urls[1]
	if data == state.stand_in then data = state.data end
	state.data, state.found, state.unseen = data, nil, nil
	if url and not run.configured and not data.locked and not (f.rebootstrap and data.state == "empty") then
		local newest, _, failure = entries(run.policy.path)
		state.found = own_misplaced(run.policy, data, url, newest)
		local unseen = not state.found and data.state ~= "hidden" and data.state ~= "unknown"
			and unseen_data.find(run, data, own_entry(run, f, newest), failure)
		state.unseen = unseen and (unseen.unfit or not f.rebootstrap) and unseen or nil
	end
	return guarded(run)
end

-- An outdated copy of the member must never start: it has forgotten votes and writes.
local function may_join(state, cluster)
	local data = state.data
	if state.unseen and state.unseen.unfit then return false end
	return cluster ~= nil and cluster.strong == true and (not state.found or data.state == "empty"
		or data.state == "hidden" or data.state == "member" and data.member_id ~= state.found.data.member_id)
end

---Lifts the guard for as long as a cluster has quorum without this node, which can then join from the policy's
---directory. Returns the data directory that this pass decides on.
---@param run Run
---@param data DataDir  as `guard` returned it
---@param cluster Cluster?
---@return DataDir
function locator.review(run, data, cluster)
	local state = state_of(run)
	state.may_join = (state.found or state.unseen) and may_join(state, cluster)
	if not state.found and not state.unseen then return data end
	if state.may_join and run.acts and once.per_policy(run, "relocation", true) then
		log.warn(state.unseen and state.unseen.cause .. ". A cluster has quorum, so this node does not wait"
			or ("%s, but the policy key etcd.data_dir is now %s. The cluster has quorum, so this node joins without that data")
				:format(last_ran(state.found), run.place.path))
	end
	return guarded(run)
end

---Returns what keeps the node from starting after the last pass.
---@param run Run
---@return Misplaced?
function locator.obstacle(run)
	local state = state_of(run)
	return state.stand_in and state.found
end

---Lifts the guard from these facts, for an operator's restore into the policy's directory. Returns a function to call
---once that has succeeded.
---@param run Run
---@param f Facts
---@return function
function locator.waive(run, f)
	local found = locator.obstacle(run)
	f.data_dir = found and found.instead or f.data_dir
	return function()
		if not found then return end
		for _, file in ipairs(found.entry.copies) do fs.remove(file) end
		log.warn(("%s and may be newer than the backup. It is no longer used. If etcd.data_dir is wrong, correct it "
			.. "before you start the service"):format(last_ran(found)))
	end
end

return locator
