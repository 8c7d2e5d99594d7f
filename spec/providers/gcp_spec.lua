-- What is Google Cloud's own: managed instance groups, partial answers, tokens of both kinds.
-- SPDX-License-Identifier: MIT
local clouds = require "spec.providers.clouds"
local crypto = require "core.crypto"
local gcp = require "providers.gcp"
local json = require "core.json"
local served = require "spec.providers.served"

local MIG = clouds["gcp.mig"]

served.describe("gcp", function(s)
	local function machine(n, o)
		local one = { id = tostring(n), name = ("etcd-a%03d"):format(n), address = "10.99.0." .. n }
		for key, value in pairs(o or {}) do one[key] = value end
		return one
	end

	-- What the API answers: `listed` are the instances, `all` those that are listed without a filter.
	local function say(managed, listed, all, first)
		local others = MIG.others(managed)
		local with = { path = MIG.list .. "?filter", answers = { first or { body = MIG.page(listed) }, { body = MIG.page(listed) } } }
		s.server:say(with, { path = MIG.list, answers = { { body = MIG.page(all or listed) } } }, table.unpack(others))
	end

	local function look(make, o, environment, missing)
		local variables = MIG.environment(s.host)
		for name, value in pairs(environment or {}) do variables[name] = value end
		return s:look(function(common)
			for key, value in pairs(common) do o[key] = value end
			return gcp[make](o)
		end, variables, missing)
	end

	it("gives a machine the state that its group plans for it", function()
		local actions = { NONE = "live", REFRESHING = "live", VERIFYING = "live", CREATING = "booting",
			CREATING_WITHOUT_RETRIES = "booting", RESTARTING = "booting", STARTING = "booting", RESUMING = "booting",
			RECREATING = "leaving", DELETING = "leaving", ABANDONING = "leaving", STOPPING = "unknown", SUSPENDING = "unknown",
			LEVITATING = "unknown" }
		local machines, expected = { machine(1) }, { "1 live" }
		for action, state in pairs(actions) do
			machines[#machines + 1] = machine(#machines + 1, { action = action })
			expected[#machines] = #machines .. " " .. state
		end
		machines[#machines + 1] = machine(#machines + 1, { action = "RESTARTING", word = "TERMINATED" })
		expected[#machines] = #machines .. " unknown"
		table.sort(expected)
		say(machines, machines)
		local inventory = assert(look("mig", {}))
		local found = {}
		for word in (served.states(inventory) .. ", "):gmatch "(.-), " do found[#found + 1] = word end
		table.sort(found)
		assert.same(expected, found)
		assert.same({ #machines, true, "europe-west1-b", "europe-west1" }, { inventory.desired, inventory.complete,
			inventory.instances[1].zone, inventory.instances[1].region })
	end)

	it("asks for the group that the policy names, in this machine's zone unless it says another place", function()
		for place, o in pairs { ["zones/europe-west1-b"] = {}, ["zones/europe-north1-a"] = { zone = "europe-north1-a" },
			["regions/europe-west4"] = { region = "europe-west4" } } do
			local group, others = "/compute/v1/projects/p/" .. place .. "/instanceGroupManagers/db", MIG.others { machine(1) }
			others[3].path, others[4].path, o.name = group .. "/listManagedInstances", group, "db"
			s.server:say({ path = MIG.list, answers = { { body = MIG.page { machine(1) } } } }, table.unpack(others))
			assert.equal(1, assert(look("mig", o)).desired)
			assert.truthy(table.concat(s.server:paths(), " "):find("filter=name%20eq%20db-.%2A", 1, true))
		end
	end)

	it("needs to be told of a group where none made this machine", function()
		local others = MIG.others {}
		others[1].answers[1].body = others[1].answers[1].body:gsub("created%-by", "x")
		s.server:say(table.unpack(others))
		assert.same({ nil, "gcp.mig: this instance is not in a managed instance group; "
			.. "set the option `name` to the group that runs etcd, or use the provider gcp.labels", "missing" }, { look("mig", {}) })
		assert.same({ nil, "gcp.mig: the location of the instance group db is unknown; set the option `zone` or `region`", "usage" },
			{ look("mig", { name = "db", project = "p", self = "1" }) })
	end)

	it("lists another cloud's part without Google's metadata, where the project is known", function()
		s.server:say { path = MIG.list, answers = { { body = MIG.page { machine(1) } } } }
		s:environment(MIG.environment(s.host))
		local ask = gcp.labels { role = "etcd", project = "p", endpoint = s.server.url, pause = 0, token_file = s.here:write("token", "t") }
		assert.equal("1 live", served.states(assert(ask { part = true })))
		assert.matches("^google metadata", (select(2, ask {})))
	end)

	it("has every kind of address that a machine has", function()
		local body = MIG.page { machine(1) }:gsub('"networkIP":"10.99.0.1"', '%0,"ipv6Address":"fd00::1","accessConfigs":[{"natIP":"192.0.2.1"}],'
			.. '"ipv6AccessConfigs":[{"externalIpv6":"2001:db8::1"}]')
		say({ machine(1) }, {}, nil, { body = body })
		assert.same({ private_v4 = "10.99.0.1", private_v6 = "fd00::1", public_v4 = "192.0.2.1", public_v6 = "2001:db8::1" },
			assert(look("labels", { role = "etcd" })).instances[1].addresses)
	end)

	it("waits for a machine that the group has named and not made", function()
		say({ machine(1), machine(2, { action = "CREATING" }) }, { machine(1) })
		local inventory = assert(look("mig", {}))
		assert.same({ false, "instance etcd-a002 is in the instance group but the API does not list it yet", 2 },
			{ inventory.complete, inventory.why, inventory.desired })
	end)

	it("finds a machine of the group that is called otherwise, and none of another group", function()
		local odd, other = machine(2, { name = "the-second" }), machine(3, { name = "etcd-proxy-a003" })
		say({ machine(1), odd }, { machine(1), other }, { machine(1), odd, other })
		local inventory = assert(look("mig", {}))
		assert.equal("1 live, 2 live", served.states(inventory))
		assert.is_true(inventory.complete)
	end)

	it("knows whether the machine of a member exists in the project", function()
		local left = machine(3, { name = "moved" })
		say({ machine(1) }, { machine(1) }, { machine(1), left, machine(4) })
		local inventory = assert(look("mig", {}, nil, { { name = "etcd-a009", peer_urls = { "http://10.99.0.9:2380" } },
			{ name = "x", peer_urls = { "http://10.99.0.3:2380" } } }))
		assert.equal("1 live, 3 leaving", served.states(inventory))
		assert.equal("is not in the managed instance group etcd", inventory.instances[2].why)
		assert.same({ "etcd-a009" }, inventory.forgotten)
	end)

	it("G1 finds three of two zones on two pages, of which one is stopped", function()
		local function page(zone, following, ...)
			local body = assert(json.decode(MIG.page({ ... }, following)))
			body.items = { ["zones/" .. zone] = body.items["zones/europe-west1-b"] }
			return { body = json.encode(body) }
		end
		s.server:say({ path = MIG.list, answers = { page("europe-west1-b", 2, machine(1), machine(2, { word = "TERMINATED" })),
			page("europe-west1-c", nil, machine(3)) } }, table.unpack(MIG.others {}))
		local inventory = assert(look("labels", { environment = "prod", role = "etcd" }))
		assert.same({ "1 live, 2 unknown, 3 live", true }, { served.states(inventory), inventory.complete })
	end)

	it("does not call a list complete that a zone is missing from", function()
		local body = assert(json.decode(MIG.page { machine(1) }))
		body.items["zones/europe-west1-c"].warning.code = "UNREACHABLE"
		say({ machine(1) }, { machine(1) }, nil, { body = json.encode(body) })
		local inventory = assert(look("labels", { role = "etcd", environment = "prod" }))
		assert.same({ false, "Compute Engine cannot list the instances in zones/europe-west1-c (UNREACHABLE)" }, { inventory.complete, inventory.why })
		body.items["zones/europe-west1-c"], body.unreachables = nil, { "zones/us-east1-b" }
		say({ machine(1) }, { machine(1) }, nil, { body = json.encode(body) })
		inventory = assert(look("labels", { role = "etcd", environment = "prod" }))
		assert.same({ false, "Compute Engine reports that zones/us-east1-b is unreachable" }, { inventory.complete, inventory.why })
		assert.truthy(s.server:paths()[3]:find("filter=%28labels.environment%20%3D%20%22prod%22%29%20%28labels.role%20%3D%20%22etcd%22%29"
			.. "&maxResults=500&returnPartialSuccess=true", 1, true), s.server:paths()[3])
	end)

	it("does not call a list complete of which Google says that it is partial", function()
		for code, complete in pairs { PARTIAL_SUCCESS = false, UNREACHABLE = false, NO_RESULTS_ON_PAGE = true } do
			local body = assert(json.decode(MIG.page { machine(1) }))
			body.warning = { code = code }
			say({ machine(1) }, { machine(1) }, nil, { body = json.encode(body) })
			assert.equal(complete, assert(look("labels", { role = "etcd" })).complete)
		end
	end)

	for scope, expected in pairs {
		["zones/asia-east1-a"] = { zone = true, region = true },
		["regions/asia-east1"] = { zone = true, region = true },
		["zones/europe-west10-b"] = { zone = true, region = true },
		["zones/europe-west1-d"] = { zone = true, region = false },
		["zones/europe-west1-b"] = { zone = false, region = false },
		["regions/europe-west1"] = { zone = false, region = false },
		["projects/my-app1"] = { zone = false, region = false },
		global = { zone = false, region = false },
	} do
		it("heeds the unreachable scope " .. scope .. " only if it can hold the group", function()
			for kind, location in pairs { zone = "europe-west1-b", region = "europe-west1" } do
				for _, outage in ipairs {
					{ items = { [scope] = { warning = { code = "UNREACHABLE" } } } },
					{ unreachables = { "zones/us-east1-b", scope }, warning = { code = "PARTIAL_SUCCESS" } },
					{ warning = { code = "UNREACHABLE", data = { { key = "scope", value = scope } } } },
				} do
					local group = ("/compute/v1/projects/p/%ss/%s/instanceGroupManagers/etcd"):format(kind, location)
					local others = MIG.others { machine(1) }
					others[3].path, others[4].path = group .. "/listManagedInstances", group
					outage.kind = "compute#instanceAggregatedList"
					local last = { body = json.encode(outage) }
					s.server:say({ path = MIG.list .. "?maxResults=500&pageToken", answers = { last } },
						{ path = MIG.list .. "?filter", answers = { { body = MIG.page { machine(1) } } } },
						{ path = MIG.list, answers = { { body = MIG.page({ machine(1) }, 2) } } }, table.unpack(others))
					local list = assert(look("mig", { name = "etcd", [kind] = location }, nil, { { name = "etcd-a009" } }))
					assert.same({ expected[kind], { expected[kind] and "etcd-a009" or nil } }, { list.complete, list.forgotten })
				end
			end
		end)
	end

	it("heeds a partial list that names no zone, for a group too", function()
		local body = assert(json.decode(MIG.page { machine(1) }))
		body.warning = { code = "PARTIAL_SUCCESS" }
		say({ machine(1) }, { machine(1) }, nil, { body = json.encode(body) })
		local list = assert(look("mig", {}, nil, { { name = "etcd-a009" } }))
		assert.same({ false, {} }, { list.complete, list.forgotten })
	end)

	it("takes another token from the metadata where one has ended, once", function()
		say({ machine(1) }, { machine(1) }, nil, { status = 401, body = '{"error":{"message":"Invalid Credentials"}}' })
		assert(look("labels", { role = "etcd" }))
		local asked = s.server:asked()
		assert.equal("Bearer second", asked[#asked].headers.authorization)
		s.server:say({ path = MIG.list, answers = { { status = 401, body = "{}" } } }, table.unpack(MIG.others {}))
		local _, why, code = look("labels", { role = "etcd" })
		assert.equal("auth", code)
		assert.truthy(why:find("the token from this instance's service account", 1, true), why)
	end)

	it("asks later where too much was asked", function()
		say({ machine(1) }, { machine(1) }, nil, { status = 403,
			body = '{"error":{"errors":[{"reason":"rateLimitExceeded"}],"message":"slow down"}}' })
		assert(look("labels", { role = "etcd" }))
	end)

	it("does not take somebody else's metadata for Google's", function()
		s.server:say { answers = { { body = "{}" } } }
		local _, why, code = look("mig", {})
		assert.equal("parse", code)
		assert.truthy(why:find("is not Google's metadata service", 1, true), why)
	end)

	describe("with GOOGLE_APPLICATION_CREDENTIALS", function()
		local function file(t) return { GOOGLE_APPLICATION_CREDENTIALS = s.here:write("key.json", json.encode(t)) } end

		it("signs for a token, and asks no metadata where a person said who this is", function()
			assert(os.execute(("openssl genrsa -traditional 2048 >%s 2>/dev/null"):format(s.here:path "rsa")))
			local key = assert(io.open(s.here:path "rsa")):read "a"
			s.server:say({ path = "/token", answers = { { body = '{"access_token":"by-key"}' } } },
				{ path = MIG.list, answers = { { body = MIG.page { machine(1) } } } })
			assert(look("labels", { role = "etcd", project = "p", self = "1" }, file { type = "service_account", client_email = "a@b",
				private_key = key, private_key_id = "k1", token_uri = s.server.url .. "/token" }))
			local asked = s.server:asked()
			assert.same({ 2, "Bearer by-key" }, { #asked, asked[2].headers.authorization })
			local head, claims, signature = asked[1].body:match "^grant_type=urn%%3Aietf%%3A.*&assertion=([^.]+)%.([^.]+)%.(.+)$"
			local function plain(text)
				return assert(crypto.unbase64(text:gsub("-", "+"):gsub("_", "/") .. ("="):rep(-#text % 4)))
			end
			assert.same({ alg = "RS256", typ = "JWT", kid = "k1" }, json.decode(plain(head)))
			local said = json.decode(plain(claims))
			assert.same({ "a@b", s.server.url .. "/token", 3600 }, { said.iss, said.aud, said.exp - said.iat })
			assert.equal(crypto.sign(key, head .. "." .. claims), plain(signature))
		end)

		for _, case in ipairs {
			{ { type = "external_account" }, "has unsupported credential type external_account", "auth" },
			{ { type = "service_account" }, "has no client_email", "parse" },
			{ { type = "service_account", client_email = "a", private_key = "x", token_uri = "http://x" }, "key.json is unusable: no unencrypted private key", "parse" },
		} do
			it("says what is wrong with them: " .. case[2], function()
				local _, why, code = look("labels", { role = "etcd", project = "p", self = "1" }, file(case[1]))
				assert.equal(case[3], code)
				assert.truthy(why:find(case[2], 1, true), why)
				assert.truthy(why:find("GOOGLE_APPLICATION_CREDENTIALS", 1, true), why)
			end)
		end
	end)

	for what, case in pairs {
		["`zone` or `region`, not both"] = { "mig", { name = "a", zone = "b", region = "c" } },
		["`name` (the managed instance group) is required"] = { "mig", { zone = "b" } },
		["unknown option nmae; did you mean name?"] = { "mig", { nmae = "a" } },
		["at least one label is required"] = { "labels", { project = "p" } },
		["the label role has an invalid character"] = { "labels", { role = 'a") OR (a' } },
		["a label with a string value, such as role = \"etcd\""] = { "labels", { role = 7 } },
	} do
		it("says what is wrong in the policy: " .. what, function()
			local fine, why = pcall(function()
				local made = gcp[case[1]](case[2])
				return made
			end)
			assert.is_false(fine)
			assert.truthy(why:find(what, 1, true), why)
			assert.truthy(why:find("^[^ ]*gcp_spec.lua:%d+: "), why)
		end)
	end
end)
