-- trust.lua - tests a certificate against the running members. etcd reads a certificate at every
-- handshake, but a CA file only when it starts, so the files on disk do not tell what it accepts.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local http = require "core.http"
local task = require "core.task"
local x509 = require "core.x509"
local issuer = require "tls.issuer"
local pem_bundle = require "util.pem_bundle"
local tables = require "util.tables"
local tasks = require "util.task"

local trust = {}

local TIMEOUT = 3 -- seconds
local LAST_CHANCE = 0.1 -- of a certificate's lifetime
local SILENT = tables.set "timeout refused unreachable dns"

local function request(url, tls)
	return http.request { url = url .. "/version", tls = tls, timeout = TIMEOUT, proxy = false }
end

-- The members are known from the last start too, since a replaced CA file makes every probe fail.
local function member_urls(run, f)
	local list, known = {}, run.state:recall "members"
	for _, member in ipairs(f.cluster and f.cluster.members or {}) do
		list[#list + 1] = { peer_url = member.peer_urls[1], client_url = member.client_urls[1] }
	end
	return list[1] and list or known and known.addresses or {}
end

-- Returns whether every etcd that accepts the installed certificate accepts the new one too, as far as the CA file
-- shows: each of its certificates, alone or left out, makes no difference between the two.
local function same_ca(installed, chain, ca)
	local now, leaf, blocks = math.floor(task.time()), crypto.certificate(installed), pem_bundle.certificates(ca)
	local valid_at = math.min(now, leaf and leaf.not_after and leaf.not_after - 1 or now)
	for i, block in ipairs(blocks) do
		for _, part in ipairs { block, table.concat(blocks, "", 1, i - 1) .. table.concat(blocks, "", i + 1) } do
			if x509.verify(installed, part, valid_at) and not x509.verify(chain, part, now) then return false end
		end
	end
	return x509.verify(installed, ca, valid_at) ~= nil
end

-- Waiting for an absent member must not let the certificate expire, which would lock out every member.
local function can_wait(installed)
	local leaf = crypto.certificate(installed)
	if not leaf or not leaf.not_before or not leaf.not_after then return false end
	return leaf.not_after - task.time() > LAST_CHANCE * (leaf.not_after - leaf.not_before)
end

local function is_placeholder(installed)
	return tables.contains((crypto.certificate(installed) or {}).names, issuer.PLACEHOLDER)
end

-- Returns whether etcd at this URL "accepts" the candidate, "rejects" only that, or is "silent". A port that completes
-- no handshake at all, as behind a TCP proxy while etcd is down, confirms nothing.
local function verdict(url, installed, candidate)
	local response, _, code = request(url, candidate)
	if response then return "accepts" end
	if SILENT[code] then return "silent" end
	if not request(url, installed) then return "silent" end
	return request(url, candidate) and "accepts" or "rejects"
end

---(waits) Returns why a new certificate for the same key must not be installed yet: a running etcd accepts only the
---installed one, or the CA differs and a member has not confirmed that it trusts it.
---@param run Run
---@param f Facts
---@param chain string
---@return string?
---@return boolean? waiting  the reason is a member, and not a failure of this test
function trust.obstacle(run, f, chain)
	local tls = run.policy.etcd.tls
	local path, targets, peer_ports = tls.cert .. ".candidate", {}, {}
	local _ <close> = setmetatable({}, { __close = function() fs.remove(path) end })
	local ok, message = fs.write(path, chain, { mode = "0644", inherit = true })
	if not ok then return message end
	for _, member in ipairs(member_urls(run, f)) do
		targets[#targets + 1] = member.peer_url
		targets[#targets + 1] = member.client_url
		peer_ports[member.peer_url or ""] = true
	end
	-- The server is not verified: our CA file may no longer cover it, and nothing is sent or believed but a handshake.
	local installed = { cert = tls.cert, key = tls.key, verify = false }
	local candidate = { cert = path, key = tls.key, verify = false }
	local at = {}
	tasks.map(targets, function(url)
		local result = verdict(url, installed, candidate)
		if result == "rejects" or peer_ports[url] then at[result] = at[result] and at[result] < url and at[result] or url end
		return true
	end)
	local keep = ("Keep both CAs in %s on every node"):format(tls.issue.ca_cert)
	if at.rejects then
		local restart = run.policy.keep.rollout and "; keep.rollout then restarts the members"
			or ", and run `etcd-bootstrap restart` on that member's node"
		return ("the running etcd at %s does not trust the CA of the new certificate yet, so the old one stays. %s%s")
			:format(at.rejects, keep, restart), true
	end
	local current = fs.read(tls.cert) or ""
	if not at.silent or not can_wait(current) or is_placeholder(current) then return nil end
	if same_ca(current, chain, fs.read(tls.issue.ca_cert) or "") then return nil end
	return ("the member at %s does not respond, so it has not confirmed that it trusts the CA of the new certificate, and "
		.. "the old one stays. %s until that member is back"):format(at.silent, keep), true
end

return trust
