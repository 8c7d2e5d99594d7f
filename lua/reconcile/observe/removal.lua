-- Finds out whether a cluster that lacks this node's member has removed it, or has never known it. A cluster that is
-- bootstrapped again from the same list has the old ID, and must not make the old one's members give up their data.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local etcd = require "core.etcd"
local http = require "core.http"

local removal = {}

-- (waits) etcd rejects a Raft stream with 410 for a removed member, and with 404 for an unknown one. Without the header
-- X-Raft-To it rejects any other too, so no stream is ever opened.
local function request_stream(run, probe, member_id)
	return http.request {
		url = ("%s/raft/stream/message/%s"):format(probe.peer_url, etcd.hex(member_id)), proxy = false,
		headers = { ["x-etcd-cluster-id"] = etcd.hex(probe.cluster_id), ["x-server-version"] = probe.version,
			["x-min-cluster-version"] = "3.0.0" },
		timeout = run.policy.etcd.probe_timeout, tls = certificates.for_peers(run.policy.etcd.tls),
	}
end

---(waits) Sets `unrelated` on the probes of the etcds that have never known this node's member, unless another one
---confirms its removal.
---@param run Run
---@param probes table<string, Probe>
---@param data DataDir
function removal.verify(run, probes, data)
	local unaware = {}
	for _, probe in pairs(not data.unused and not data.blank and probes or {}) do
		local witness = probe.verdict == "quorum" and probe.cluster_id == data.cluster_id and probe.cluster_version
		local response = witness and not clusters.find(probe.members, data.member_id)
			and request_stream(run, probe, data.member_id)
		if response and response.status == 410 then return end
		if response and response.status == 404 and response.body:find "sender not found" then table.insert(unaware, probe) end
	end
	for _, probe in ipairs(unaware) do probe.unrelated = true end
end

return removal
