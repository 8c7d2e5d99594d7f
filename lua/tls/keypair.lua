-- Reads, verifies and writes the certificate and key of etcd.tls.issue.
--
-- etcd reads the certificate and then the key at every handshake, so no way of replacing both is atomic for it.
-- A renewal therefore keeps the key and replaces only the certificate.
-- SPDX-License-Identifier: MIT
local certificate_chain = require "etcd.certificate_chain"
local certificates = require "etcd.certificates"
local crypto = require "core.crypto"
local fs = require "core.fs"
local pem_bundle = require "util.pem_bundle"
local privilege = require "core.privilege"
local x509 = require "core.x509"

---@class VerifiedCertificate
---@field pem string  the leaf and its intermediate CA certificates
---@field subject string
---@field names string[]
---@field not_before integer
---@field not_after integer  the earliest expiry in the chain

local keypair = {}

local KEY_LIMIT = 1 << 20 -- bytes

---@param time number
---@return string
function keypair.date(time)
	return tostring(os.date("!%Y-%m-%d %H:%M:%S UTC", math.floor(time)))
end

---Reads a private key. Avoids fs.read, whose results are recorded: redaction recognizes only PEM.
---@param path string
---@return string?, string?, Code?
function keypair.read_key(path)
	local stat, message, code = fs.stat(path, { follow = true })
	if not stat then return nil, message, code end
	if stat.type ~= "file" or stat.size > KEY_LIMIT then
		return nil, ("cannot read the private key %s: expected a regular file of at most 1 MiB"):format(path), "io"
	end
	local file <close>, open_error = privilege.open(path)
	if not file then return nil, "cannot read the private key " .. open_error, "denied" end
	local key, read_error = file:read "a"
	if not key then return nil, ("cannot read the private key %s: %s"):format(path, read_error), "io" end
	return key
end

---Checks a chain against its key, the clock and the CA certificates.
---@param chain string
---@param key string
---@param ca string
---@param now number
---@param what string  names the certificate in messages
---@param ca_path string  the file that `ca` was read from
---@return VerifiedCertificate?, string?
function keypair.verify(chain, key, ca, now, what, ca_path)
	local leaf = crypto.certificate(chain)
	if not leaf or not leaf.not_before or not leaf.not_after then
		return nil, ("%s is not a PEM certificate"):format(what)
	end
	if not crypto.matches(chain, key) then return nil, ("%s does not match this node's private key"):format(what) end
	if leaf.not_after <= now then return nil, ("%s expired at %s"):format(what, keypair.date(leaf.not_after)) end
	if leaf.not_before > now then
		return nil, ("%s is not valid before %s; check the system clock"):format(what, keypair.date(leaf.not_before))
	end
	local path, message = certificate_chain.verify(chain, ca, math.floor(now), "node")
	if not path and not crypto.certificate(ca) then
		return nil, ("the CA file %s (policy key etcd.tls.issue.ca_cert) contains no PEM certificate"):format(ca_path)
	end
	if not path then return nil, ("%s fails verification against the CA in %s: %s"):format(what, ca_path, message) end
	return {
		pem = path.pem, subject = leaf.subject, names = leaf.names, not_before = leaf.not_before, not_after = path.not_after,
	}
end

---Returns why a valid certificate does not suit this node, or nil.
---@param etcd PolicyEtcd
---@param certificate VerifiedCertificate
---@param hosts string[]
---@param what string  names the certificate in messages
---@return string?
function keypair.unsuitable(etcd, certificate, hosts, what)
	for _, host in ipairs(hosts) do
		if not certificates.covers(certificate.names, host) then
			return ("%s does not cover %s, which must be a subject alternative name (SAN)"):format(what, host)
		end
	end
	if etcd.user and not etcd.tls.probe_cert and certificate.subject:find "%f[%w]CN ?= ?" then
		return ("%s has a Common Name, which etcd's HTTP gateway rejects when authentication is enabled; issue it without a "
			.. "Common Name, or set etcd.tls.probe_cert to a certificate without one"):format(what)
	end
end

