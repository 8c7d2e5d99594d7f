-- A directory with a CA and the certificates that it has signed, as the `cert` command maintains it.
--
-- A private key is never replaced or deleted, and nothing is written until the certificate has been verified. A
-- renewal keeps the key, so that one rename replaces the pair for a running program.
-- SPDX-License-Identifier: MIT
local certificate_chain = require "etcd.certificate_chain"
local certificates = require "etcd.certificates"
local crypto = require "core.crypto"
local fs = require "core.fs"
local keypair = require "tls.keypair"
local log = require "core.log"
local pem_bundle = require "util.pem_bundle"
local task = require "core.task"
local x509 = require "core.x509"

---@class CertificateOrder
---@field role "ca"|"client"|"node"
---@field dir string  without a trailing slash
---@field name string  of the files, without their suffix
---@field hosts string[]
---@field common_name string?
---@field lifetime integer?  seconds
---@field renew boolean?

local pki_directory = {}

local DAY = 86400
local LIFETIMES = { ca = 3650 * DAY, client = 365 * DAY, node = 365 * DAY }
local BACKDATE = 300 -- seconds, for hosts whose clocks are behind

local function refuse(format, ...)
	return nil, format:format(...), "usage"
end

local function paths_of(dir, name)
	return { cert = ("%s/%s.crt"):format(dir, name), key = ("%s/%s.key"):format(dir, name) }
end

-- Returns which of the two files exist. A dangling link counts.
local function present(paths)
	local found = {}
	for part, path in pairs(paths) do
		local stat, message, code = fs.stat(path)
		if not stat and code ~= "missing" then return nil, message, code end
		found[part] = stat ~= nil
	end
	return found
end

local function refuse_existing(order, paths, found)
	if found.cert and found.key then
		return refuse("%s and %s already exist; %s", paths.cert, paths.key, order.role == "ca"
			and "use this CA, or choose another directory" or "pass --renew to reissue the certificate")
	elseif found.cert then
		return refuse("%s already exists, but %s is missing; restore the key, or move the certificate away",
			paths.cert, paths.key)
	end
	return refuse("%s already exists, but %s is missing; %s, or move the key away", paths.key, paths.cert,
		order.role == "ca" and "restore the certificate" or "pass --renew to issue a certificate for this key")
end

-- Returns the key to renew with, and the names of the certificate that will be replaced.
local function read_previous(order, paths, found)
	if not found.key then
		return refuse("cannot renew: %s does not exist; %s", paths.key,
			found.cert and "restore the key, or move the certificate away and omit --renew" or "omit --renew to create it")
	end
	local key, message, code = keypair.read_key(paths.key)
	if not key then return nil, message, code end
	if not x509.request(key, {}) then return refuse("%s is not an unencrypted PEM private key", paths.key) end
	if not found.cert then return { key = key, names = {} } end
	local pem, read_error, read_code = fs.read(paths.cert)
	if not pem then return nil, read_error, read_code end
	local old = crypto.certificate(pem)
	if not old or not crypto.matches(pem, key) then
		return refuse("%s is not a PEM certificate for the key %s; move it away to issue a new one", paths.cert, paths.key)
	end
	local role = old.names[1] and "node" or "client"
	if role ~= order.role then
		return refuse("%s is a %s certificate; renew it with `cert %s`, or move it away", paths.cert, role, role)
	end
	return { key = key, names = old.names, anonymous = not old.subject:find "%f[%w]CN ?=" }
end

