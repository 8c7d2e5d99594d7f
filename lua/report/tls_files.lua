-- tls_files.lua - inspects the certificates, keys and CA files that the local etcd and this node's probes use.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local net = require "core.net"
local x509 = require "core.x509"
local yaml = require "core.yaml"
local advice = require "report.advice"
local auto_tls = require "etcd.auto_tls"
local certificate_chain = require "etcd.certificate_chain"
local certificates = require "etcd.certificates"
local launches = require "launch.launches"
local overrides = require "etcd.overrides"
local tables = require "util.tables"

---@class TlsFiles
---@field findings TlsFinding[]
---@field paths string[]  the files in use
---@field denied string[]  those that this process may not read
---@field expires integer?  the earliest expiry, in Unix time
---@field changed number?  when this process saw a file change; earlier probes say nothing about the new one
---@field same_source boolean?  etcd runs, and connects to its peers from the same address as the probes
---@field leaves table<string, SeenCertificate>  by path; the supervisor saves them to recognize a renewal

---@class TlsFinding
---@field kind "expiring"|"invalid"|"suspect"  a suspect file is a fault only if handshakes fail on `port`
---@field untrusted boolean?  no CA in this node's CA file has signed the certificate
---@field uncovered string?  the host of this node's URL, which the certificate does not name
---@field proven boolean?  of a suspect file: new peer connections will fail, so it is a fault already
---@field path string
---@field text string
---@field remedy "renew"|"chain"|"ca"|"issue"|"clock"|"restore"|"reissue"|"reissue_ca"|"regenerate"
---@field port "client"|"peer"|nil

---@alias SeenCertificate {not_before: integer, not_after: integer, renewed: boolean?}

local tls_files = {}

local DAY = 86400
local ISSUED_MARGIN, RENEWED_MARGIN = 1 / 6, 1 / 10 -- with less of the lifetime left, an automatic renewal is overdue

-- Returns the path that etcd was given for a flag. With a configuration file, etcd ignores flags and variables.
local function etcd_path(policy, launch, port, name)
	local flag = (port == "peer" and "peer-" or "") .. name
	local path
	if not launch then
		path = overrides.setting(policy, flag)
	elseif launch.file then
		local document = yaml.decode(launch.file.text)
		local section = type(document) == "table" and document[port .. "-transport-security"]
		path = type(section) == "table" and section[name]
	else
		path = overrides.flag(launch.argv, flag) or launch.env["ETCD_" .. flag:upper():gsub("-", "_")]
	end
	-- A relative path, or one inside a container, does not name the same file for this process.
	local directory = type(path) == "string" and path:match "^/.*/"
	return directory and fs.stat(directory, { follow = true })
		and { path = path, name = "--" .. flag, user = launch and launch.author } or nil
end

-- Returns each certificate in use with its key and CA file. Any of the three may be absent.
local function key_pairs(policy, launch, me)
	local tls, list = policy.etcd.tls, {}
	local function file(key)
		local name = tls.issue and tls[key] == tls.issue.ca_cert and "issue.ca_cert" or key
		return tls[key] and { path = tls[key], name = "etcd.tls." .. name } or nil
	end
	for _, port in ipairs { "client", "peer" } do
		local prefix, url = port == "peer" and "peer_" or "", (me[port .. "_urls"] or {})[1]
		local secure = policy.etcd[prefix .. "scheme"] == "https"
		local ca = secure and file(prefix .. "ca") or nil
		if secure then
			table.insert(list, { port = port, url = url, ca = ca, cert = file(prefix .. "cert"), key = file(prefix .. "key"),
				serves_peers = port == "peer" and not tls.issue })
		end
		if secure and port == "client" and tls.probe_cert then
			table.insert(list, { port = port, ca = ca, cert = file "probe_cert", key = file "probe_key" })
		end
		for _, use in ipairs { "", "client-" } do
			table.insert(list, {
				port = port, url = use == "" and url or nil, ca = etcd_path(policy, launch, port, "trusted-ca-file") or ca,
				cert = etcd_path(policy, launch, port, use .. "cert-file"),
				key = etcd_path(policy, launch, port, use .. "key-file"), dials_peers = port == "peer" and use ~= "",
			})
		end
	end
	return list
end

-- Returns what does not depend on the time. Of a CA bundle, the certificate that counts is the longest-lived one that
-- has signed the chain, or else the longest-lived of all.
local function analyze(cert, key, ca, role, now)
	local chain, bundle, start = certificate_chain.needed(cert, ca), certificate_chain.parse(ca), 0
	local result = { chain = chain }
	if chain[1] and key then result.matches, result.key_error = crypto.matches(cert, key) end
	if chain[1] and ca then
		result.defect = certificate_chain.defect(cert, ca, math.floor(now), certificate_chain.USAGES[role])
	end
	for _, one in ipairs(chain) do start = math.max(start, one.not_before) end
	table.sort(bundle, function(a, b) return a.not_after > b.not_after end)
	result.anchor = bundle[1]
	for _, one in ipairs(chain[1] and bundle or {}) do
		local time = math.max(start, one.not_before)
		result.unverified = select(2, x509.verify(cert, one.pem, time, role))
		result.untrusted = result.unverified and not x509.verify(cert, one.pem, time, "any")
		if not result.untrusted then
			result.anchor = one
			break
		end
	end
	return result
