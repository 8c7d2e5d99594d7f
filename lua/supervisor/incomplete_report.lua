-- Serves the progress of incomplete data on the peer port, in place of the etcd that must not start. The other nodes
-- would otherwise take this one for lost, and restore or recover without its writes.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local fs = require "core.fs"
local identity = require "facts.identity"
local json = require "core.json"
local log = require "core.log"
local private = require "util.private"
local rollcall = require "reconcile.observe.rollcall"
local stopped_member = require "restore.order.stopped_member"

local incomplete_report = {}

local state_of = private() -- by Supervisor: the `server`, its `settings`, and whether the data was `incomplete`

---Frees the peer port.
---@param node Supervisor
function incomplete_report.close(node)
	local state = state_of(node)
	if state.server then state.server:close() end
	state.server = nil
end

-- Returns a string that changes with the peer port's URL and certificates.
local function listener_settings(policy, f)
	local tls = policy.etcd.tls
	local function contents(path) return path and fs.read(path) or "" end
	return ("%s %s %s"):format(identity.peer_listen(policy, f), tls.peer_auto, tls.peer_client_auth)
		.. contents(tls.peer_cert) .. contents(tls.peer_ca)
end

---Begins, updates or ends the report.
---@param node Supervisor
---@param data DataDir?  by default, it is read from the disk
function incomplete_report.update(node, data)
	local run, f, place = node.services.run, node.services.history.facts, datadir.of(node.services.policy)
	data = data or datadir.read(place)
	local state = state_of(node)
	state.incomplete = data.incomplete
	local member = data.incomplete and f and f.me.peer_urls[1] and stopped_member(place)
	if not (run and f and member) or member.damaged then return incomplete_report.close(node) end
	local settings, message = listener_settings(run.policy, f), nil
	if settings ~= state.settings then incomplete_report.close(node) end
	if not state.server then state.server, message = rollcall.listen(run, f, {}) end
	state.settings = settings
	if node.once("incomplete port", message) then
		log.warn(("%s. The other nodes cannot see that this one has data"):format(message))
	end
	local body = json.encode { data = "incomplete", cluster_id = etcd.hex(data.cluster_id), revision = member.revision,
		committed = member.truncated and member.committed, applied_term = member.applied_term }
	if state.server then state.server:set("/bootstrap", body) end
end

---Updates the report if the data was incomplete. Call it before a reconcile pass, which may need the peer port.
---@param node Supervisor
function incomplete_report.refresh(node)
	if state_of(node).incomplete then incomplete_report.update(node) end
end

return incomplete_report
