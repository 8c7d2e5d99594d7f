-- tls.lua - the problems of certificates, from this node's files and from the handshakes of its probes. Pure.
-- SPDX-License-Identifier: MIT
local auto_tls = require "etcd.auto_tls"
local advice = require "report.advice"
local clusters = require "facts.clusters"
local step_list = require "util.step_list"
local tables = require "util.tables"

local tls = {}

local REMEDIES = {
	renew = "Renew the certificate with its existing key (`etcd-bootstrap cert` has --renew for that) and replace the "
		.. "file; etcd needs no restart",
	chain = "Renew that intermediate CA certificate and replace it in the file; etcd needs no restart",
	ca = "Extend the CA certificate as in docs/runbooks/expired-certificates.md, install it on every node and client, "
		.. "and restart etcd, which reads it only at its start",
	issue = "The supervisor renews it unless the node is paused or the issuer fails. Without a "
		.. "supervisor, restart the service, one node at a time",
	clock = "Check the clocks of this node and of the issuer",
	restore = "Put the right file back; a running etcd needs no restart",
	regenerate = auto_tls.ADVICE,
	reissue_ca = "Reissue that CA certificate with its existing key and subject, as in "
		.. "docs/runbooks/expired-certificates.md, and replace it in every file that holds it, on every node and client. "
		.. "The certificates that it has signed stay valid. Restart each etcd whose CA file has changed",
	replace_ca = "That CA file rejects the other nodes' certificates too, so put the cluster's CA certificate back, and "
		.. "restart etcd, which reads it only at its start",
	reissue = { "Install a certificate from the cluster's CA that covers this node's address and allows server and client "
		.. "authentication; etcd needs no restart", "If the CA file is the wrong one, correct it and restart etcd" },
}

local DISTRUST = tables.set "untrusted refused closed" -- the failures for which either side may be at fault

local function is_own(f, probe)
	return tables.contains(f.me.peer_urls or {}, probe.peer_url)
end

-- Another node's bad certificate says nothing about ours.
local function is_confirmed(finding, f)
	return tables.any(f and f.probes or {}, function(probe)
		local failure = probe[finding.port .. "_tls"]
		return failure and (is_own(f, probe) or DISTRUST[failure.kind])
	end)
end

---Returns the findings that break new connections now, and those that will. Each file appears once. Without facts,
---it returns only what the files prove.
---@param files TlsFiles
---@param f Facts?
---@return TlsFinding[] invalid, TlsFinding[] expiring
function tls.faults(files, f)
	local invalid, expiring, named = {}, {}, {}
	for _, kind in ipairs { "invalid", "suspect", "expiring" } do
		local explained = invalid[1]
		for _, one in ipairs(files.findings) do
			local certain = one.kind ~= "suspect" or not explained and (one.proven or is_confirmed(one, f))
			if one.kind == kind and not named[one.path] and certain then
				named[one.path] = true
				table.insert(kind == "expiring" and expiring or invalid, one)
			end
		end
	end
	return invalid, expiring
end

-- What the job knows replaces the general remedy.
local function renewal_advice(job)
	if job.detail and job.detail ~= job.error then return "The renewal is waiting: " .. job.detail end
	return job.error and table.concat({ "The last renewal failed: " .. job.error, job.advice }, "; ")
end

-- Returns whether this node's CA file rejects the certificate of every other node that has shown one.
local function trusts_nobody(f)
	local rejected = false
	for _, probe in pairs(f and f.probes or {}) do
		local untrusted = (probe.peer_tls or {}).kind == "untrusted" or (probe.client_tls or {}).kind == "untrusted"
		if not is_own(f, probe) and not untrusted and (clusters.is_etcd(probe) or tls.failure(probe)) then return false end
		rejected = rejected or untrusted and not is_own(f, probe)
	end
	return rejected
end

-- The advice for a changed address includes a restart.
local function remedy_of(finding, s, f)
	if finding.uncovered and finding.remedy == "reissue" and tables.find(s.found, "code", "peer-url-stale/local") then
		return ("To keep the new address, install a certificate from the cluster's CA that covers %s and allows server and "
			.. "client authentication"):format(finding.uncovered)
	end
	return REMEDIES[finding.untrusted and trusts_nobody(f) and "replace_ca" or finding.remedy]
end

local function describe(findings, renewal, s, f)
	local texts, remedies = {}, {}
	for i, one in ipairs(findings) do
		texts[i] = one.text
		local remedy = one.remedy == "issue" and renewal and renewal_advice(renewal) or remedy_of(one, s, f)
		if not tables.contains(remedies, remedy) then table.insert(remedies, remedy) end
	end
	local effect = findings[1].proven and "this node's certificate is refused on new peer connections: "
		or findings[1].kind == "suspect" and "this node's certificate is refused: " or ""
	return effect .. table.concat(texts, "; "), step_list.of(table.unpack(remedies))
end

