-- Finds policy settings that are valid but have no effect. They cause warnings, not errors, because existing clusters
-- must keep starting. Only the bootstrap of a cluster whose TLS settings would be ignored is refused.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local lazy = require "util.lazy"
local nearest = lazy "util.nearest"
local paths = lazy "util.paths"
local registered_names = require "script.registered_names"
local tables = require "util.tables"

local ineffective = {}

local LISTENERS = {
	{ name = "client", prefix = "", extra = { "ETCD_CLIENT_CRL_FILE", "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME" } },
	{ name = "peer", prefix = "peer_", extra = { "ETCD_PEER_CRL_FILE", "ETCD_PEER_CERT_ALLOWED_CN",
		"ETCD_PEER_CERT_ALLOWED_HOSTNAME" } },
}
local TLS_EXTRA = { "ETCD_CIPHER_SUITES", "ETCD_TLS_MIN_VERSION", "ETCD_TLS_MAX_VERSION" }
-- The variables of etcd 3.4 to 3.7 that its configuration file lacks.
local FLAGS_ONLY = [[CLIENT_CRL_FILE CONFIG_FILE FORCE_NEW_CLUSTER PEER_CRL_FILE PROXY_DIAL_TIMEOUT PROXY_FAILURE_WAIT
	PROXY_READ_TIMEOUT PROXY_REFRESH_INTERVAL PROXY_WRITE_TIMEOUT RAFT_READ_TIMEOUT RAFT_WRITE_TIMEOUT]]

local function first_set(settings, keys, prefix)
	for _, key in ipairs(keys) do
		if settings[(prefix or "") .. key] then return (prefix or "") .. key end
	end
end

local function serves_tls(etcd, listener)
	local urls = type(etcd.listen) == "table" and etcd.listen[listener.name]
	if not urls then return etcd[listener.prefix .. "scheme"] == "https" end
	return table.concat(urls, " "):lower():find("https://", 1, true) ~= nil
end

---Checks the TLS settings of one listener. Returns the warning if it would serve plain HTTP by accident.
---@param given table  the policy's `etcd` table without defaults
---@return string?
local function check_listener(etcd, given, listener, warn)
	local tls, prefix = etcd.tls, listener.prefix
	local scheme, enables_tls = prefix .. "scheme", first_set(tls, { "client_auth", "cert", "auto" }, prefix)
	if serves_tls(etcd, listener) then
		local verifies = first_set(tls, { "client_auth", "ca" }, prefix)
		if tls[prefix .. "auto"] and verifies then
			warn("etcd.tls.%s has no effect with etcd.tls.%sauto: etcd does not authenticate %ss; replace etcd.tls.%sauto "
				.. "with etcd.tls.%scert and etcd.tls.%skey", verifies, prefix, listener.name, prefix, prefix, prefix)
		elseif tls[prefix .. "client_auth"] == false and verifies then
			warn("etcd.tls.%sclient_auth = false has no effect: etcd requires %s certificates whenever etcd.tls.%s is set; "
				.. "remove one of the two", prefix, listener.name, verifies)
		end
	elseif (given[scheme] == "https" or tls.issue) and enables_tls then
		warn("etcd.tls.%s has no effect: etcd.listen.%s has no https URL; change its URLs to https:// to enable TLS",
			enables_tls, listener.name)
	elseif given[scheme] == nil then
		local key = enables_tls or first_set(tls, { "ca", "probe_cert" }, prefix)
		local variable = first_set(etcd.extra, listener.extra)
		if not key and not variable then return nil end
		local message = warn('%s has no effect: etcd.%s is not set, so %ss use plain HTTP without authentication; '
			.. 'set etcd.%s = "https" (or "http" if this is intended)', key and "etcd.tls." .. key or "etcd.extra." .. variable,
			scheme, listener.name, scheme)
		return enables_tls and message
	end
end

