-- Decides whether a static pod gets the default metrics port of its template. etcd exits if the port is taken.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local net = require "core.net"
local serve = require "core.serve"
local tables = require "util.tables"

local metrics_port = {}

local ADDRESS, PORT = "127.0.0.1", 2381
local DEFAULT = ('{name: ETCD_LISTEN_METRICS_URLS, value: "http://%s:%d"}'):format(ADDRESS, PORT)

local function in_use(address, port)
	local server, _, code = serve.listen { address = address, port = port, bodies = {} }
	local _ <close> = server
	return code == "conflict"
end

local function etcd_runs(config)
	local url = net.url((config.env.ETCD_LISTEN_PEER_URLS or ""):match "^[^,]*")
	return url ~= nil and in_use(url.host, url.port)
end

-- A manifest without metrics stays so: after a reboot, the port's owner may not have started yet.
local function available(config, previous)
	if previous:find "kind: Pod" and not previous:lower():find "listen.metrics.urls" then return false end
	if not in_use(ADDRESS, PORT) or previous:find(":" .. PORT .. "%f[%D]") and etcd_runs(config) then return true end
	log.warn(("%s:%d is in use, so etcd's pod gets no metrics port and no probes; to have them, set "
		.. "ETCD_LISTEN_METRICS_URLS in etcd.extra"):format(ADDRESS, PORT))
	return false
end

---If an output has the default port but should not, returns the configuration from which to render it again.
---@param config Config
---@param text string  the output
---@param previous string?  the output that it replaces
---@return Config?
function metrics_port.withdraw(config, text, previous)
	if config.env.ETCD_LISTEN_METRICS_URLS or not text:find(DEFAULT, 1, true) or available(config, previous or "") then
		return nil
	end
	local without = tables.copy(config)
	without.env = tables.copy(config.env)
	without.env.ETCD_LISTEN_METRICS_URLS = "" -- not in `pairs`, so it only suppresses the template's default
	return without
end

return metrics_port
