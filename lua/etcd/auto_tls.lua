-- Checks the self-signed certificates that etcd generates for --auto-tls and --peer-auto-tls.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fs = require "core.fs"

local auto_tls = {}

auto_tls.ADVICE = "Delete that file and restart the service; etcd then generates a new key and certificate"

---Returns the file that etcd cannot load, and why. A missing file is no fault, because etcd then generates both.
---@param data_dir string
---@param port "client"|"peer"
---@return {path: string, text: string}?
function auto_tls.fault(data_dir, port)
	local directory = ("%s/fixtures/%s/"):format(data_dir, port)
	local cert, key = fs.read(directory .. "cert.pem"), fs.read(directory .. "key.pem")
	local function fault(name, what, problem)
		local path = directory .. name
		return { path = path, text = ("etcd's automatic %s %s %s %s"):format(port, what, path, problem) }
	end
	if not cert or not key then return nil end
	if not crypto.certificate(cert) then
		return fault("cert.pem", "certificate", cert == "" and "is empty" or "is damaged")
	end
	local matches, unreadable = crypto.matches(cert, key)
	if matches then return nil end
	return fault("key.pem", "key", key == "" and "is empty" or unreadable and "is damaged" or "does not match cert.pem")
end

return auto_tls