-- A name that resembles none of etcd's may be meant for a wrapper, or for a newer etcd.
local function check_variable_names(extra, warn)
	if not next(extra) then return end
	local known, names = tables.set(FLAGS_ONLY, "ETCD_"), {}
	for _, set in ipairs { require "etcd.config_keys", check.ours, check.contradicts } do
		for name in pairs(set) do known[name] = true end
	end
	for name in pairs(known) do names[#names + 1] = name:sub(#"ETCD_" + 1) end
	for _, name in ipairs(tables.sorted(extra)) do
		local suffix = name:sub(#"ETCD_" + 1)
		if not known[name] and nearest.mistyped(suffix, names) then
			warn("etcd.extra.%s is not a setting of etcd 3.4 to 3.7, and has no effect; did you mean ETCD_%s?", name,
				nearest.name(suffix, names))
		end
	end
end

local function check_outputs(policy, warn)
	local seen = {}
	for _, output in ipairs(policy.output) do
		if output.path == "-" then
			local key = first_set(output, { "reload", "mode", "owner" })
			if key then warn('output["-"].%s has no effect on standard output; remove it, or write to a file', key) end
		else
			local file = policy.output[2] and not output.path:find "\0" and paths.identity(output.path) or output.path
			if seen[file] then warn("outputs %s and %s are the same file; remove one of them", seen[file], output.path) end
			seen[file] = output.path
		end
	end
end

---Returns the warnings about a policy, and separately those that forbid a bootstrap.
---@param policy Policy
---@param given table  the policy's `etcd` table without defaults
---@return string[] warnings, string? plaintext
function ineffective.find(policy, given)
	local warnings, plaintext, etcd = {}, {}, policy.etcd
	local function warn(message, ...)
		warnings[#warnings + 1] = message:format(...)
		return warnings[#warnings]
	end
	for _, listener in ipairs(LISTENERS) do plaintext[#plaintext + 1] = check_listener(etcd, given, listener, warn) end
	local variable = first_set(etcd.extra, TLS_EXTRA)
	if variable and not first_set(etcd.tls, { "cert", "auto", "peer_cert", "peer_auto" }) then
		warn("etcd.extra.%s has no effect without TLS; set etcd.scheme and etcd.tls", variable)
	end
	for _, name in ipairs(tables.sorted(etcd.extra)) do
		if etcd.extra[name] == "" and (os.getenv(name) or "") ~= "" then
			warn("etcd.extra.%s is empty, so etcd inherits the value from the environment; to clear it, unset %s in the "
				.. "environment", name, name)
		end
	end
	check_variable_names(etcd.extra, warn)
	local _, relative = registered_names.first(policy.register)
	if relative and etcd.tls.issue and not etcd.tls.issue.names then
		warn("issued certificates do not cover the name of register[%d], because it is relative to its zone; write the "
			.. "name in full", relative)
	end
	if policy.upgrade and not policy.backup then
		warn("the policy key `upgrade` has no effect without `backup`, because a rolling upgrade takes a snapshot first; "
			.. "set backup.to in the policy")
	end
	if policy.backup and not policy.keep.house then
		warn("backup.every is ignored on this node: with keep.house = false it takes no scheduled backups. "
			.. "Make sure that another node has keep.house = true")
	end
	local obstacle = policy.found == "refused" and 'found = "refused"' or policy.rebootstrap and "rebootstrap = true"
		or etcd.data_dir == false and "etcd.data_dir = false"
	local restores = policy.backup and policy.backup.restore == "auto"
	if restores and obstacle then
		warn('backup.restore = "auto" has no effect with %s in the policy; remove one of the two', obstacle)
	elseif restores and policy.backup.encrypt and not policy.backup.decrypt then
		warn 'backup.restore = "auto" cannot restore encrypted backups without backup.decrypt; set that key in the policy'
	end
	check_outputs(policy, warn)
	return warnings, plaintext[1] and table.concat(plaintext, "; ")
end

---Refuses a plan that would bootstrap a new cluster despite `policy.plaintext`. A waiting node keeps waiting, because
---its peers may belong to a cluster that is down, but exits with status 2 at the timeout.
---@param policy Policy
---@param facts Facts
---@param plan Plan
---@return Plan?, string?, Code?
function ineffective.restrict(policy, facts, plan)
	if not policy.plaintext then return plan end
	local data = facts.data_dir
	local started_before = data.state == "member" or data.claim or data.state == "hidden" and facts.journal.clusters[1]
	if started_before or facts.clusters[1] then return plan end
	local refusal = "refusing to bootstrap a new cluster: " .. policy.plaintext
	if plan.action == "claim" or plan.action == "new" then return nil, refusal, "usage" end
	if plan.action == "wait" and not plan.exit then plan.exit, plan.reason = 2, plan.reason .. "; " .. refusal end
	return plan
end

return ineffective
