-- The store contract, for every shipped store. Object stores run against a real server.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local aws = require "sdk.aws"
local cleanup = require "util.cleanup"
local contract = require "spec.support.store_contract"
local crypto = require "core.crypto"
local minio = require "spec.integration.minio"
local stored = require "spec.support.stored"
local stream = require "backup.stream"
local world = require "spec.integration.world"

describe("the store", function()
	local servers

	local function unique() return crypto.hex(crypto.random(6)) end

	setup(function() servers = world.new() end)
	after_each(cleanup.wait)
	teardown(function() servers:close() end)

	describe("directory", function()
		contract.backups(function() return require "markers.directory" { path = servers.root .. "/" .. unique() } end)
	end)

	describe("file", function()
		contract.marker(function() return require "markers.file" { path = servers.root .. "/" .. unique() } end)
	end)

	describe("s3", function()
		local getenv, server = os.getenv, nil

		local function located(options)
			options.endpoint, options.ca, options.bucket = server.endpoint, server.ca, options.bucket or "etcd"
			return options
		end

		local function s3(options) return require "markers.s3"(located(options)) end

		local function request(options)
			options.service = "s3"
			return assert(aws.request(located(options)))
		end

		setup(function()
			server = minio.start(servers)
			rawset(os, "getenv", function(name) return minio.credentials[name] or getenv(name) end)
			request { method = "PUT", body = "" }
		end)
		teardown(function() rawset(os, "getenv", getenv) end)

		contract.backups(function() return s3 { prefix = unique() .. "/a b+c&é/" } end)
		contract.marker(function() return s3 { key = unique() } end)

		it("is empty if its bucket does not exist, and unknown if the server is not trusted", function()
			assert.same({}, s3 { bucket = "absent", prefix = "" }.list())
			assert.equal("tls", select(3, require "markers.s3" { bucket = "etcd", prefix = "", endpoint = server.endpoint }.list()))
		end)

		it("reads an object that was truncated to nothing", function()
			request { method = "PUT", path = "/empty", body = "" }
			assert.equal("", assert(stored.read_all(s3 { prefix = "" }.get "empty")))
		end)

		it("fails with an unknown KMS key", function()
			assert.matches("CreateMultipartUpload.*[kK]ey", (select(2, s3 { prefix = "", kms_key = "unknown" }.put("x", stream.of "x"))))
		end)

		world.it("holds the marker and backups of a cluster, with Object Lock and SSE-KMS", function(w)
			local rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
				.. "<Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
			request { bucket = "locked", method = "PUT", body = "", headers = { ["x-amz-bucket-object-lock-enabled"] = "true" } }
			request { bucket = "locked", method = "PUT", query = { ["object-lock"] = true }, body = rule }
			local common = ('bucket = "locked", endpoint = %q, ca = %q, kms_key = %q'):format(server.endpoint, server.ca, minio.KMS_KEY)
			w.policy.marker = ('s3 { key = "marker", %s }'):format(common)
			w.policy.backup = ('{ keep = 1, to = s3 { prefix = "b/", %s } }'):format(common)
			w:machine("a", { address = world.range() .. ".200", env = minio.credentials })
			local function command(verb, ...)
				local run = w:beside("a", verb, { ... })
				assert.equal(0, run:exit(60), run:log())
				return run:stdout():match "%S+"
			end
			w:founded "a"
			command "backup"
			w:must_put("a", "k", "v")
			local name = command "backup"
			assert.same({ name, (name:gsub("db$", "json")) }, s3 { bucket = "locked", prefix = "b/" }.list())
			for _, path in ipairs { "/marker", "/b/" .. name } do
				local headers = select(2, request { bucket = "locked", path = path }).headers
				assert.same({ "aws:kms", "GOVERNANCE" }, { headers["x-amz-server-side-encryption"], headers["x-amz-object-lock-mode"] })
			end
			w:kill "a"
			w:wipe "a"
			command("restore", "latest")
			w:boot "a"
			assert.equal(w:converge "a", s3 { bucket = "locked", key = "marker" }.read().cluster_id)
			w:must_get("a", "k", "v")
		end)
	end)
end)
