-- inherited.lua - `inherited.etcd {...}` makes a policy's table `etcd` out of the variables that etcd itself reads, and
-- of what is given for those that are not set.  It is for policies that replace a tool beside which etcd is configured
-- by its environment: both programs must use the same directory, ports and certificates.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local tables = require "util.tables"

local inherited = {}

local TEXTS = { ETCD_NAME = "name", ETCD_DATA_DIR = "data_dir", ETCD_INITIAL_CLUSTER_TOKEN = "token" }
local TLS = {
	CERT_FILE = "cert", KEY_FILE = "key", TRUSTED_CA_FILE = "ca", CLIENT_CERT_AUTH = "client_auth", AUTO_TLS = "auto",
}
local SWITCHES = { ["true"] = true, ["1"] = true, ["false"] = false, ["0"] = false }

local function listen(get, given)
	local peer, client = get "ETCD_LISTEN_PEER_URLS", get "ETCD_LISTEN_CLIENT_URLS"
	if not peer and not client then return given end
	local lists = type(given) == "table" and tables.copy(given) or {}
	for kind, text in pairs { peer = peer, client = client } do
		lists[kind] = {}
		for url in text:gmatch "[^,%s]+" do table.insert(lists[kind], url) end
	end
	return lists
end

local function tls(get, given)
	local files = tables.copy(given)
	for _, prefix in ipairs { "", "PEER_" } do
		for name, key in pairs(TLS) do
			local value = get("ETCD_" .. prefix .. name)
			local switch = value and SWITCHES[value:lower()]
			if value then files[prefix:lower() .. key] = switch == nil and value or switch end
		end
	end
	return files
end

---@param given table?  used where the environment has no variable
---@param getenv (fun(name: string): string?)?  default os.getenv
---@return table  for the policy's key `etcd`
function inherited.etcd(given, getenv)
	local function get(name)
		local value = (getenv or os.getenv)(name)
		return value ~= "" and value or nil
	end
	local etcd = tables.copy(given)
	if etcd.data_dir == false and get "ETCD_DATA_DIR" then
		log.info(("ETCD_DATA_DIR overrides the policy's etcd.data_dir = false, so %s must be the directory that etcd uses. "
			.. "If etcd-bootstrap cannot see that directory, unset the variable"):format(get "ETCD_DATA_DIR"))
	end
	for name, key in pairs(TEXTS) do etcd[key] = get(name) or etcd[key] end
	etcd.listen, etcd.tls, etcd.extra = listen(get, etcd.listen), tls(get, etcd.tls), tables.copy(etcd.extra)
	etcd.extra.ETCD_WAL_DIR = get "ETCD_WAL_DIR" or etcd.extra.ETCD_WAL_DIR
	return etcd
end

return inherited