-- Verification takes milliseconds, so an idle supervisor repeats it only when a file changes.
local function verify_cached(cache, chain, key, ca, now, tls)
	local digest, known = crypto.sha256(chain .. key .. ca), cache.verified
	if known and cache.digest == digest and known.not_before <= now and now < known.not_after then return known end
	local verified, message = keypair.verify(chain, key, ca, now, "the certificate " .. tls.cert, tls.issue.ca_cert)
	cache.digest, cache.verified = digest, verified
	return verified, message
end

-- Returns whether etcd.tls.issue.ca_key has a certificate in the CA file, but the leaf is valid without that.
local function has_old_issuer(cache, chain, ca, now, issue)
	local stat = issue.ca_key and fs.stat(issue.ca_key, { follow = true })
	local identity = stat and ("%s %d %.6f"):format(cache.digest, stat.inode, stat.mtime)
	if identity == cache.issuer_identity then return cache.old_issuer end
	local key = identity and keypair.read_key(issue.ca_key)
	local others, has_own = "", false
	for _, block in ipairs(key and pem_bundle.certificates(ca) or {}) do
		if key and crypto.matches(block, key) then has_own = true else others = others .. block end
	end
	cache.issuer_identity = identity
	cache.old_issuer = has_own and x509.verify(pem_bundle.certificates(chain)[1], others, math.floor(now)) and true or nil
	return cache.old_issuer
end

---Returns the state of the installed certificate, and the hosts that it covers.
---@param etcd PolicyEtcd
---@param hosts string[]  required
---@param now number
---@param cache table  kept by the caller between calls
---@return CertificateState, string[]?
function keypair.inspect(etcd, hosts, now, cache)
	local tls = etcd.tls
	local chain, message, code = fs.read(tls.cert)
	if not chain then
		return { problem = code == "missing" and "this node has no certificate at " .. tls.cert or message }
	end
	local key, key_error = keypair.read_key(tls.key)
	local ca, ca_error = fs.read(tls.issue.ca_cert)
	local stat, stat_error = fs.stat(tls.cert, { follow = true })
	if not key or not ca or not stat then return { problem = key_error or ca_error or stat_error } end
	local verified, problem = verify_cached(cache, chain, key, ca, now, tls)
	if not verified then
		local leaf = crypto.certificate(chain)
		return { problem = problem }, leaf and leaf.names
	end
	problem = keypair.unsuitable(etcd, verified, hosts, "the certificate " .. tls.cert)
	return {
		problem = problem, expires = verified.not_after, old_issuer = has_old_issuer(cache, chain, ca, now, tls.issue),
		-- Issuers backdate not_before, which would make a short-lived certificate due at once.
		issued = math.max(verified.not_before, stat.mtime < verified.not_after and math.floor(stat.mtime) or 0),
	}, verified.names
end

---Returns the installed key, or a new one if that is missing or damaged.
---@param tls PolicyTls
---@return string?, string?
function keypair.key(tls)
	local key, message, code = keypair.read_key(tls.key)
	if not key and code ~= "missing" then return nil, message end
	if key and x509.request(key, { "localhost" }) then return key end
	key, message = x509.key()
	return key, message
end

---Returns whether etcd can load the installed files, be they trusted or not.
---@param tls PolicyTls
---@return boolean
function keypair.loadable(tls)
	return crypto.matches(fs.read(tls.cert) or "", keypair.read_key(tls.key) or "") == true
end

---Installs a chain and, if it is new, its key. Root gives the files to the owner of their directory.
---@param tls PolicyTls
---@param chain string
---@param key string
---@return true?, string?, Code?
function keypair.install(tls, chain, key)
	fs.sweep(tls.key)
	if keypair.read_key(tls.key) ~= key then
		local ok, message = fs.mkdir(tls.issue.dir, { mode = "0700", inherit = true })
		if ok then ok, message = fs.remove(tls.cert) end
		if ok then ok, message = fs.write(tls.key, key, { mode = "0600", inherit = true }) end
		if not ok then return nil, message end
	end
	return fs.write(tls.cert, chain, { mode = "0644", inherit = true })
end

return keypair
