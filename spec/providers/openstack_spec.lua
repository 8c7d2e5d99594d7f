-- What is OpenStack's own: logins of both kinds, clouds.yaml, regions, parts of a cloud that are silent.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local exchange = require "cloud.rest.exchange"
local json = require "core.json"
local log = require "core.log"
local openstack = require "providers.openstack"
local served = require "spec.providers.served"
local task = require "core.task"

local CLOUD = clouds["openstack.tags"]

served.describe("openstack", function(s)
	local machines = { { id = "1", name = "etcd-1", address = "10.99.0.1" } }

	local function make(o)
		o[1], o.self, o.endpoint = "etcd", "1", o.endpoint .. "/compute"
		return openstack.tags(o)
	end

	local function say(login, body)
		local rules = CLOUD.others()
		if login then rules[1].answers = { login } end
		s.server:say({ path = CLOUD.list, answers = { { body = body or CLOUD.page(machines) } } }, table.unpack(rules))
	end

	it("logs in as the variables say, and sends the token that it got", function()
		say()
		assert(s:look(make, CLOUD.environment(s.host)))
		local asked = s.server:asked()
		assert.same({ auth = { identity = { methods = { "password" }, password = { user = { name = "u", password = "p",
			domain = { name = "Default" } } } }, scope = { project = { name = "etcd", domain = { name = "Default" } } } } },
			json.decode(asked[1].body))
		assert.same({ "gAAAA", "compute 2.69" },
			{ asked[2].headers["x-auth-token"], asked[2].headers["openstack-api-version"] })
	end)

	it("logs in with an application credential of a clouds.yaml", function()
		say()
		local file = s.here:write("clouds.yaml", ([[
# ours
clouds:
  other:
    regions:
      - name: x
  prod:
    auth:
      auth_url: "%s/identity"   # with a note
      application_credential_id: 'a''b'
      application_credential_secret: s3cret
    region_name: R
]]):format(s.server.url))
		assert(s:look(make, { OS_CLOUD = "prod", OS_CLIENT_CONFIG_FILE = file }))
		assert.same({ auth = { identity = { methods = { "application_credential" },
			application_credential = { id = "a'b", secret = "s3cret" } } } }, json.decode(s.server:asked()[1].body))
		local _, why, code = s:look(make, { OS_CLOUD = "test", OS_CLIENT_CONFIG_FILE = file })
		assert.same({ "openstack.tags: " .. file .. " has no cloud named \"test\"; set OS_CLOUD or the provider option `cloud` to a cloud in that file", "missing" },
			{ "openstack.tags: " .. why, code })
	end)

	it("does not try a login again that was refused, and never says the password", function()
		say { status = 401, body = '{"error":{"code":401,"message":"The request you have made requires authentication: p4ss"}}' }
		local variables = CLOUD.environment(s.host)
		variables.OS_PASSWORD = "p4ss"
		s:environment(variables)
		local ask = make { endpoint = s.server.url, pause = 0 }
		for _ = 1, 2 do
			local _, why, code = ask { deadline = task.now() + 5 }
			assert.equal("auth", code)
			assert.truthy(why:find("status 401: The request .*; check the credentials in the OS_%* environment"), why)
			assert.is_nil(why:find("p4ss", 1, true))
		end
		assert.equal(1, #s.server:asked())
	end)

	it("has a server's addresses of the network that the policy names, and a floating one of any", function()
		say(nil, json.encode { servers = json.list { { id = "1", name = "a", status = "ACTIVE", tags = json.list { "etcd" }, addresses = {
			admin = json.list { { addr = "10.1.0.1", version = 4 }, { addr = "192.0.2.1", version = 4, ["OS-EXT-IPS:type"] = "floating" } },
			own = json.list { { addr = "fd00::1", version = 6, ["OS-EXT-IPS:type"] = "fixed" }, { addr = "10.2.0.1", version = 4 } } } } } })
		for network, addresses in pairs { own = { private_v4 = "10.2.0.1", private_v6 = "fd00::1", public_v4 = "192.0.2.1" },
			admin = { private_v4 = "10.1.0.1", public_v4 = "192.0.2.1" } } do
			local list = assert(s:look(function(o)
				o.network = network
				return make(o)
			end, CLOUD.environment(s.host)))
			assert.same(addresses, list.instances[1].addresses)
		end
	end)

	it("asks the metadata who this machine is, unless the policy says it", function()
		say()
		local metadata, asked = exchange.metadata, nil
		exchange.metadata = function(_, o)
			asked = o.url .. " " .. o.field
			return "1"
		end
		finally(function() exchange.metadata = metadata end)
		local list = assert(s:look(function(o) return openstack.metadata { role = "etcd", endpoint = o.endpoint .. "/compute" } end,
			CLOUD.environment(s.host)))
		assert.same({ "1", "http://169.254.169.254/openstack/latest/meta_data.json uuid" }, { list.self, asked })
	end)

	it("says what a policy lacks", function()
		assert.error_matches(function() openstack.tags {} end, "openstack.tags: at least one tag is required")
	end)

	it("logs in with a token of a file, and hides it", function()
		say()
		local variables, path = CLOUD.environment(s.host), s.here:write("token", "t0ken-of-mine\n")
		local function with(file)
			return function(o)
				o.token_file = file
				return make(o)
			end
		end
		assert(s:look(with(path), variables))
		assert.same({ methods = { "token" }, token = { id = "t0ken-of-mine" } }, json.decode(s.server:asked()[1].body).auth.identity)
		assert.equal("[secret]", log.redact "t0ken-of-mine")
		local _, why, code = s:look(with(s.here:path "none"), variables)
		assert.equal("missing", code)
		assert.matches("no API token: .*/none", why)
	end)

	it("trusts the authorities that a variable or clouds.yaml names, for the login and for the servers", function()
		local file = s.here:write("clouds.yaml", ("clouds:\n  prod:\n    cacert: /none.pem\n    auth:\n      auth_url: %s/identity\n"):format(s.server.url))
		for what, more in pairs { identity = { OS_CACERT = "/none.pem" }, tags = { OS_CLOUD = "prod", OS_CLIENT_CONFIG_FILE = file } } do
			say()
			local variables = CLOUD.environment(s.host)
			for name, value in pairs(more) do variables[name] = value end
			if what == "identity" then variables.OS_AUTH_URL = "https://" .. s.host .. "/identity" end
			local _, why = s:look(function(o)
				o.endpoint = o.endpoint:gsub("^http:", "https:")
				return make(o)
			end, variables)
			assert.matches("^openstack." .. what .. ".*/none%.pem", (why:gsub("^openstack.tags: openstack", "openstack")))
		end
	end)

	it("asks at the interface that clouds.yaml names, unless a variable names one", function()
		say()
		local file = s.here:write("clouds.yaml", ("clouds:\n  prod:\n    interface: internal\n    auth:\n      auth_url: %s/identity\n"):format(s.server.url))
		local variables = { OS_CLOUD = "prod", OS_CLIENT_CONFIG_FILE = file, OS_USERNAME = "u", OS_PASSWORD = "p" }
		assert.matches("service catalog has no internal endpoint for Nova; set OS_INTERFACE to public", select(2, s:look(make, variables)))
		variables.OS_INTERFACE = "public"
		assert(s:look(make, variables))
	end)

	it("says which regions there are", function()
		say()
		local variables = CLOUD.environment(s.host)
		variables.OS_REGION_NAME = "Q"
		local _, why, code = s:look(make, variables)
		assert.equal("missing", code)
		assert.truthy(why:find("no public endpoint for Nova in Q; set OS_REGION_NAME to R", 1, true), why)
	end)
end)
