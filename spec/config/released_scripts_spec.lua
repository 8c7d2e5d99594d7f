-- Unedited exports of earlier releases, whose built-in versions have changed since, work as they did.
-- SPDX-License-Identifier: MIT
local modules = require "config.modules"
local policy = require "config.load"
local served = require "spec.providers.served"

served.describe("the exported scripts", function(s)
	after_each(function() modules.setup {} end)

	local function load(release, keys)
		return assert(policy.load(s.here:write("policy.lua", "return { " .. keys .. " }"),
			{ path = { "spec/fixtures/releases/" .. release } }))
	end

	for release, provider in pairs {
		["0c50a0bd"] = 'static { "127.0.0.2" }', ["536813d2"] = 'all_of { static { "127.0.0.2" } }',
	} do
		it(("of %s list a standby that the provider lacks, and no other node"):format(release), function()
			local discover = load(release, "discover = " .. provider).discover
			assert.truthy(modules.find("providers." .. provider:match "^%S+"))
			assert.equal("standby", assert(discover { standby = true }).self)
			assert.equal("conflict", select(3, discover {}))
		end)
	end

	for release, login in pairs { ["0c50a0bd"] = "^GET /metadata/identity/", ["536813d2"] = "^POST /tenant/" } do
		it(("of %s log in to Azure as that release did"):format(release), function()
			s:environment {
				AZURE_TENANT_ID = "tenant", AZURE_CLIENT_ID = "client", AZURE_CLIENT_SECRET = "sample-secret",
				AZURE_AUTHORITY_HOST = s.server.url, AZURE_POD_IDENTITY_AUTHORITY_HOST = s.server.url,
			}
			s.server:say { answers = { { body = '{"access_token":"sample-token"}' },
				{ body = "<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>" } } }
			local loaded = load(release, ([[discover = static { "127.0.0.2" },
				backup = { to = azure_blob { account = "etcd", container = "etcd", prefix = "", endpoint = %q } }]]):format(s.server.url))
			assert.truthy(modules.find "stores.azure_blob.request")
			assert.same({}, assert(loaded.backup.to.list()))
			assert.matches(login, s.server:paths()[1])
		end)
	end

	for release, script in pairs { ["0c50a0bd"] = "stores.common.objects", ["536813d2"] = "stores.s3" } do
		it(("of %s keep markers and backups in S3, if only %s is exported"):format(release, script), function()
			s:environment { AWS_ACCESS_KEY_ID = "AKIDEXAMPLE", AWS_SECRET_ACCESS_KEY = "sample-secret-key", AWS_REGION = "us-east-1" }
			local loaded = load(release, ([[discover = static { "127.0.0.2" }, marker = s3 { bucket = "etcd", key = "m", endpoint = %q },
				backup = { to = s3 { bucket = "etcd", prefix = "./p/", endpoint = %q } }]]):format(s.server.url, s.server.url))
			assert.truthy(modules.find(script))
			local blank, written = { body = "", headers = { ETag = '"1"' } }, { headers = { ETag = '"2"' } }
			local rejected = { status = 412, body = "<Error><Code>PreconditionFailed</Code></Error>" }
			s.server:say { answers = { blank, blank, blank, rejected, rejected, written,
				{ body = "<ListBucketResult><Contents><Key>./p/a</Key></Contents></ListBucketResult>" }, { body = "text" }, written,
				{ status = 204 } } }
			assert.is_false(loaded.marker.read())
			assert.equal('"2"', loaded.marker.write { cluster_id = "1", token = "t", founder = "a", time = 1, confirmed = false,
				list = { { name = "a", peer_urls = { "http://10.0.0.1:2380" } } } })
			local store, parts = loaded.backup.to, { "text" }
			assert.same({ "a" }, store.list())
			assert.equal("text", store.get "a"())
			assert.is_true(store.put("b", function() return table.remove(parts) end))
			assert.is_true(store.remove "a")
		end)
	end
end)
