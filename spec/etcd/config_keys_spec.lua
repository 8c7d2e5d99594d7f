-- Where etcd's configuration file has what a variable says.
-- SPDX-License-Identifier: MIT
local settings = require "etcd.config_keys"

describe("settings", function()
	it("have a key and a type each, and a section where they are about certificates", function()
		local expected = {
			ETCD_NAME = { key = "name", kind = "text" },
			ETCD_INITIAL_ADVERTISE_PEER_URLS = { key = "initial-advertise-peer-urls", kind = "text" },
			ETCD_HEARTBEAT_INTERVAL = { key = "heartbeat-interval", kind = "number" },
			ETCD_PRE_VOTE = { key = "pre-vote", kind = "boolean" },
			ETCD_GRPC_KEEPALIVE_TIMEOUT = { key = "grpc-keepalive-timeout", kind = "duration" },
			ETCD_LOG_OUTPUTS = { key = "log-outputs", kind = "list" },
			ETCD_CERT_FILE = { key = "cert-file", kind = "text", section = "client-transport-security" },
			ETCD_CLIENT_CERT_AUTH = { key = "client-cert-auth", kind = "boolean", section = "client-transport-security" },
			ETCD_PEER_TRUSTED_CA_FILE = { key = "trusted-ca-file", kind = "text", section = "peer-transport-security" },
			ETCD_PEER_AUTO_TLS = { key = "auto-tls", kind = "boolean", section = "peer-transport-security" },
		}
		for variable, setting in pairs(expected) do assert.same(setting, settings[variable], variable) end
		assert.is_nil(settings.ETCD_PEER_NAME)
	end)
end)