-- Returns the CA's key and certificate. During a rotation, ca.crt holds several: the key selects one.
local function read_ca(dir, now)
	local paths = paths_of(dir, "ca")
	local found, message, code = present(paths)
	if not found then return nil, message, code end
	if not found.cert and not found.key then
		return refuse("there is no CA in %s: ca.crt and ca.key are missing; create them with `etcd-bootstrap cert ca`", dir)
	end
	local bundle, key, ca
	bundle, message, code = fs.read(paths.cert)
	if bundle then key, message, code = keypair.read_key(paths.key) end
	if not bundle or not key then return nil, "cannot use the CA: " .. message, code == "missing" and "usage" or code end
	if not crypto.certificate(bundle) then return refuse("%s contains no PEM certificate", paths.cert) end
	if not x509.request(key, {}) then return refuse("%s is not an unencrypted PEM private key", paths.key) end
	for _, block in ipairs(pem_bundle.certificates(bundle)) do
		local one = crypto.matches(block, key) and crypto.certificate(block)
		if one and (not ca or one.not_after > ca.not_after) then
			ca = { pem = block, key = key, path = paths.cert, not_before = one.not_before, not_after = one.not_after }
		end
	end
	if not ca then return refuse("the key %s does not match the CA certificate %s", paths.key, paths.cert) end
	if ca.not_after <= now then
		return refuse("the CA certificate %s expired at %s; extend it as docs/runbooks/expired-certificates.md describes",
			ca.path, keypair.date(ca.not_after))
	elseif ca.not_before > now then
		return refuse("the CA certificate %s is not valid before %s; check the system clock",
			ca.path, keypair.date(ca.not_before))
	end
	return ca
end

local function expiry(order, ca, now)
	local wanted = now + (order.lifetime or LIFETIMES[order.role])
	if not ca or wanted <= ca.not_after then return wanted end
	local date, left = keypair.date(ca.not_after), ca.not_after - now
	if order.lifetime then
		return refuse("the lifetime would end after the CA certificate %s expires at %s; use --lifetime %s or less",
			ca.path, date, left > DAY and (left - 1) // DAY .. "d" or left .. "s")
	end
	log.warn(("the certificate is valid only until %s, when the CA certificate %s expires"):format(date, ca.path))
	return ca.not_after
end

-- Returns the certificate, followed by the CA's if that is an intermediate one.
local function sign(order, key)
	local now = math.floor(task.time())
	local ca, message, code
	if order.role ~= "ca" then
		ca, message, code = read_ca(order.dir, now)
		if not ca then return nil, message, code end
	end
	local not_after, request, pem
	not_after, message, code = expiry(order, ca, now)
	if not not_after then return nil, message, code end
	request, message = x509.request(key, order.hosts, order.common_name, order.role)
	if request then pem, message = x509.sign(request, ca and ca.key or key, ca and ca.pem, now - BACKDATE, not_after) end
	if not pem or not ca then return pem, message end
	local chain, problem = certificate_chain.verify(pem, ca.pem, now, order.role --[[@as "client"|"node"]])
	if not chain then return refuse("%s cannot serve as the CA of this certificate: %s", ca.path, problem) end
	return chain.pem
end

local function create(order, paths)
	local key, pem, ok, message, code
	key, message = x509.key()
	if key then pem, message, code = sign(order, key) end
	if pem then ok, message, code = fs.mkdir(order.dir .. "/") end
	-- Of several commands that run at once, only the one that creates the key goes on.
	if ok then ok, message, code = fs.create(paths.key, key, { mode = "0600" }) end
	if ok then ok, message, code = fs.create(paths.cert, pem, { mode = "0644" }) end
	return ok and { paths.cert, paths.key }, message, code
end

local function renew(order, paths, found)
	local previous, pem, ok, message, code
	previous, message, code = read_previous(order, paths, found)
	if not previous then return nil, message, code end
	if previous.anonymous then order.common_name = nil end -- with one, etcd's HTTP gateway would reject the client
	pem, message, code = sign(order, previous.key)
	if pem then ok, message, code = fs.write(paths.cert, pem, { mode = "0644" }) end
	if not ok then return nil, message, code end
	for _, name in ipairs(previous.names) do
		if not certificates.covers(order.hosts, name:lower()) then
			log.warn(("%s no longer covers %s; to keep it, renew again with that name too"):format(paths.cert, name))
		end
	end
	return { paths.cert }
end

---Creates or renews a certificate. Returns the paths that were written.
---@param order CertificateOrder
---@return string[]?, string?, Code?
function pki_directory.issue(order)
	local paths = paths_of(order.dir, order.name)
	local found, message, code = present(paths)
	if not found then return nil, message, code end
	if order.renew then return renew(order, paths, found) end
	if found.cert or found.key then return refuse_existing(order, paths, found) end
	return create(order, paths)
end

return pki_directory
