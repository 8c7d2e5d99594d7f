-- marker.lua - the founding marker: a record of which cluster was founded, kept outside of the machines, so that it
-- survives the loss of all of them.  Here is what it says and how it is reserved and confirmed; stores/ has the
-- stores that keep it.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local format = require "etcd.marker_format"
local check = require "util.check"
local tables = require "util.tables"
local tasks = require "util.task"
local guard = require "standing.guard"
local guarded = require "util.guarded"

local marker = { text = format.text, parse = format.parse }

local PATIENCE = 10 -- seconds that a store gets for one answer: a bucket may be silent
local OVER = 1 -- seconds after which one that heeds no deadline is left alone

local TRIES = 3 -- of a confirmation, others being at it as well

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

---Names the operation unless the store's error already does, as those of the built-in stores do.
---@param verb "read"|"write"
---@param why string
---@return string
function marker.failure(verb, why)
	return why:find("bootstrap marker", 1, true) and why or ("cannot %s the bootstrap marker: %s"):format(verb, why)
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
		if code ~= "conflict" or try == TRIES then return written and true, why end
	end
end

-- (waits) Makes the marker name the cluster that was restored, whichever it named before -> true | nil, message
---@param m Marker
function marker.replace(store, m)
	return update(store, function(old) return old and old.cluster_id == m.cluster_id or m end)
end

-- The marker of a cluster that works -> Marker | nil where not enough is known
local function of_cluster(f)
	local list = {}
	for i, member in ipairs(f.cluster.members) do list[i] = { name = member.name, peer_urls = member.peer_urls } end
	local m = {
		cluster_id = f.cluster.id, token = f.me.token, list = list, founder = f.me.name, time = f.now, confirmed = false,
	}
	return not format.problem(m) and m or nil
end

-- (waits) Confirms the marker: this cluster has had quorum -> true | nil, message
---@param store MarkerStore
---@param cluster_id Id
---@param f Facts?  of that cluster: it gets a marker where there is none, since it was founded before the policy had
--- one, or was restored by hand
---@param replaces Id[]?  with `f`: clusters whose marker it takes
function marker.confirm(store, cluster_id, f, replaces)
	return update(store, function(m)
		if not m or tables.contains(replaces, m.cluster_id) then m = f and of_cluster(f) end
		if not m then
			return nil, "the marker does not exist yet and cannot be created until all members have started. Then run "
				.. "`etcd-bootstrap finish`, unless you use `etcd-bootstrap supervise`"
		end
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