---Returns how the handshake at a port failed. A closed connection is no evidence: a stopping etcd closes them too.
---@param probe Probe?
---@param port "peer"|"client"
---@return TlsFailure?
function tls.failure_at(probe, port)
	local failure = probe and probe[port .. "_tls"]
	return failure and failure.kind ~= "closed" and failure or nil
end

---Returns how a handshake of a probe failed, at either port.
---@param probe Probe
---@return TlsFailure?
function tls.failure(probe)
	return tls.failure_at(probe, "peer") or tls.failure_at(probe, "client")
end

---Returns whether handshakes fail while enough voters may be running, so that no recovery is needed for quorum.
---@param f Facts
---@return boolean
function tls.hides_quorum(f)
	if not tables.any(f.probes, tls.failure) then return false end
	local running = 0
	for _, probe in pairs(f.probes) do
		if clusters.is_etcd(probe) or probe.peer_tls or probe.client_tls then running = running + 1 end
	end
	return not f.clusters[1] or tables.any(f.clusters, function(cluster)
		return running >= clusters.majority(#clusters.voters(cluster))
	end)
end

-- These problems take the place of no-quorum, so they say if quorum is unknown.
local function with_effect(f, detail)
	local hidden = f and not tables.find(f.clusters, "quorum", true) and tls.hides_quorum(f)
	return (hidden and "cannot tell whether a cluster has quorum: " or "") .. detail
end

-- Adds a problem, and returns it, if a client's host has no accepted handshake. With TLS 1.3, a refused certificate
-- may show only as a closed connection.
local function of_client(f, add)
	if not f.unlisted_host or tables.any(f.probes, clusters.is_etcd) then return nil end
	local keys = tables.filter(tables.sorted(f.probes), function(key)
		return DISTRUST[(f.probes[key].client_tls or {}).kind]
	end)
	if not keys[1] then return nil end
	local detail = ("TLS connections to %s fail: %s"):format(advice.names(keys), f.probes[keys[1]].client_tls.why)
	return add("certificate-invalid", detail,
		{ advice.CLIENT_FILES, "If this host's files are right, run `etcd-bootstrap diagnose` on a node" })
end

-- The local files are in order here. They are still the likelier fault if several nodes disagree and none agrees.
local function of_handshakes(files, f, add)
	if of_client(f, add) then return end
	local nodes, others, reason, distrust, accepted = {}, {}, nil, 0, false
	local serves = tables.any(f.probes, function(probe) return is_own(f, probe) and probe.verdict == "quorum" end)
	for _, key in ipairs(tables.sorted(f.probes)) do
		local probe = f.probes[key]
		local failure, other = tls.failure(probe), not is_own(f, probe)
		-- A healthy etcd closes a peer connection if the certificate does not cover its source address.
		failure = failure or files.same_source and probe.verdict == "quorum" and probe.peer_tls or nil
		if failure then
			nodes[#nodes + 1], reason = probe.name or key, reason or failure.why
			if other then table.insert(others, nodes[#nodes]) end
			if other and DISTRUST[failure.kind] then distrust = distrust + 1 end
		elseif other and clusters.is_etcd(probe) and not probe.peer_tls then
			accepted = true
		end
	end
	if not reason then return end
	local detail = ("TLS connections to %s fail: %s"):format(advice.names(nodes), reason)
	if distrust > 1 and not accepted then
		local problem = add("certificate-invalid", detail,
			"Give this node the cluster's CA file, and a certificate from that CA that covers all its addresses; or else "
				.. "correct the other nodes' files. Restart each etcd whose CA file has changed")
		if serves then problem.severity = "warning" end
		return
	end
	local quorum = tables.find(f.clusters, "quorum", true)
	local step = "Check that the local etcd uses the files in etcd.tls, and restart it if its CA file has changed"
	if others[1] then
		step = ("Check the certificates with `etcd-bootstrap diagnose` on %s, and restart etcd there if its CA file has "
			.. "changed"):format(advice.names(others))
	end
	add(quorum and "probe-failed/minority" or "probe-failed", with_effect(f, detail), step)
end

---Adds at most one problem for what fails now, and one for what expires soon. A failed renewal belongs to the problem
---of the issued certificate.
---@type Detector
function tls.detect(s, add)
	local f, files = not (s.stale or s.host.unreadable) and s.facts or nil, s.host.tls or { findings = {} }
	local renewal, denied = tables.find(s.jobs, "name", "renewal"),
		tables.find(s.found, "code", "permission-denied/credentials")
	local invalid, expiring = tls.faults(files, f)
	if invalid[1] then
		local detail, step = describe(invalid, renewal, s, f)
		add("certificate-invalid", with_effect(f, detail), step).key = detail
	elseif f and not denied and not (files.changed and f.now <= files.changed) then
		of_handshakes(files, f, add)
	end
	if expiring[1] then add("certificate-expiring", describe(expiring, renewal, s)) end
end

return tls
