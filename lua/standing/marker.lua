-- marker.lua - the founding marker: a record of which cluster was founded, kept outside of the machines, so that it
-- survives the loss of all of them.  Here is what it says and how it is reserved and confirmed; stores/ has the
-- stores that keep it.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local format = require "etcd.marker_format"
local check = require "script.check"
local tables = require "util.tables"
local tasks = require "util.task"
local guard = require "standing.guard"
local guarded = require "script.guarded"
local origin = require "standing.origin"

local marker = { text = format.text, parse = format.parse }

local PATIENCE = 10 -- seconds that a store gets for one answer: a bucket may be silent
local OVER = 1 -- seconds after which one that heeds no deadline is left alone

local TRIES = 3 -- of a confirmation, others being at it as well

local ETCD_DEFAULT_TOKEN = "etcd-cluster"

local function until_when(seconds)
	return { deadline = tasks.now() + seconds }
end

local function read(store, seconds)
	local m, tag, code = tasks.within(seconds + OVER, guarded.call, "marker", store.read, until_when(seconds))
	if m == false then return false end
	if code == "timeout" then
		return nil, marker.failure("read", tag), code
	end
	if m == nil then
		return nil, tag or "the policy's marker.read function returned nothing; it must return the bootstrap marker, or "
			.. "false if there is none", code
	end
	local why = format.problem(m)
		or type(tag) ~= "string" and "its second result must be the version tag, as a string"
	if why then return nil, "invalid result from the policy's marker.read function: " .. why, "parse" end
	return format.known_fields(m), tag
end

-- (waits) Replaces the version with this tag, or creates the marker if the tag is nil. Returns the new tag.
function marker.write(store, m, tag)
	local new, why, code = tasks.within(PATIENCE + OVER, guard.write(guarded.call), "marker", store.write,
		guarded.copy(m), tag, until_when(PATIENCE))
	if new == nil then
		return nil, why or "the policy's marker.write function returned nothing; it must return the new version tag, or nil "
			.. "and an error message", code or "usage"
	end
	if type(new) == "string" then return new end
	return nil, ("the policy's marker.write function must return the new version tag as a string, got %s"):format(
		check.shown(new)), "parse"
end

---Returns whether a store's error says that it is about the marker. Any store may be a user's script.
---@param why string
---@return boolean
function marker.is_named(why)
	return why:find("bootstrap marker", 1, true) ~= nil -- external text: a store's script
end

---Names the operation unless the store's error already does, as those of the built-in stores do.
---@param verb "read"|"write"
---@param why string
---@return string
function marker.failure(verb, why)
	return marker.is_named(why) and why or ("cannot %s the bootstrap marker: %s"):format(verb, why)
end

-- (waits) What the facts say of the marker -> {marker, marker_tag, marker_unknown}, the failure's code
---@param store MarkerStore
---@param left number?  seconds that the look has for it
function marker.look(store, left)
	local m, tag, code = read(store, math.min(PATIENCE, left or PATIENCE))
	if m == nil then return { marker_unknown = tag }, code end
	return { marker = m or nil, marker_tag = m and tag or nil }
end

-- (waits) Reserves the marker for the founding that the permit allows.  It replaces only the version that the facts
-- rested on -> cluster id | nil, message, code
---@param permit Permit
---@param f Facts
function marker.reserve(permit, store, f)
	local allowed = permit:take "reserve"
	local tag, why, code = marker.write(store, {
		cluster_id = allowed.cluster_id, token = allowed.token, list = allowed.members, founder = f.me.name,
		time = f.now, confirmed = false,
	}, f.marker_tag)
	if not tag then return nil, why, code end
	return allowed.cluster_id
end

-- (waits) Replaces the marker with `change(marker)`, and retries after a write conflict. `change` gets false
-- if there is no marker, and returns the new one, true if the old one stays, or nil and a message.
local function update(store, change)
	for try = 1, TRIES do
		local old, tag = read(store, PATIENCE)
		if old == nil then return nil, tag end
		local new, refusal, kind = change(old)
		if type(new) ~= "table" then return new, refusal, kind end
		local written, why, code = marker.write(store, new, tag)
		if written then return true end
		if code ~= "conflict" or try == TRIES then return nil, old and why or "the bootstrap marker is missing: " .. why end
	end
