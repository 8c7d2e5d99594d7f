-- certificates.lua - checks the files of the policy's etcd.tls and the password file once, at the start.  A file that
-- is missing, does not fit its key or is about to expire is reported with its key and path, instead of causing a
-- failed TLS handshake later.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local net = require "core.net"
local textfile = require "util.textfile"
local lazy = require "util.lazy"
local certificate_chain = lazy "etcd.certificate_chain"
local pem_bundle = lazy "util.pem_bundle"

local certificates = {}

local DAY = 86400
local CA_OF = { cert = "ca", probe_cert = "ca", peer_cert = "peer_ca" }

---An expiry is reported this many seconds ahead.
certificates.SOON = 30 * DAY

local function day(time)
	return os.date("!%Y-%m-%d", time)
end

-- Every certificate of a PEM text, parsed -> list | nil, message
local function chain_of(bundle)
	local list = {}
	for _, block in ipairs(pem_bundle.certificates(bundle)) do
		local one, why = crypto.certificate(block)
		if not one then return nil, why end
		list[#list + 1] = one
	end
	if not list[1] then return nil, "no PEM certificate found; the file must contain a BEGIN CERTIFICATE block" end
	return list
end

-- The certificate whose expiry counts for a file: in a chain the one that expires first; among authorities the one
-- that expires last, since old ones may remain beside the new.
local function decisive(list, authorities)
	local found = list[1]
	for _, one in ipairs(list) do
		local earlier = one.not_after < found.not_after
		if authorities ~= earlier and one.not_after ~= found.not_after then found = one end
	end
	return found
end

-- What to report about a certificate's validity -> level, text | nothing
local function judge(one, now, name, path)
	if one.not_after <= now then
		return "error", ("%s: the certificate in %s (%s) expired on %s: renew it")
			:format(name, path, one.subject, day(one.not_after))
	elseif one.not_before > now then
		return "error", ("%s: the certificate in %s (%s) is not valid before %s: check the system clock")
			:format(name, path, one.subject, day(one.not_before))
	elseif one.not_after - now < certificates.SOON then
		local days = (one.not_after - now) // DAY
		return "warn", ("%s: the certificate in %s (%s) expires on %s, in %d day%s: renew it")
			:format(name, path, one.subject, day(one.not_after), days, days == 1 and "" or "s")
	end
end

local function read(found, key, path)
	local text, why, code = fs.read(path)
	-- etcd reads these files itself. Go's PEM decoder skips a block that does not start at the beginning of a line.
	local for_etcd = key:find "^etcd%.tls%." and not key:find "probe_"
	if text and for_etcd and textfile.has_bom(text) and not text:find "^\xEF\xBB\xBF[^-]" then
		text, why = nil, ("%s starts with a byte order mark (BOM), which etcd cannot read; save it as plain ASCII")
			:format(path)
	end
	if not text then
		table.insert(found, { level = "error", broken = true, text = ("%s: %s"):format(key, why), path = path, code = code })
	end
	return text
end

local function look_at(found, set, key, now)
	local path = key == "issue.ca_cert" and set.tls.issue.ca_cert or set.tls[key]
	local name = "etcd.tls." .. key
	local pem = path and read(found, name, path)
	if not pem then return end
	local list, why = chain_of(pem)
	if not list then
		table.insert(found, { level = "error", broken = true, text = ("%s: %s: %s"):format(name, path, why) })
		return
	end
	local ca = list[2] and CA_OF[key] and set.tls[CA_OF[key]]
	if ca then list = certificate_chain.needed(pem, (fs.read(ca))) end
	local one = decisive(list, key:find "%f[%a]ca%f[%A]" ~= nil)
	local level, text = judge(one, now, name, path)
	if level then table.insert(found, { level = level, text = text, dated = true }) end
	return pem
end

local function look_at_key(found, set, key, cert)
	local path = set.tls[key]
	local name = "etcd.tls." .. key
	local pem = path and read(found, name, path)
	if not pem or not cert then return end
	local same, why = crypto.matches(cert, pem)
	if not same then
		why = why or ("the private key does not match %s; install the key that this certificate was issued for")
			:format(set.tls[key:gsub("key$", "cert")])
		table.insert(found, { level = "error", broken = true, text = ("%s: %s: %s"):format(name, path, why) })
	end
end

local function look_at_password(found, path)
	local stat = fs.stat(path, { follow = true })
	if not read(found, "etcd.password_file", path) or not stat then return end
	if stat.mode & 4 ~= 0 then
		table.insert(found, { level = "warn", text = ("etcd.password_file: %s is world-readable; run chmod o-r on it")
			:format(path) })
	end
end

-- What is wrong with the files that the policy names.  broken: it cannot be used at all.  code: `path` is unreadable.
---@param set PolicyEtcd
---@param now number  Unix time
---@return {level: "warn"|"error", text: string, broken: boolean?, dated: boolean?, path: string?, code: Code?}[]
function certificates.check(set, now)
	local found = {}
	local issue = set.tls.issue -- its certificate is checked by tls.renewal
	if issue then look_at(found, set, "issue.ca_cert", now) end
	if issue and set.tls.ca ~= issue.ca_cert then look_at(found, set, "ca", now) end
	for _, prefix in ipairs(issue and { "probe_" } or { "", "peer_", "probe_" }) do
		look_at(found, set, prefix .. "ca", now)
		look_at_key(found, set, prefix .. "key", look_at(found, set, prefix .. "cert", now))
	end
	if set.password_file then look_at_password(found, set.password_file) end
	return found
end

-- Names ---------------------------------------------------------------------------------------

function certificates.covers(names, host)
	local domain = host:match "^[^.]+%.(.+)$"
	for _, name in ipairs(names) do
		local its = net.address(name) or name:lower()
		if its == host or domain and its == "*." .. domain then return true end
	end
	return false
end

local function misnamed(set, key, url)
	local pem = url and set.tls[key] and fs.read(set.tls[key])
	local one, parsed = pem and crypto.certificate(pem), url and net.url(url)
	if not one or parsed.scheme ~= "https" or certificates.covers(one.names, parsed.host) then return nil end
	local names = one.names[1] and table.concat(one.names, ", ") or "none"
	return ("the certificate in %s (etcd.tls.%s) is not valid for %s, so TLS verification of this "
		.. "node will fail. Reissue it with that address (current SANs: %s)"):format(set.tls[key], key, parsed.host, names)
end

-- Why this machine's certificate is not valid for its peer URL -> string | nil
---@param set PolicyEtcd
---@param me Me
---@return string?
function certificates.uncovered(set, me)
	return misnamed(set, "peer_cert", me.peer_urls[1])
end

-- Messages about certificates that are not valid for this machine's address.
---@param set PolicyEtcd
---@param me Me
---@return string[]
function certificates.misnamed(set, me)
	local found = { misnamed(set, "cert", me.client_urls[1]) }
	found[#found + 1] = certificates.uncovered(set, me)
	return found
end

-- Using them ----------------------------------------------------------------------------------

-- TLS with which etcd's client ports are asked, by the policy's etcd.tls -> Tls
---@param tls table
function certificates.for_clients(tls)
	return {
		ca = tls.ca, cert = tls.probe_cert or tls.cert, key = tls.probe_key or tls.key,
		verify = tls.verify and not tls.auto,
	}
end

-- The same for peer ports -> Tls
---@param tls table
function certificates.for_peers(tls)
	return {
		ca = tls.peer_ca, cert = tls.peer_cert, key = tls.peer_key,
		verify = tls.verify and not tls.peer_auto,
	}
end

-- Telling -------------------------------------------------------------------------------------

-- Returns why a TLS file cannot be used at all, or nil if each can.
---@param set PolicyEtcd
---@param now number  Unix time
---@param report fun(fault: table)?  is called with each result of `check`
---@return string?
function certificates.tell(set, now, report)
	local broken
	for _, one in ipairs(certificates.check(set, now)) do
		if report then report(one) end
		broken = broken or one.broken and one.text or nil
	end
	return broken
end

---Like `tell`, for only the files with which the client port is queried.
---@param set PolicyEtcd
---@param now number  Unix time
---@return string?
function certificates.unusable_for_clients(set, now)
	local tls = set.tls
	local used = tls.probe_cert and { probe_cert = tls.probe_cert, probe_key = tls.probe_key }
		or { cert = tls.cert, key = tls.key }
	used.ca = tls.ca
	return certificates.tell({ tls = used, password_file = set.password_file }, now)
end

return certificates
