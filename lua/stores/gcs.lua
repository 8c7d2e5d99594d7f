-- A backup store or, with `key` instead of `prefix`, a marker in Google Cloud Storage:
--
--	backup = { to = gcs { bucket = "etcd-prod", prefix = "backups/" } }
--	marker = gcs { bucket = "etcd-prod", key = "marker.json" }
--
-- Writes are resumable uploads, conditional on the object's generation. An unfinished one is invisible and expires.
-- SPDX-License-Identifier: MIT
local crypto = require "sdk.crypto"
local json = require "json"
local objects = require "stores.common.objects"
local rest = require "sdk.rest"

local SCOPE = "https://www.googleapis.com/auth/devstorage.read_write"
local ALIGNMENT = 256 << 10 -- every chunk but the last must be a multiple of this
local RETRY_FOR = 60 -- seconds, for a chunk
local MAX_STALLS = 3 -- consecutive chunks of which the server stored nothing

-- Returns the base URL, and the token source unless requests are anonymous.
local function service(o)
	local emulator = not o.endpoint and rest.getenv "STORAGE_EMULATOR_HOST"
	if emulator then return emulator:match "^https?://[^/]+" or ("http://" .. emulator:match "^[^/]*") end
	local url = (o.endpoint or "https://storage.googleapis.com"):gsub("/storage/v1$", "")
	local explicit = rest.getenv "GOOGLE_APPLICATION_CREDENTIALS" or rest.getenv "GCE_METADATA_HOST"
	if url:find "^http:" and not explicit then return url end
	return url, rest.google_token(SCOPE)
end

-- `path` follows the bucket's object collection; `api` is "", "/upload" or "/download".
local function send(o, api, path, request)
	if not o.url then o.url, o.token = service(o) end
	request.what, request.token, request.ca = "gcs", o.token, o.ca
	request.url = ("%s%s/storage/v1/b/%s/o%s"):format(o.url, api, o.bucket, path)
	local body, response, code, failure = rest.request(request)
	if code == "missing" and not failure then code = "auth" end -- the credentials are missing, not the object
	return body, response, code, failure
end

local function list(o, prefix, deadline)
	return rest.pages("gcs", function(token)
		local query = "?maxResults=1000&fields=kind,nextPageToken,items/name&prefix=" .. rest.encode(prefix)
			.. (token and "&pageToken=" .. rest.encode(token) or "")
		local page, message, code, failure = send(o, "", query, { deadline = deadline })
		local no_bucket = failure and not token and rest.get(json.decode(failure.body), "error.code") == 404
		if not page then return nil, message, code == "missing" and not no_bucket and "http" or code end
		local names, items = {}, rest.get(page, "items") or {}
		if page.kind ~= "storage#objects" or type(items) ~= "table" then
			return nil, "the response is not a Cloud Storage object listing; check the store option `endpoint`", "parse"
		end
		for i, item in ipairs(items) do
			names[i] = rest.text(rest.get(item, "name"))
			if not names[i] then
				return nil, "the Cloud Storage listing has an object without a name; check the store option `endpoint`", "parse"
			end
		end
		return names, rest.text(page.nextPageToken)
	end)
end

-- Status 404 can also mean a wrong bucket or endpoint, so a listing must confirm that the object is absent.
local function download(o, name, range, deadline)
	local body, response, code, failure = send(o, "/download", "/" .. rest.encode(name) .. "?alt=media", {
		headers = { Range = range }, text = true, deadline = deadline, retry_for = RETRY_FOR,
	})
	if code ~= "missing" then return body, response, code, failure end
	local names, message, unlisted = list(o, name, deadline)
	if not names then return nil, message, unlisted == "missing" and "http" or unlisted end
	return nil, response, names[1] == name and "http" or "missing"
end

