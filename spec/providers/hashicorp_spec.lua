-- The Consul and Nomad providers: response headers, token rotation and the variables of their command-line tools.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local served = require "spec.providers.served"

local NODE = { name = "a", address = "10.99.0.1" }

for product, case in pairs {
	Consul = { variables = { CONSUL_NAMESPACE = "db", CONSUL_PARTITION = "eu" }, query = "?ns=db&partition=eu" },
	Nomad = { variables = { NOMAD_NAMESPACE = "db", NOMAD_REGION = "eu" }, query = "?namespace=db&region=eu" },
} do
	served.describe(product, function(s)
		local cloud = clouds[product:lower() .. ".service"]

		local function provider(variables, o)
			s:environment(variables or {})
			o = o or {}
			o.endpoint, o.self = o.endpoint or s.server.url, "a"
			return cloud.make(o)
		end

		local function serve(nodes, headers) s.server:say { answers = { { body = cloud.page(nodes), headers = headers } } } end

		it("reports a complete list only while the servers have a leader", function()
			local header = ("X-%s-KnownLeader"):format(product)
			serve({ NODE }, { [header] = "true" })
			assert.is_true(assert(provider() {}).complete)
			serve({ NODE }, { [header] = "false" })
			local list = assert(provider() {})
			assert.is_false(list.complete)
			assert.matches("no leader", list.why)
		end)

		it("uses a service address that is a host name", function()
			serve { { name = "a", address = "a.example.test" } }
			local list = assert(provider() {})
			assert.same({ true, { hostname = "a.example.test" } }, { list.complete, list.instances[1].addresses })
		end)

		it("honours the variables of the command-line tool", function()
			serve { NODE }
			assert(provider(case.variables) {})
			assert.same({ "GET " .. cloud.list .. case.query }, s.server:paths())
			local prefix, path = product:upper(), s.here:path "client.pem"
			local discover = provider({ [prefix .. "_CLIENT_CERT"] = path, [prefix .. "_CLIENT_KEY"] = path }, { endpoint = "https://" .. s.host, timeout = 0.2 })
			assert.matches("client%.pem", (select(2, discover {})))
		end)

		it("names the service and the token if the list is empty", function()
			serve {}
			assert.matches("service etcd.*token", (select(2, provider() {})))
		end)

		if product ~= "Consul" then return end

		it("reports a list that ACLs filtered as incomplete, and names the token", function()
			serve({ NODE }, { ["X-Consul-Results-Filtered-By-ACLs"] = "true" })
			local path = s.here:write("token", "from-file\n")
			local list = assert(provider { CONSUL_HTTP_TOKEN_FILE = path, CONSUL_HTTP_TOKEN = "from-variable" } {})
			assert.same({ false, "from-file" }, { list.complete, s.server:asked()[1].headers["x-consul-token"] })
			assert.matches(path, list.why, 1, true)
		end)
	end)
end
