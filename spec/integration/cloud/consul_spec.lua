-- The Consul provider against real agents with ACLs.
-- SPDX-License-Identifier: MIT
local consul = require "providers.consul"
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local served = require "spec.providers.served"
local world = require "spec.integration.world"

local ADMIN = "management-token"

-- Starts an agent that registers the service on each node; node a is the server.  Returns an administrator's client.
local function start(w, nodes)
	for _, name in ipairs(nodes) do
		local node = w:machine(name)
		world.write(node.dir .. "/consul.json", assert(json.encode {
			node_name = name, bind_addr = node.address, client_addr = node.address, data_dir = node.dir .. "/consul",
			server = name == "a", bootstrap = name == "a", retry_join = name ~= "a" and { w:address "a" } or nil, retry_interval = "200ms",
			disable_update_check = true, performance = { raft_multiplier = 1 },
			acl = { enabled = true, default_policy = "deny", tokens = { master = ADMIN, agent = ADMIN } },
			services = { { name = "etcd", port = 2379, tags = { "prod" }, token = ADMIN } },
		}))
		w:process("consul-" .. name, { "consul", "agent", "-config-file", node.dir .. "/consul.json" })
		world.wait(function() return w.machines["consul-a"].run:stdout():find "Bootstrapped ACL master token" end, 30, "Consul has a leader")
	end
	local api = isolated.client("http://" .. w:address "a" .. ":8500/v1/", { ["X-Consul-Token"] = ADMIN })
	world.wait(function() return #(api("GET", "health/service/etcd") or {}) == #nodes end, 30, "the service is registered")
	assert(api("PUT", "acl/policy", { Name = "etcd", Rules = 'service "etcd" { policy = "read" } node_prefix "" { policy = "read" }' }))
	return api
end

-- Writes a new token with the documented permissions to the token file, and returns its accessor.
local function issue_token(w, api)
	local token = assert(api("PUT", "acl/token", { Policies = { { Name = "etcd" } } }))
	world.write(w.root .. "/token", token.SecretID .. "\n")
	return token.AccessorID
end

local function provider(w, token_file)
	return consul.service { "etcd", address = w:address "a" .. ":8500", self = "a", token_file = token_file }
end

describe("consul.service with real agents", function()
	isolated.it("consul", "bootstraps three members, and reports a node with a failed agent as unknown", function(w)
		issue_token(w, start(w, { "a", "b", "c" }))
		for _, name in ipairs { "a", "b", "c" } do
			w:boot(name, {
				policy = { discover = ("consul.service { 'etcd', tag = 'prod', desired = 3, lag = '500ms', self = %q }"):format(name) },
				env = { CONSUL_HTTP_ADDR = w:address(name) .. ":8500", CONSUL_HTTP_TOKEN_FILE = w.root .. "/token" },
			})
		end
		w:converge "a b c"
		w:kill "consul-c"
		local discover = provider(w, w.root .. "/token")
		world.wait(function() return served.states(assert(discover {})) == "a live, b live, c unknown" end, 30, "c has failed", 0.3)
	end)

	isolated.it("consul", "follows a rotated token, reads host names and explains an empty list", function(w)
		local api = start(w, { "a" })
		assert.matches("default token lacks service:read", (select(2, provider(w) {})))
		local old, discover = issue_token(w, api), provider(w, w.root .. "/token")
		assert.is_true(assert(discover {}).complete)
		assert(api("DELETE", "acl/token/" .. old))
		assert.equal("denied", (select(3, discover {})))
		issue_token(w, api)
		assert(api("PUT", "catalog/register", { Node = "b", Address = "127.0.0.9", Service = { Service = "etcd", Address = "b.example.test" } }))
		local list = assert(discover {})
		assert.same({ true, { hostname = "b.example.test" } }, { list.complete, list.instances[2].addresses })
	end)
end)
