-- The store contract, for every shipped store. Object stores run against a real server or an emulator.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local aws = require "sdk.aws"
local cleanup = require "util.cleanup"
local contract = require "spec.support.store_contract"
local crypto = require "core.crypto"
local emulators = require "spec.integration.emulators"
local fake = require "spec.cloud.aws.fake"
local http = require "core.http"
local json = require "core.json"
local minio = require "spec.integration.minio"
local proc = require "core.proc"
local stored = require "spec.support.stored"
local stream = require "util.stream"
local world = require "spec.integration.world"

describe("the store", function()
	local servers

	local function unique() return crypto.hex(crypto.random(6)) end

	setup(function() servers = world.new() end)
	after_each(cleanup.wait)
	teardown(function() servers:close() end)

	describe("directory", function()
		contract.backups(function() return require "stores.directory" { path = servers.root .. "/" .. unique() } end)
	end)

	describe("file", function()
		contract.marker(function() return require "stores.file" { path = servers.root .. "/" .. unique() } end)
	end)

	-- cloud: location (options as Lua source), absent (options for a missing bucket), start, environment, more (specs).
	local function describe_cloud(name, cloud)
		describe(name, function()
			local getenv, send = os.getenv, http.request
			local server, metadata, env

			local function source(options) return ("%s { %s, ca = %q, %s }"):format(name, cloud.location, server.ca, options) end

			local function new(options, ...)
				return load("return " .. source(options:format(...)), name, "t", { [name] = require("stores." .. name) })()
			end

			lazy_setup(function()
				server = cloud.start(servers)
				world.succeed("mkdir", servers.root .. "/metadata-" .. name)
				metadata = fake.start(servers.root .. "/metadata-" .. name)
			end)
			lazy_teardown(function() metadata:stop() end)
			before_each(function()
				env = cloud.environment(server)
				env.GCE_METADATA_HOST, env.AZURE_POD_IDENTITY_AUTHORITY_HOST = metadata.url:match "//(.*)", metadata.url
				rawset(os, "getenv", function(key) return env[key] or not key:find "^AZURE_" and getenv(key) or nil end)
			end)
			after_each(function()
				rawset(os, "getenv", getenv)
				http.request = send
			end)

			contract.backups(function() return new("prefix = %q", unique() .. "/a b+c&é{x}/") end)
			contract.marker(function() return new("key = %q", unique() .. "/marker") end)

			it("has no backups but an unknown marker without its bucket, and verifies TLS", function()
				assert.same({}, new("prefix = '', %s", cloud.absent).list())
				assert.equal("http", select(3, new("key = 'm', %s", cloud.absent).read()))
				assert.equal("tls", select(3, new "prefix = '', ca = nil".list()))
			end)

			it("stores an empty file and one of exactly one part", function()
				for _, size in ipairs { 0, 4 << 20 } do
					local store, text = new("prefix = %q", unique()), ("x"):rep(size)
					assert(store.put("a", stream.of(text)))
					assert.is_true(text == assert(stored.read_all(store.get "a")))
				end
			end)

			it("recognizes its own write when a retry conflicts with it", function()
				http.request = function(request)
					local response = assert(send(request))
					if request.method == "PUT" then response.status = 412 end
					return response
				end
				assert(new("prefix = %q", unique()).put("a", stream.of "a"))
			end)

			if cloud.more then cloud.more(new, function() return server, env, metadata end) end

			world.it("holds the marker and backups of a cluster, and no secret is logged or recorded", function(w)
				env.AZURE_STORAGE_CONNECTION_STRING = server.sas and ("BlobEndpoint=%s;SharedAccessSignature=%s"):format(server.endpoint, server.sas)
				w.policy.marker, w.policy.backup = source "key = 'marker'", ("{ keep = 1, to = %s }"):format(source "prefix = 'b/'")
				w:machine("a", { address = world.range() .. ".200", env = env })
				local function command(verb, ...)
					local run = w:beside("a", verb, { "--log-level", "debug", ... })
					assert.equal(0, run:exit(60), run:log())
					return run:stdout():match "%S+"
				end
				w:list { "a" }
				command("run", "--no-exec", "--timeout", "60", "--record", w.root .. "/recording")
				assert.matches(server.endpoint, world.read(w.root .. "/recording/exchanges.jsonl"), 1, true)
				w:founded "a"
				command "backup"
				w:must_put("a", "k", "v")
				local backup = command "backup"
				assert.same({ backup, (backup:gsub("db$", "json")) }, new "prefix = 'b/'".list())
				w:kill "a"
				w:wipe "a"
				command("restore", "latest")
				w:boot "a"
				assert.equal(w:converge "a", new "key = 'marker'".read().cluster_id)
				w:must_get("a", "k", "v")
				local leaks = assert(proc.run { "grep", "-rIE", "(sig|upload_id)=[%[:alnum:]]", w.root, timeout = 60 })
				assert.same({ 1, "" }, { leaks.status, leaks.stdout })
			end)
		end)
	end

	describe_cloud("gcs", {
		location = "bucket = 'etcd'", absent = "bucket = 'absent'", start = emulators.gcs,
		environment = function(server) return { STORAGE_EMULATOR_HOST = server.endpoint } end,
	})

	describe_cloud("azure_blob", {
		location = "account = 'etcdaccount', container = 'etcd'", absent = "container = 'absent'", start = emulators.azure,
		environment = function(server)
			return { AZURE_STORAGE_CONNECTION_STRING = ("AccountKey=%s;BlobEndpoint=%s/etcdaccount;"):format(server.key, server.endpoint) }
		end,
		more = function(new, current)
			it("authenticates by managed identity, variables and files", function()
				local server, env, metadata = current()
				local function put(options)
					return new("prefix = %q, endpoint = %q, %s", unique(), server.endpoint, options or "").put("a", stream.of "a")
				end
				local function segment(t) return (crypto.base64(json.encode(t)):gsub("[+/=]", { ["+"] = "-", ["/"] = "_", ["="] = "" })) end
				local claims = { aud = "https://storage.azure.com/", iss = "https://sts.windows.net/1/", iat = 1, nbf = 1, exp = os.time() + 3600 }
				metadata:say { answers = {
					{ body = json.encode { access_token = segment { typ = "JWT" } .. "." .. segment(claims) .. ".c2ln" } },
				} }
				env.AZURE_STORAGE_CONNECTION_STRING, env.AZURE_CLIENT_ID = nil, "chosen"
				assert(put())
				env.AZURE_STORAGE_SAS_TOKEN = "?" .. server.sas
				assert(put())
				env.AZURE_STORAGE_KEY = crypto.base64 "not the account's key"
				assert.matches("InvalidAuthenticationInfo; .*AZURE_STORAGE_KEY", (select(2, put())))
				for option, text in pairs { account_key_file = server.key, sas_token_file = server.sas } do
					world.write(servers.root .. "/secret", "\u{FEFF}" .. text .. "\r\n")
					assert(put(("%s = %q"):format(option, servers.root .. "/secret")))
				end
				assert.equal(1, #metadata:asked())
				assert.matches("storage.azure.com%2F&client_id=chosen", metadata:paths()[1], 1, true)
			end)
		end,
	})

	describe("s3", function()
		local getenv, server = os.getenv, nil

		local function located(options)
			options.endpoint, options.ca, options.bucket = server.endpoint, server.ca, options.bucket or "etcd"
			return options
		end

		local function s3(options) return require "stores.s3"(located(options)) end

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
			assert.equal("tls", select(3, require "stores.s3" { bucket = "etcd", prefix = "", endpoint = server.endpoint }.list()))
		end)

		it("writes a small file in one request, also if the response is lost", function()
			local store, send, methods = s3 { prefix = unique() }, http.request, {}
			finally(function() http.request = send end)
			http.request = function(options)
				table.insert(methods, options.method)
				local response = assert(send(options))
				if #methods == 2 then return nil, "no response", "timeout" end
				return response
			end
			assert(store.put("a", stream.of "a"))
			assert.same({ "PUT" }, methods)
			assert(store.put("b", stream.of "b"))
			assert.equal("b", stored.read_all(store.get "b"))
		end)

		it("reads an object that was truncated to nothing", function()
			request { method = "PUT", path = "/empty", body = "" }
			assert.equal("", assert(stored.read_all(s3 { prefix = "" }.get "empty")))
		end)

		describe("with its own credentials", function()
			local GOOD = "aws_access_key_id = tester\r\naws_secret_access_key = testersecret\r\n"
			local BAD = "aws_access_key_id = other\naws_secret_access_key = othersecret\n"

			-- Runs `backup --list` in an environment that has the wrong keys.
			local function list(w, options, env)
				w.policy.backup = ('{ to = s3 { bucket = "etcd", prefix = "none/", endpoint = %q, ca = %q, %s } }')
					:format(server.endpoint, server.ca, options)
				env = env or { AWS_ACCESS_KEY_ID = "other", AWS_SECRET_ACCESS_KEY = "othersecret", AWS_EC2_METADATA_DISABLED = "true" }
				env.HOME = w.root
				local status, run = w:ends("a", { "--list", verb = "backup", env = env })
				assert.not_matches("testersecret", run:log())
				return status, run:log()
			end

			world.it("reads a profile of credentials_file, or of the shared files", function(w)
				world.write(w.root .. "/keys", "\xEF\xBB\xBF[default]\r\n" .. GOOD .. "[other]\n" .. BAD)
				assert.same({ 0, "" }, { list(w, ("credentials_file = %q"):format(w.root .. "/keys")) })
				assert.matches('profile "other" .*rejected',
					select(2, list(w, ('credentials_file = %q, profile = "other"'):format(w.root .. "/keys"))), nil)
				world.succeed("mkdir", w.root .. "/.aws")
				world.write(w.root .. "/.aws/credentials", "[default]\n" .. BAD .. "[backups]\n" .. GOOD)
				assert.same({ 0, "" }, { list(w, 'profile = "backups"') })
			end)

			world.it("never falls back to other credentials", function(w)
				world.write(w.root .. "/keys", "[default]\nregion = us-east-1\n")
				for options, expected in pairs {
					["credentials_file = '%s/none'"] = "credentials_file: .*/none", ["credentials_file = '%s/keys'"] = "has no credentials",
					["credentials_file = '%s/keys', profile = 'x'"] = 'profile "x" not found in .*/keys',
				} do
					local status, log = list(w, options:format(w.root), { AWS_ACCESS_KEY_ID = "tester", AWS_SECRET_ACCESS_KEY = "testersecret" })
					assert.equal(1, status)
					assert.matches(expected, log)
				end
			end)

			world.it("points to credentials_file if there are no credentials, or the policy holds them", function(w)
				assert.matches("credentials_file", (select(2, list(w, "", { AWS_EC2_METADATA_DISABLED = "true" }))))
				local status, log = list(w, 'access_key = "tester", secret_key = "testersecret"')
				assert.equal(2, status)
				assert.matches("access_key.*credentials_file.*profile", log)
			end)
		end)

		it("fails with an unknown KMS key", function()
			assert.matches("PutObject.*[kK]ey", (select(2, s3 { prefix = "", kms_key = "unknown" }.put("x", stream.of "x"))))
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
