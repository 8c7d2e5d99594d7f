-- Who this machine is on Google Cloud, and how its metadata are asked.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local log = require "core.log"
local scratch = require "spec.support.scratch"

describe("cloud.rest.google", function()
	local asked, answer, restore, environment

	local google = fresh("cloud.rest.google", { ["cloud.rest.exchange"] = { ask = function(q)
		asked[#asked + 1] = q
		if not answer then return nil, "status 404", "missing" end
		return answer, { headers = { ["metadata-flavor"] = "Google" } }
	end } })

	before_each(function()
		asked, environment = {}, {}
		restore = fake.environment(environment)
	end)
	after_each(function() restore() end)

	local function instance(more)
		local one = { id = 6543210987654321987, name = "etcd-a", zone = "projects/12/zones/europe-west1-b" }
		for key, value in pairs(more or {}) do one[key] = value end
		answer = { instance = one, project = { projectId = "p" } }
		return google.machine(1)
	end

	it("knows this machine, and the group that made it", function()
		assert.same({ project = "p", self = "6543210987654321987", name = "etcd-a", zone = "europe-west1-b", preempted = false, moved = false }, instance())
		local group = "projects/12/zones/europe-west1-b/instanceGroupManagers/etcd"
		assert.equal(group, instance { attributes = { ["created-by"] = group } }.group)
		assert.is_nil(instance { attributes = { ["created-by"] = "projects/12/zones/z/templates/t" } }.group)
		assert.same({ true, true }, { instance { preempted = "TRUE" }.preempted, instance { maintenanceEvent = "TERMINATE_ON_HOST_MAINTENANCE" }.moved })
	end)

	it("takes nothing for this machine that has no id or no project", function()
		for _, all in ipairs { {}, { instance = { id = 1 } }, { project = { projectId = "p" } }, { instance = {}, project = { projectId = "p" } },
			{ instance = { id = 1 }, project = {} } } do
			answer = all
			assert.same({ nil, "cannot identify this instance: Google's instance metadata lacks instance.id or project.projectId; "
				.. "check that this node runs on Compute Engine", "parse" }, { google.machine(1) })
		end
	end)

	it("asks the metadata by their address and through no proxy, or where GCE_METADATA_HOST says", function()
		instance()
		environment.GCE_METADATA_HOST = ""
		instance()
		environment.GCE_METADATA_HOST = "127.0.0.1:8080"
		instance()
		local place = "/computeMetadata/v1/?recursive=true&alt=json"
		assert.same({ "http://169.254.169.254" .. place, "http://169.254.169.254" .. place, "http://127.0.0.1:8080" .. place },
			{ asked[1].url, asked[2].url, asked[3].url })
		assert.same({ true, "Google", 2, 1 }, { asked[1].direct, asked[1].headers["Metadata-Flavor"], asked[1].timeout, asked[1].deadline })
	end)

	it("gets a token of the machine's service account, if that has one", function()
		environment.GOOGLE_APPLICATION_CREDENTIALS = ""
		answer = { access_token = "by-machine" }
		assert.same({ text = "by-machine", where = "this instance's service account" }, google.token "scope"(nil, 1))
		assert.equal("http://169.254.169.254/computeMetadata/v1/instance/service-accounts/default/token", asked[1].url)
		answer = {}
		assert.same({ nil, "cannot authenticate to Google Cloud with this instance's service account: no access_token in the response; "
			.. "check for a proxy that intercepts the request", "parse" },
			{ google.token "scope"(nil, 1) })
		answer = nil
		assert.same({ nil, "this instance has no service account (metadata status 404); attach one, or set GOOGLE_APPLICATION_CREDENTIALS to a key file", "missing" },
			{ google.token "scope"(nil, 1) })
	end)

	it("gets a token by the key of a service account, and shows no part of the key", function()
		local here = scratch.new()
		assert(os.execute(("openssl genrsa -traditional 1024 >%s 2>/dev/null"):format(here:path "rsa")))
		local key = assert(io.open(here:path "rsa")):read "a"
		environment.GOOGLE_APPLICATION_CREDENTIALS = here:write("key.json", json.encode { type = "service_account", client_email = "a@b",
			private_key = key, private_key_id = "k1", token_uri = "https://google/token" })
		answer = { access_token = "by-key" }
		assert.equal("by-key", google.token "scope"(nil, 1).text)
		assert.same({ "https://google/token", "POST", "application/x-www-form-urlencoded" },
			{ asked[1].url, asked[1].method, asked[1].headers["Content-Type"] })
		assert.equal("x [secret]", log.redact("x " .. key):gsub("%s+$", ""))
		assert.equal("[secret]", log.redact(asked[1].body:match "[^.]+$"))
		here:remove()
	end)
end)
