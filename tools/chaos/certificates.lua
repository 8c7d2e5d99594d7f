-- Certificates that an operator provides, valid for a year, and their faults. `Fleet:faults` includes those faults.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local lists = require "tools.chaos.lists"
local world = require "spec.integration.world"

local certificates = {}

local AGES = { expiring = 363, expired = 366 } -- days
local TLS = [[{ ca = "$ca", cert = "$cert", key = "$key", client_auth = true,
	peer_ca = "$ca", peer_cert = "$cert", peer_key = "$key", peer_client_auth = true }]]
local WITHOUT_CAPABILITIES = { "setpriv", "--bounding-set=-all", "--inh-caps=-all" } -- root could read any key

local function create(base, age, days, arguments)
	world.succeed(table.unpack(lists.concat({ "env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1",
		("FAKETIME=-%dd"):format(age), "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
		"-nodes", "-days", tostring(days), "-keyout", base .. ".key.new", "-out", base .. ".crt.new" }, arguments)))
	for _, path in ipairs { base .. ".key", base .. ".crt" } do assert(os.rename(path .. ".new", path)) end
end

local function issue(w, base, address, fault)
	local name = fault == "foreign" and "foreign-ca" or "operator-ca"
	local ca = w.root .. "/" .. name
	if not fs.stat(ca .. ".crt") then create(ca, 400, 3650, { "-subj", "/CN=" .. name }) end
	create(base, AGES[fault] or 1, 365, { "-CA", ca .. ".crt", "-CAkey", ca .. ".key", "-subj", "/O=chaos",
		"-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1,IP:" .. address })
	return { ca = ca .. ".crt", cert = base .. ".crt", key = base .. ".key" }
end

---(waits) Gives a node a valid certificate, and returns its `options` for mutual TLS on both ports.
---@param fleet ChaosFleet
---@param node ChaosNode
---@return table
function certificates.provide(fleet, node)
	local w = fleet.world
	w.scheme, w.tls = "https", w.tls or issue(w, w.root .. "/harness", "10.77.255.254")
	local tls = TLS:gsub("%$(%a+)", issue(w, node.dir .. "/node", node.address))
	return { wrap = WITHOUT_CAPABILITIES, etcd = { scheme = '"https"', peer_scheme = '"https"', tls = tls } }
end

---(waits) Replaces a node's certificate and key.
---@param fleet ChaosFleet
---@param node ChaosNode
---@param fault "expiring"|"expired"|"foreign"|nil  it has two days left, has expired, is from another CA, or is valid
function certificates.replace(fleet, node, fault)
	issue(fleet.world, node.dir .. "/node", node.address, fault)
	node.certificate, node.unreadable = fault, nil
end

---(waits) Makes a node's key unreadable until `replace`.
---@param node ChaosNode
function certificates.deny_key(node)
	world.succeed("chmod", "000", node.dir .. "/node.key")
	node.unreadable = true
end

return certificates