end

-- An analysis takes milliseconds, so it is repeated only when a file changes.
local last = { analyses = {} }

-- Adds a finding, and returns it.
---@return TlsFinding?
local function report(scan, kind, file, remedy, text, proven)
	local tls = scan.policy.etcd.tls
	local issued = tls.issue and (file.path == tls.cert or file.path == tls.key) and remedy ~= "clock"
	if issued and not scan.started and kind ~= "expiring" then return nil end -- the next start replaces it
	table.insert(scan.result.findings, { kind = kind, path = file.path, port = scan.port, proven = proven or nil,
		remedy = issued and "issue" or remedy, text = ("%s: %s"):format(issued and "etcd.tls.issue" or file.name, text) })
	return scan.result.findings[#scan.result.findings]
end

local function read(scan, file)
	if file and scan.texts[file.path] == nil then
		local text, message, code = fs.read(file.path, nil, { user = file.user })
		if file.user and code == "denied" then return nil end -- etcd may have other rights than the record's author
		scan.texts[file.path] = text or false
		table.insert(scan.result.paths, file.path)
		if code == "denied" then
			table.insert(scan.result.denied, file.path)
		elseif not text then
			local directory = not file.path:find "^/" and fs.cwd()
			report(scan, "invalid", file, "restore",
				directory and ("%s (relative to the working directory, %s)"):format(message, directory) or message)
		end
	end
	return file and scan.texts[file.path] or nil
end

-- Returns whether a certificate has replaced one of a similar lifetime that was well used, but had not expired.
local function was_renewed(leaf, seen)
	if type(seen) ~= "table" or not math.type(seen.not_before) or not math.type(seen.not_after) then return false end
	if seen.not_after == leaf.not_after then return seen.renewed end
	local lifetime = seen.not_after - seen.not_before
	return leaf.not_before > seen.not_before + lifetime / 4 and leaf.not_before < seen.not_after
		and leaf.not_after - leaf.not_before > lifetime / 2
end

-- Returns how many seconds before its expiry a leaf is reported. Nobody renews by hand more often than daily.
local function margin(scan, path, leaf)
	local tls, share = scan.policy.etcd.tls, ISSUED_MARGIN
	if not (tls.issue and path == tls.cert) then
		local renewed = was_renewed(leaf, scan.seen[path]) or nil
		scan.result.leaves[path] = { not_before = leaf.not_before, not_after = leaf.not_after, renewed = renewed }
		if not renewed and leaf.not_after - leaf.not_before >= DAY then return certificates.SOON end
		share = RENEWED_MARGIN
	end
	local installed = (fs.stat(path, { follow = true }) or {}).mtime or 0 -- issuers backdate not_before
	return math.min(certificates.SOON, share * (leaf.not_after - math.max(leaf.not_before, math.min(installed, scan.now))))
end

local function check_dates(scan, file, one, remedy, seconds)
	local function describe(verb, time)
		return ("the certificate in %s (%s) %s %s"):format(file.path, one.subject, verb,
			os.date("!%Y-%m-%d %H:%M:%S UTC", time))
	end
	scan.result.expires = math.min(scan.result.expires or one.not_after, one.not_after)
	if one.not_after <= scan.now then
		report(scan, "invalid", file, remedy, describe("expired on", one.not_after))
	elseif one.not_before > scan.now then
		report(scan, "invalid", file, "clock", describe("is not valid before", one.not_before))
	elseif one.not_after - scan.now < (seconds or certificates.SOON) then
		report(scan, "expiring", file, remedy, describe("expires on", one.not_after))
	end
end

-- Returns whether the certificate is certain to be the one that this node presents to peers that verify clients.
local function is_peer_client(scan, pair)
	local flag, launch = "peer-client-cert-file", scan.launch
	local separate = overrides.setting(scan.policy, flag)
		or type(scan.policy.exec) == "function" and (not launch or launch.file or overrides.flag(launch.argv, flag))
	return pair.ca and (pair.dials_peers or pair.serves_peers and not separate)
end

-- Returns whether a CA certificate explains a failed verification. The fault is proven only for a peer certificate
-- whose chain this node's own CA file rejects.
local function check_issuers(scan, pair, defect)
	if not defect then return false end
	local tls = scan.policy.etcd.tls
	local probed = (pair.port == "peer" and certificates.for_peers or certificates.for_clients)(tls).verify
	if defect.openssl_only and not probed then return true end
	local proven = pair.serves_peers and probed
	if defect.usage == "clientAuth" then proven = is_peer_client(scan, pair) end
	local file = defect.trusted and pair.ca or pair.cert
	report(scan, "suspect", file, "reissue_ca", ("the %s CA certificate in %s (%s) %s%s"):format(defect.kind, file.path,
		defect.subject, defect.reason, defect.openssl_only and ", so OpenSSL rejects a chain that etcd accepts" or ""),
		proven and not defect.openssl_only)
	return true
end

-- The peers' CA files are unknown, so an issuer is proven wrong only if this node's own probes will reject it. Peers
-- connect to the URL in the member list, which need not be the one that this node would register now.
local function check_acceptance(scan, pair, found)
	local leaf, host = found.chain[1], pair.url and (net.url(pair.url) or {}).host
	local probed = pair.serves_peers and certificates.for_peers(scan.policy.etcd.tls).verify
	local verified = probed or pair.serves_peers and pair.ca and scan.members[2]
	local function suspect(text, proven)
		return report(scan, "suspect", pair.cert, "reissue", ("the certificate in %s %s"):format(pair.cert.path, text),
			proven and true)
	end
	if leaf.lacks == "serverAuth" and verified or leaf.lacks == "clientAuth" and is_peer_client(scan, pair) then
		suspect("lacks the extended key usage " .. leaf.lacks, true)
	end
	if not check_issuers(scan, pair, found.defect) and found.unverified then
		local finding = suspect(("fails verification against the CA in %s: %s"):format(pair.ca.path, found.unverified),
			probed and found.untrusted)
		if finding then finding.untrusted = found.untrusted or nil end
	end
	if host and not certificates.covers(leaf.names, host) then
		local by_common_name = not leaf.names[1] and not net.address(host) -- an etcd built with an old Go accepts that
		local finding = suspect(("is not valid for %s%s"):format(host,
			leaf.names[1] and ", only for " .. advice.names(leaf.names) or ""),
			verified and not by_common_name and tables.find(scan.members, "peer_url", pair.url))
		if finding then finding.uncovered = host end
	end
end

local function check_leaf(scan, pair, found)
	local path = pair.cert.path
	if found.key_error then
		report(scan, "invalid", pair.key, "restore", ("%s: %s"):format(pair.key.path, found.key_error))
	elseif found.matches == false then
		report(scan, "invalid", pair.key, "restore", ("the private key %s does not match %s"):format(pair.key.path, path))
	else
		check_acceptance(scan, pair, found)
	end
end

local function check_pair(scan, pair)
	local cert, key, ca = read(scan, pair.cert), read(scan, pair.key), read(scan, pair.ca)
	local role = pair.url and "node" or "client"
	local digest = crypto.sha256(table.concat({ cert or "", key or "-", ca or "", role }, "\0"))
	local found = scan.analyses[digest] or last.analyses[digest] or analyze(cert, key, ca, role, scan.now)
	scan.analyses[digest], scan.port = found, pair.port
	if found.anchor then
		check_dates(scan, pair.ca, found.anchor, "ca")
	elseif ca then
		report(scan, "invalid", pair.ca, "restore", pair.ca.path .. " contains no PEM certificate")
	end
	for i, one in ipairs(found.chain) do
		check_dates(scan, pair.cert, one, i == 1 and "renew" or "chain", i == 1 and margin(scan, pair.cert.path, one))
	end
	if found.chain[1] then
		check_leaf(scan, pair, found)
	elseif cert then
		report(scan, "invalid", pair.cert, "restore", pair.cert.path .. " contains no PEM certificate")
	end
end

local function check_automatic(scan, port)
	local etcd, prefix = scan.policy.etcd, port == "peer" and "peer_" or ""
	local enabled = etcd.tls[prefix .. "auto"] or overrides.on(scan.policy, prefix:gsub("_", "-") .. "auto-tls")
	local fault = enabled and not etcd.tls[prefix .. "cert"] and etcd.data_dir and auto_tls.fault(etcd.data_dir, port)
	if not fault then return end
	table.insert(scan.result.findings,
		{ kind = "invalid", path = fault.path, port = port, remedy = "regenerate", text = fault.text })
end

---Reads the files as they are now. A file that has several uses may have a finding for each.
---@param policy Policy
---@param state State?
---@param f Facts|{me: table, data_dir: table}|nil
---@param now number  Unix time
---@return TlsFiles
function tls_files.inspect(policy, state, f, now)
	local started, seen = f and (f.me.running or f.data_dir.locked), state and state:recall "certificates"
	local scan = {
		policy = policy, now = now, started = started, seen = type(seen) == "table" and seen or {}, texts = {},
		analyses = {}, result = { findings = {}, paths = {}, denied = {}, leaves = {} },
		members = (state and state:recall "members" or {}).addresses or {},
		launch = started and state and launches.read(state).running,
	}
	for _, pair in ipairs(key_pairs(policy, scan.launch, f and f.me or {})) do
		if pair.cert or pair.ca and not tables.contains(scan.result.paths, pair.ca.path) then check_pair(scan, pair) end
	end
	check_automatic(scan, "peer")
	check_automatic(scan, "client")
	for digest in pairs(last.analyses) do last.changed = not scan.analyses[digest] and now or last.changed end
	last.analyses, scan.result.changed = scan.analyses, last.changed
	scan.result.same_source = started and not overrides.binds_source(policy)
	return scan.result
end

return tls_files
