-- keystone_spec.lua - the logins of openstack.tags {} before OpenStack's own identity service.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local clouds = require "spec.providers.clouds"
local fake = require "spec.cloud.aws.fake"
local http = require "core.http"
local json = require "core.json"
local openstack = require "providers.openstack"
local task = require "core.task"
local world = require "spec.integration.world"

local PYTHON <const> = (os.getenv "ETCD_BOOTSTRAP_CACHE" or (os.getenv "HOME" or "") .. "/.cache/etcd-bootstrap") .. "/keystone/bin/python3"

-- Its catalogue has a compute service at that address, and admin a credential of an application's -> the credential
local function furnish(identity, compute)
	local token
	local function post(path, body)
		local response = assert(http.request { url = identity .. path, method = "POST", body = json.encode(body), timeout = 30,
			headers = { ["Content-Type"] = "application/json", ["X-Auth-Token"] = token } })
		assert.equal(201, response.status, response.body)
		return json.decode(response.body), response.headers["x-subject-token"]
	end
	local default = { id = "default" }
	local mine, text = post("/auth/tokens", { auth = { scope = { project = { name = "etcd", domain = default } },
		identity = { methods = { "password" }, password = { user = { name = "admin", domain = default, password = "p4ss" } } } } })
	token = text
	local nova = post("/services", { service = { type = "compute", name = "nova" } }).service
	post("/endpoints", { endpoint = { service_id = nova.id, interface = "public", region_id = "R", url = compute } })
	return post("/users/" .. mine.token.user.id .. "/application_credentials",
		{ application_credential = { name = "etcd" } }).application_credential
end

local function logins(w)
	local host = w.net .. ".241"
	local identity = ("http://%s:5000/v3"):format(host)
	local run = w:process("keystone", { PYTHON, world.here .. "/spec/integration/identity.py", w.root .. "/identity", host, "5000" })
	world.wait(function() return run:stdout():find("ready", 1, true) end, 120, "keystone listens")
	local server <close> = fake.start(w.root)
	local credential = furnish(identity, server.url .. "/compute")
	server:say { path = "/compute/servers/detail", answers = { { body = clouds["openstack.tags"].page {
		{ id = "1", name = "etcd-1", address = "10.99.0.1" } } } } }

	local function look(variables)
		variables.OS_AUTH_URL = identity
		local _ <close> = setmetatable({}, { __close = fake.environment(variables) })
		return openstack.tags { "etcd", self = "1" } { deadline = task.now() + 20 }
	end
	for _, variables in ipairs {
		{ OS_USERNAME = "admin", OS_PASSWORD = "p4ss", OS_PROJECT_NAME = "etcd", OS_REGION_NAME = "R" },
		{ OS_APPLICATION_CREDENTIAL_ID = credential.id, OS_APPLICATION_CREDENTIAL_SECRET = credential.secret },
		{ OS_APPLICATION_CREDENTIAL_NAME = "etcd", OS_USERNAME = "admin", OS_APPLICATION_CREDENTIAL_SECRET = credential.secret },
	} do
		assert.equal(1, #assert(look(variables)).instances)
	end
	local _, why, code = look { OS_USERNAME = "admin", OS_PASSWORD = "wrong", OS_PROJECT_NAME = "etcd" }
	assert.equal("auth", code)
	assert.truthy(why:find("requires authentication", 1, true), why)
end

describe("openstack's identity service", function()
	if not world.read(PYTHON) then return pending "no keystone (tools/python/install keystone)" end
	world.it("takes our logins", logins)
end)
