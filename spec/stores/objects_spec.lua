-- gcs and azure_blob with a scripted server: the failures that the emulators cannot produce.
-- SPDX-License-Identifier: MIT
local azure_blob = require "stores.azure_blob"
local credentials = require "stores.azure_blob.credentials"
local gcs = require "stores.gcs"
local log = require "core.log"
local served = require "spec.providers.served"
local stored = require "spec.support.stored"
local stream = require "util.stream"

local KEY = "c2VjcmV0LWFjY291bnQta2V5"
local MD5_ABC = "kAFQmDzST7DWlj99KOF/cg==" -- RFC 1321
local EMPTY = { body = '{"kind":"storage#objects"}' }
local SESSION = { headers = { Location = "/upload?upload_id=1" } }

served.describe("object stores", function(s)
	local function respond(...) s.server:say { answers = { ... } } end

	local function google(o)
		s:environment { STORAGE_EMULATOR_HOST = s.host, GCE_METADATA_HOST = s.host }
		o.bucket = "etcd"
		return gcs(o)
	end

	local function azure(o)
		s:environment { AZURE_STORAGE_KEY = KEY, AZURE_POD_IDENTITY_AUTHORITY_HOST = s.server.url }
		o.account, o.container, o.endpoint = "etcdaccount", "etcd", s.server.url
		return azure_blob(o)
	end

	for name, new in pairs { gcs = google, azure_blob = azure } do
		it(name .. " never takes a foreign response for an empty store or an absent marker", function()
			for _, response in ipairs { { status = 404, body = "<html/>" }, { status = 403 }, { body = "{}" } } do
				respond(response)
				assert.is_nil((new { prefix = "" }.list()))
				assert.is_nil((new { key = "marker" }.read()))
			end
		end)

		it(name .. " retries a download, and rejects a wrong range or another version", function()
			local function part(range, version)
				return { status = 206, body = "ab", headers = { ["Content-Range"] = "bytes " .. range, ETag = version, ["X-Goog-Generation"] = version } }
			end
			respond(part("0-1/4", "1"), { status = 503 }, part("2-3/4", "1"))
			assert.equal("abab", stored.read_all(new { prefix = "" }.get "a"))
			respond(part("0-1/4", "1"), part("2-3/4", "2"))
			assert.equal("conflict", select(3, stored.read_all(new { prefix = "" }.get "a")))
			respond(part("0-1/4", "1"))
			assert.equal("parse", select(3, stored.read_all(new { prefix = "" }.get "a")))
		end)

		it(name .. " downloads the rest if a part has status 200", function()
			respond({ status = 200, body = "ab", headers = { ["Content-Range"] = "bytes 0-1/4" } },
				{ status = 200, body = "cd", headers = { ["Content-Range"] = "bytes 2-3/4" } })
			assert.equal("abcd", stored.read_all(new { prefix = "" }.get "a"))
			respond { status = 200, body = "", headers = { ["Content-Range"] = "bytes 0-0/0" } }
			assert.equal("", stored.read_all(new { prefix = "" }.get "a"))
		end)

		it(name .. " rejects invalid names", function()
			for _, o in ipairs { {}, { key = "" }, { key = "a", prefix = "b" }, { prefix = "../" }, { prefix = 1 } } do
				assert.error_matches(function() new(o) end, name .. ": .*prefix")
			end
		end)
	end

	it("gcs lists every page, or fails", function()
		local first = { body = '{"kind":"storage#objects","items":[{"name":"p/a"}],"nextPageToken":"/+"}' }
		respond(first, { status = 429 }, { body = '{"kind":"storage#objects","items":[{"name":"p/b"}]}' })
		assert.same({ "a", "b" }, google { prefix = "p/" }.list())
		assert.matches("pageToken=%2F%2B", s.server:paths()[3], 1, true)
		respond(first, { status = 403 })
		assert.equal("denied", select(3, google { prefix = "p/" }.list()))
	end)

	it("gcs resends what the server did not store, with the whole object's checksum", function()
		respond(SESSION, { status = 503 }, { status = 308, headers = { Range = "bytes=0-0" } }, { body = '{"generation":"1"}' })
		assert(google { prefix = "" }.put("a", stream.of "abc"))
		local last = s.server:asked()[4]
		assert.same({ "bc", "bytes 1-2/3", "md5=" .. MD5_ABC }, { last.body, last.headers["content-range"], last.headers["x-goog-hash"] })
	end)

	it("gcs starts a new session if the server has dropped one, but not for ever", function()
		local gone = { status = 410 }
		respond(SESSION, gone, SESSION, { body = '{"generation":"1"}' })
		assert(google { prefix = "" }.put("a", stream.of "abc"))
		assert.equal("abc", s.server:asked()[4].body)
		respond(SESSION, gone, { status = 412 })
		assert.equal("conflict", select(3, google { prefix = "" }.put("a", stream.of "abc")))
		respond(SESSION, gone, SESSION, gone, SESSION, gone, SESSION)
		assert.matches("410", (select(2, google { prefix = "" }.put("a", stream.of "abc"))))
	end)

	it("gcs fails on a wrong checksum or a stalled upload", function()
		respond(SESSION, { body = '{"generation":"1","md5Hash":"other"}' })
		assert.matches("checksum mismatch", (select(2, google { prefix = "" }.put("a", stream.of "abc"))))
		respond(SESSION, { status = 308 })
		assert.matches("past byte 0", (select(2, google { prefix = "" }.put("a", stream.of "abc"))))
	end)

	it("gcs renews the instance's token", function()
		local function token(text) return { headers = { ["Metadata-Flavor"] = "Google" }, body = ('{"access_token":%q}'):format(text) } end
		respond(token "expired-token", { status = 401 }, token "renewed-token", EMPTY)
		assert.same({}, google { prefix = "", endpoint = s.server.url }.list())
		assert.equal("Bearer renewed-token", s.server:asked()[4].headers.authorization)
	end)

	it("does not take missing credentials for missing objects", function()
		respond { status = 404 }
		assert.equal("auth", select(3, google { prefix = "", endpoint = s.server.url }.list()))
		assert.equal("auth", select(3, google { key = "m", endpoint = s.server.url }.read()))
		assert.equal("auth", select(3, azure { key = "m", sas_token_file = s.here:path "absent" }.read()))
	end)

	it("azure_blob lists every page", function()
		local page = "\u{FEFF}<EnumerationResults><Blobs><Blob><Name>p/%s</Name></Blob></Blobs><NextMarker>%s</NextMarker></EnumerationResults>"
		respond({ body = page:format("a", "2!x") }, { body = page:format("b", "") })
		assert.same({ "a", "b" }, azure { prefix = "p/" }.list())
		assert.matches("marker=2%21x", s.server:paths()[2], 1, true)
	end)

	it("azure_blob sends a checksum, and redacts its secrets but not the account", function()
		respond { status = 201, headers = { ETag = "1" } }
		assert(azure { prefix = "" }.put("a", stream.of "abc"))
		local headers = s.server:asked()[1].headers
		assert.equal(MD5_ABC, headers["content-md5"])
		assert.equal("etcdaccount [secret] [secret]", log.redact(("etcdaccount %s %s"):format(KEY, headers.authorization:match ":(.*)")))
	end)

	it("azure_blob parses connection strings, and never quotes an invalid one", function()
		local function resolve(text)
			s:environment { AZURE_STORAGE_CONNECTION_STRING = text }
			return credentials.resolve { account = "prod" }
		end
		local valid = "accountname=prod; AccountKey=" .. KEY .. ";EndpointSuffix=example.test;\n"
		assert.same({ "https://prod.blob.example.test", "secret-account-key" }, { resolve(valid).endpoint, resolve(valid).key })
		assert.equal("sv=1&sig=signed%2B", resolve "BlobEndpoint=https://prod.blob.example.test/;SharedAccessSignature=?sv=1&sig=signed+".sas)
		for _, text in ipairs { "hunter2", "AccountName=other", "AccountKey=hunter2!", "AccountKey=", "SharedAccessSignature=hunter2",
			"BlobEndpoint=https://a?sig=hunter2" } do
			local found, message = resolve(text)
			assert.is_nil(found, text)
			assert.matches("AZURE_STORAGE_CONNECTION_STRING", message)
			assert.not_matches("hunter2", message)
		end
	end)
end)