-- Returns the query string that identifies the upload session.
local function start_session(o, upload)
	local query = ("?uploadType=resumable&name=%s&ifGenerationMatch=%s")
		:format(rest.encode(upload.name), rest.encode(upload.replaces or "0"))
	local ok, response, code = send(o, "/upload", query, {
		method = "POST", body = { cacheControl = "no-store", metadata = { upload = upload.id } }, text = true,
		deadline = upload.deadline,
	})
	if not ok then return nil, response, code end
	local session = (response.headers.location or ""):match "%?.*upload_id=.*"
	if not session then
		return nil, "the response has no upload session URL; check the store option `endpoint`", "parse"
	end
	return session
end

local function content_range(offset, size, last)
	local bytes = size > 0 and ("%d-%d"):format(offset, offset + size - 1) or "*"
	return ("bytes %s/%s"):format(bytes, last and offset + size or "*")
end

local function verified_generation(name, object, md5)
	if md5 and object.md5Hash and object.md5Hash ~= md5 then
		return nil, ("%s was corrupted during the upload (MD5 checksum mismatch); "
			.. "check any proxy between this node and Cloud Storage"):format(name), "parse"
	end
	local generation = rest.text(object.generation)
	if not generation then
		return nil, "the upload is unconfirmed: the response has no generation number; check the store option `endpoint`",
			"parse"
	end
	return generation
end

local function upload_object(o, upload)
	local session, problem, kind = start_session(o, upload)
	if not session then return nil, problem, kind end
	local digest = crypto.md5_digest()
	local function read(size)
		local bytes, message, code = upload.read(size)
		if bytes and digest then digest:add(bytes) end
		return bytes, message, code
	end
	local buffer, offset, last, stalls = "", 0, false, 0
	while stalls < MAX_STALLS do
		if not last then
			local filled, ended, code = objects.fill(buffer, read)
			if not filled then return nil, ended, code end
			buffer, last = filled, ended
		end
		local size = last and #buffer or #buffer - #buffer % ALIGNMENT
		local md5 = last and digest and crypto.base64(digest:value()) or nil
		local object, message, code, failure = send(o, "/upload", session, {
			method = "PUT", body = buffer:sub(1, size), deadline = upload.deadline, retry_for = RETRY_FOR,
			headers = { ["Content-Range"] = content_range(offset, size, last), ["X-Goog-Hash"] = md5 and "md5=" .. md5 },
		})
		if object and last then return verified_generation(upload.name, object, md5) end
		if object then break end
		if not failure then return nil, message, code end
		if failure.status == 410 and offset == 0 and stalls + 1 < MAX_STALLS then -- contending uploads can end a session
			session, problem, kind = start_session(o, upload)
			if not session then return nil, problem, kind end
		elseif failure.status ~= 308 then
			return nil, message, code
		end
		-- Status 308 reports how much the server has stored, which can be less than was sent.
		local stored = (tonumber((failure.headers.range or ""):match "^bytes=0%-(%d+)$") or -1) + 1
		if stored < offset or stored > offset + size then break end
		buffer, offset, stalls = buffer:sub(stored - offset + 1), stored, stored == offset and stalls + 1 or 0
	end
	return nil, ("the server did not acknowledge the upload past byte %d; check the store option `endpoint` and any proxy")
		:format(offset), "http"
end

local function bucket(value)
	if type(value) ~= "string" or not value:find "^%w[%w._-]*$" then
		return 'a bucket name such as "etcd-prod", without gs:// or a path'
	end
end

return objects.constructor("gcs", { bucket = { bucket, needed = true } }, function(o)
	return {
		url = "gs://" .. o.bucket,
		version_header = "x-goog-generation",
		list = function(prefix) return list(o, prefix) end,
		download = function(name, range, deadline) return download(o, name, range, deadline) end,
		upload = function(upload) return upload_object(o, upload) end,
		uploaded = function(upload)
			local object = send(o, "", "/" .. rest.encode(upload.name), { deadline = upload.deadline })
			return rest.get(object, "metadata.upload") == upload.id and rest.text(object.generation) or nil
		end,
		remove = function(name)
			local ok, message, code = send(o, "", "/" .. rest.encode(name), { method = "DELETE", text = true })
			return ok, message, code
		end,
	}
end)
