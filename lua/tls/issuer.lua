-- Obtains a certificate from the CA key or the command of etcd.tls.issue, verifies it and installs it.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"
local keypair = require "tls.keypair"
local log = require "core.log"
local node_hosts = require "tls.hosts"
local proc = require "core.proc"
local secrets = require "util.secrets"
local task = require "core.task"
local x509 = require "core.x509"

local issuer = {}

---The only name in a placeholder certificate, which no member accepts.
issuer.PLACEHOLDER = "placeholder.invalid"

local MAX_BACKDATE = 300 -- seconds, for peers whose clocks are behind
local MAX_AHEAD = 10 -- seconds to wait for a certificate from an issuer whose clock is ahead
local STDERR_TAIL = 400 -- bytes

local function sign_locally(settings, request, ca)
	local key, message, code = keypair.read_key(settings.ca_key)
	if not key then return nil, "etcd.tls.issue.ca_key: " .. message, code end
	local now, backdate = math.floor(task.time()), math.min(MAX_BACKDATE, math.ceil(settings.lifetime / 10))
	local chain, sign_error = x509.sign(request, key, ca, now - backdate, now + settings.lifetime)
	return chain, sign_error and ("signing with the CA key %s failed: %s"):format(settings.ca_key, sign_error)
end

local function run_command(argv, request, timeout)
	local result, message = proc.run { input = request, timeout = timeout, table.unpack(argv) }
	if not result then return nil, "etcd.tls.issue.command: " .. message end
	if result.status == 0 then return result.stdout end
	local stderr = secrets.text(result.stderr):sub(-STDERR_TAIL):gsub("%s+", " "):match "^ ?(.-) ?$"
	return nil, ("etcd.tls.issue.command: %s %s %d%s"):format(argv[1],
		result.status and "exited with status" or "was killed by signal", result.status or result.signal,
		stderr ~= "" and ": " .. stderr or ""), "refused"
end

local function sign(settings, key, ca, hosts, timeout)
	local request, message = x509.request(key, hosts, settings.common_name)
	if not request then return nil, message end
	if settings.command then return run_command(settings.command, request, timeout) end
	return sign_locally(settings, request, ca)
end

-- An issuer that does not allow a registered name must not leave the node without a certificate. The last request
-- tells such a refusal from a passing failure.
local function sign_for_node(settings, key, ca, hosts, timeout)
	local all = node_hosts.with_registered(settings, hosts)
	local chain, message, code = sign(settings, key, ca, all or hosts, timeout)
	if code ~= "refused" or not all then return chain, message end
	local fallback = sign(settings, key, ca, hosts, timeout)
	if not fallback then return nil, message end
	chain, message = sign(settings, key, ca, all, timeout)
	if chain then return chain end
	log.warn(("the certificate will not cover the registered name %s, which clients need; allow it at the issuer: %s")
		:format(table.concat(settings.registered, ", "), message))
	return fallback
end

local function await_validity(chain)
	local leaf = crypto.certificate(chain)
	local ahead = (leaf and leaf.not_before or 0) - task.time()
	if ahead > 0 and ahead <= MAX_AHEAD then task.sleep(ahead + 0.05) end
end

---(waits) Replaces this node's certificate. If the issuer fails, the installed files stay as they are.
---@param etcd PolicyEtcd
---@param order {required: string[], requested: string[], timeout: number, veto: (fun(chain: string): string?)?}
---@return VerifiedCertificate?, string?
function issuer.renew(etcd, order)
	local ca, ca_error = fs.read(etcd.tls.issue.ca_cert)
	if not ca then return nil, "etcd.tls.issue.ca_cert: " .. ca_error end
	local key, key_error = keypair.key(etcd.tls)
	if not key then return nil, key_error end
	local chain, sign_error = sign_for_node(etcd.tls.issue, key, ca, order.requested, order.timeout)
	if not chain then return nil, sign_error end
	await_validity(chain)
	local what = etcd.tls.issue.command and "the output of etcd.tls.issue.command"
		or "the certificate signed with etcd.tls.issue.ca_key"
	if etcd.tls.issue.command and crypto.certificate(chain) and not crypto.matches(chain, key) then
		return nil, what .. " does not match this node's private key; the command must sign the CSR that it gets on "
			.. "standard input"
	end
	local verified, problem = keypair.verify(chain, key, ca, task.time(), what, etcd.tls.issue.ca_cert)
	if verified then problem = keypair.unsuitable(etcd, verified, order.required, what) end
	if verified and not problem and order.veto then problem = order.veto(verified.pem) end
	if not verified or problem then return nil, problem end
	local ok, message = keypair.install(etcd.tls, verified.pem, key)
	return ok and verified, message
end

---Installs a self-signed certificate, because etcd does not start without one.
---@param tls PolicyTls
---@return true?, string?, Code?
function issuer.install_placeholder(tls)
	local key, message = keypair.key(tls)
	if not key then return nil, message end
	local now = math.floor(task.time())
	local request, chain
	request, message = x509.request(key, { issuer.PLACEHOLDER })
	if request then chain, message = x509.sign(request, key, nil, now, now + 86400) end
	if not chain then return nil, message end
	return keypair.install(tls, chain, key)
end

---Checks that the CA key can sign a valid certificate. Writes nothing.
---@param settings IssueSettings  with ca_key
---@return true?, string?, Code?
function issuer.check(settings)
	local ca, message, code = fs.read(settings.ca_cert)
	if not ca then return nil, "etcd.tls.issue.ca_cert: " .. message, code end
	local key = assert(x509.key())
	local chain, sign_error, sign_code = sign(settings, key, ca, { "localhost" })
	if not chain then return nil, sign_error, sign_code end
	local verified, problem = keypair.verify(chain, key, ca, task.time(), "a test certificate signed with ca_key",
		settings.ca_cert)
	if not verified then return nil, "etcd.tls.issue: " .. problem end
	return true
end

return issuer
