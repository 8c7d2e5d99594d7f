-- The settings of a running etcd, after the policy has changed.
-- SPDX-License-Identifier: MIT
local launched = require "launch.launched"
local scratch = require "spec.support.scratch"

describe("launched", function()
	local here, launch

	before_each(function()
		here = scratch.new()
		launch = { argv = { "etcd" }, env = {
			ETCD_NAME = "a", ETCD_DATA_DIR = "/data", ETCD_ADVERTISE_CLIENT_URLS = "https://127.0.0.1:2379",
			ETCD_INITIAL_ADVERTISE_PEER_URLS = "http://127.0.0.1:2380", ETCD_LISTEN_CLIENT_HTTP_URLS = "https://127.0.0.1:2381",
			ETCD_CERT_FILE = here:write("crt", ""), ETCD_KEY_FILE = here:write("key", ""), ETCD_TRUSTED_CA_FILE = here:write("ca", ""),
		} }
	end)
	after_each(function() here:remove() end)

	local function settings(tls)
		return launched.policy({ etcd = { scheme = "http", client_port = 1, peer_port = 2, tls = tls } }, launch).etcd
	end

	it("has the ports and schemes of the launch", function()
		local set = settings {}
		assert.same({ "https", 2379, 2381, "http", 2380 }, { set.scheme, set.client_port, set.http_port, set.peer_scheme, set.peer_port })
	end)

	it("has the TLS files of the launch only in place of those that the policy has lost", function()
		local tls = settings { ca = here:write("new-ca", ""), cert = here:write("new-crt", ""), key = here:path "typo" }.tls
		assert.same({ here:path "new-ca", here:path "crt", here:path "key" }, { tls.ca, tls.cert, tls.key })
	end)

	it("has the name and the address of the launch", function()
		local me = launched.me({ id = "i", name = "b", address = "127.0.0.9", peer_urls = { "http://127.0.0.9:2380" } }, launch)
		assert.same({ "i", "a", "127.0.0.1", "http://127.0.0.1:2380" }, { me.id, me.name, me.address, me.peer_urls[1] })
	end)
end)