end

-- (waits) Makes the marker name the cluster that was restored, unless it names a spared one -> true | nil, message
---@param m Marker
---@param spared table<string, any>?  by hexadecimal ID
function marker.replace(store, m, spared)
	return update(store, function(old)
		return old and (old.cluster_id == m.cluster_id or (spared or {})[etcd.hex(old.cluster_id)] ~= nil) or m
	end)
end

---Returns the marker that this node would write for its cluster, or nil if a member has yet to start.
---@param f Facts  with a cluster
---@return Marker?
function marker.of_cluster(f)
	local list = {}
	for i, member in ipairs(f.cluster.members) do list[i] = { name = member.name, peer_urls = member.peer_urls } end
	local m = {
		cluster_id = f.cluster.id, token = f.me.token, list = list, founder = f.me.name, time = f.now, confirmed = false,
	}
	return not format.problem(m) and m or nil
end

-- Returns whether a cluster's ID derives from the marker's list and this token. Names are not part of an ID, so they
-- are compared too: other nodes may have the same addresses.
local function derives_from(m, cluster, token)
	local cluster_id, ids = etcd.identify(m.list, token)
	for i, id in ipairs(ids) do
		local member = tables.find(cluster.members, "id", id)
		if member and member.name ~= "" and member.name ~= m.list[i].name then return false end
	end
	return cluster_id == cluster.id
end

-- Returns whether this node began the marker's bootstrap, and its etcd then created the cluster from the same list.
local function began_here(m, f, state)
	local initial = f.data_dir.cluster_id == f.cluster.id and f.data_dir.founders or {}
	for _, listed in ipairs(m.list) do
		local member = tables.find(initial, "name", listed.name)
		if not member or table.concat(member.peer_urls, ",") ~= table.concat(listed.peer_urls, ",") then return false end
	end
	local record = origin.of(state, f.cluster.id)
	return #initial == #m.list and origin.of(state, m.cluster_id) ~= nil and (not record or record.kind == "bootstrap")
end

-- If a template omits the token, the reserved bootstrap results in another cluster ID. Corrects such a reservation.
-- That of a restore, or of a policy with another `etcd.token`, is never corrected.
local function correct_reservation(m, f, state)
	if f.data_dir.state == "hidden" then return end -- it could not restart if its journal has only the reserved ID
	if m.confirmed or m.token:match("^(.*)%-" .. ("%x"):rep(8) .. "$") ~= f.me.token then return end
	for _, token in ipairs { ETCD_DEFAULT_TOKEN, f.me.token } do
		if derives_from(m, f.cluster, token) then
			m.cluster_id, m.token = f.cluster.id, token
			return
		end
	end
	if began_here(m, f, state) then m.cluster_id = f.cluster.id end
end

---@class MarkerConfirmation
---@field facts Facts?  of that cluster; the other fields need them
---@field state State?
---@field create boolean?  write a marker if there is none, as for a cluster that is older than the policy's `marker`
---@field replaces Id[]?  with `create`: clusters whose marker it takes

-- (waits) Confirms the marker: this cluster has had quorum -> true | nil, message
---@param store MarkerStore
---@param cluster_id Id
---@param options MarkerConfirmation?
function marker.confirm(store, cluster_id, options)
	options = options or {}
	local f = options.facts
	return update(store, function(m)
		if not m or tables.contains(options.replaces, m.cluster_id) then m = options.create and marker.of_cluster(f) end
		if not m then
			return nil, "the marker does not exist yet and cannot be created until all members have started. Then run "
				.. "`etcd-bootstrap finish`, unless you use `etcd-bootstrap supervise`", "missing"
		end
		if f and m.cluster_id ~= cluster_id then correct_reservation(m, f, options.state) end
		if m.cluster_id ~= cluster_id then
			return nil, ("the marker names cluster %s, but cluster %s has quorum (possible split brain). If cluster %s no "
				.. "longer runs anywhere, delete the marker")
				:format(etcd.hex(m.cluster_id), etcd.hex(cluster_id), etcd.hex(m.cluster_id)), "conflict"
		end
		if m.confirmed then return true end
		m.confirmed = true
		return m
	end)
end

return marker
