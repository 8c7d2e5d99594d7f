-- Google Cloud DNS: a change that meets another zone than it was made for.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local hasty = require "spec.registrars.hasty"
local json = require "core.json"
local served = require "spec.providers.served"
local task = require "core.task"

local cloud_dns = fresh("registrars.cloud_dns", { ["sdk.dns"] = fresh("sdk.dns", { ["cloud.dns.zone"] = hasty }) })

local ZONE = "/dns/v1/projects/p/managedZones/prod"

served.describe("cloud_dns", function(s)
	local ETCD <const> = { name = "Etcd.example.com.", type = "A", ttl = 60, rrdatas = { "10.0.0.9" } }

	-- Registers one member in a zone that has these sets, and answers changes so.
	local function settle(o, sets, ...)
		s:environment { GCE_METADATA_HOST = s.host }
		s.server:say({ path = ZONE .. "/changes", answers = { ... } }, { path = ZONE .. "/rrsets", answers = { { body = json.encode {
			kind = "dns#resourceRecordSetsListResponse", rrsets = sets[1] and sets } } } },
			{ path = ZONE, answers = { { body = '{"dnsName":"Example.com."}' } } },
			{ path = "/computeMetadata/v1/?recursive", answers = { { headers = { ["Metadata-Flavor"] = "Google" },
				body = '{"instance":{"id":1},"project":{"projectId":"p"}}' } } },
			{ path = "/computeMetadata", answers = { { headers = { ["Metadata-Flavor"] = "Google" }, body = '{"access_token":"t"}' } } })
		return cloud_dns(build.with({ zone = "prod", project = "p", name = "etcd.example.com", endpoint = s.server.url, pause = 0, adopt = true }, o)) {
			cluster_id = "255", name = "prod", client_port = 2379, peer_port = 2380, client_scheme = "http", peer_scheme = "http",
			deadline = task.now() + 10, members = { { id = "1", name = "a", address = "10.0.0.1", addresses = {}, client_urls = {} } } }
	end
	local function register(...) return settle({}, { ETCD }, ...) end

	-- How many changes were sent.
	local function changes()
		local count = 0
		for _, path in ipairs(s.server:paths()) do count = count + (path == "POST " .. ZONE .. "/changes" and 1 or 0) end
		return count
	end

	for _, status in ipairs { 404, 409, 412 } do
		it("reads the zone again after status " .. status, function()
			local done = assert(register({ status = status, body = "{}" }, { body = "{}" }))
			assert.same({ "10.0.0.1" }, done.values)
			assert.equal(2, changes())
		end)
	end

	it("names what it replaces as the zone has it", function()
		assert(register { body = "{}" })
		for _, request in ipairs(s.server:asked()) do
			if request.method == "POST" then
				local body = json.decode(request.body)
				assert.same({ ETCD }, body.deletions)
				assert.equal("etcd.example.com.", body.additions[1].name)
			end
		end
	end)

	it("sends a change once, since nobody knows whether one that failed was made", function()
		assert.equal("http", (select(3, register { status = 503 })))
		assert.equal(1, changes())
	end)

	it("completes a bare name by the zone's, in the project of this machine", function()
		local done = assert(settle({ name = "etcd", project = false }, { ETCD }, { body = "{}" }))
		assert.same({ "cloud_dns etcd.example.com", { "10.0.0.1" } }, { done.what, done.values })
	end)

	it("does not touch records with a routing policy", function()
		for _, more in ipairs { { routingPolicy = { wrr = {} } }, { rrdatas = json.list {} } } do
			local _, why, code = settle({}, { build.with({ name = ETCD.name, type = "A", ttl = 60, rrdatas = { "10.0.0.9" } }, more) })
			assert.equal("conflict", code)
			assert.matches("part of a routing policy, which etcd-bootstrap never modifies", why, 1, true)
		end
	end)

	it("needs a zone and a name", function()
		for key in pairs { zone = true, name = true } do
			local o = { zone = "prod", name = "etcd" }
			o[key] = nil
			assert.error_matches(function() cloud_dns(o) end, "cloud_dns: " .. key .. ": expected .*, got nothing")
		end
	end)

	it("says what it lacks", function()
		local _, why, code = register { status = 403, body = '{"error":{"message":"Required permission dns.changes.create"}}' }
		assert.equal("denied", code)
		assert.truthy(why:find("cloud_dns zone prod: POST /changes: status 403", 1, true), why)
		assert.truthy(why:find("Required permission dns.changes.create; check the permissions of the token from this instance's service account", 1, true), why)
	end)

	it("accepts an empty listing that omits rrsets", function()
		assert.same({ "10.0.0.1" }, assert(settle({}, {}, { body = "{}" })).values)
		assert.equal(1, changes())
	end)
end)
