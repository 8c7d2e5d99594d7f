-- s3.lua - objects in S3: whole ones, read and written in one request, and large ones in parts.
-- SPDX-License-Identifier: MIT
local arguments = require "cloud.aws.api.arguments"
local check = require "script.check"
local crypto = require "core.crypto"
local farewell = require "util.cleanup"
local pagination = require "util.pagination"
local request = require "cloud.aws.api.request"
local stream = require "util.stream"
local task = require "core.task"
local url = require "cloud.rest.url"
local xml = require "core.xml"

local s3 = {}

local NO_TAG = "%s: the response has no ETag header; check that the endpoint is an S3 server"
local NO_LISTING = "%s: the response is not an S3 listing; check that the endpoint is an S3 server"

-- Errors which say that the version that was to be replaced is not the present one.
local CONFLICT = { PreconditionFailed = true, ConditionalRequestConflict = true, NoSuchKey = true }

local regions = {} -- endpoint and bucket -> the region that it turned out to be in
local unconditional = {} -- the same keys: true if the server rejects a PutObject that has a condition

local key = check.matching(".", "a non-empty S3 object key")

local GET = {
	bucket = { arguments.bucket, needed = true }, key = { key, needed = true }, region = arguments.region,
	deadline = arguments.deadline, endpoint = check.text, ca = check.text, kms_key = check.text,
	credentials_file = check.text, profile = check.text,
}
local PUT = { body = { check.string, needed = true }, if_match = check.string, if_none_match = check.string }
for name, kind in pairs(GET) do PUT[name] = kind end

-- Adds the bucket, server and credentials of `o` to a table of options.
local function same_bucket(o, t)
	t.bucket, t.region, t.endpoint, t.ca = o.bucket, o.region, o.endpoint, o.ca
	t.credentials_file, t.profile = o.credentials_file, o.profile
	return t
end

local function bucket_id(o)
	return (o.endpoint or "") .. "/" .. o.bucket
end

local function ask(o, more)
	local id = bucket_id(o)
	same_bucket(o, more)
	more.service, more.path, more.deadline = "s3", "/" .. url.encode(o.key, "/"), o.deadline
	more.region = regions[id] or o.region
	if more.method == "PUT" then -- a bucket with Object Lock requires a checksum
		local md5 = crypto.md5_digest() -- none if OpenSSL allows only FIPS algorithms
		if md5 then md5:add(more.body) end
		more.headers = more.headers or {}
		more.headers["content-md5"] = md5 and crypto.base64(md5:value())
	end
	local body, response, code, refused = request(more)
	if body ~= nil then regions[id] = response.region end
	if refused and refused.status == 501 and (o.if_match or o.if_none_match) then
		response = response .. "; the S3 server must support conditional writes (If-None-Match and If-Match)"
	end
	return body, response, code, refused
end

-- Adds the headers for SSE-KMS, which S3 accepts only on the request that creates an object.
local function encrypted(o, headers)
	headers["x-amz-server-side-encryption"] = o.kms_key and "aws:kms"
	headers["x-amz-server-side-encryption-aws-kms-key-id"] = o.kms_key
	return headers
end

-- What an answer that is no success says.
local function refusal(what, response)
	local advice = response.error.code == "NoSuchBucket" and "; create the bucket or correct the option `bucket`" or ""
	return ("%s: status %d: %s: %s%s"):format(what, response.status, response.error.code, response.error.message, advice)
end

-- (waits) An object and its tag.  "missing": there certainly is none of that name in the bucket, for a
-- bucket that is there says so; no other thing that is not found counts, and no other status.
--
--	local text, etag = s3.get { bucket = "my-bucket", key = "etcd/marker.json" }
--
---@param o {bucket: string, key: string, region: string?, deadline: number?}
---@return string|nil text, string etag_or_message, Code?
function s3.get(o)
	o = check.read("aws.s3.get", o, GET)
	local body, response, code = ask(o, {
		action = "GetObject", expect = { 404 },
		permission = "s3:GetObject or s3:ListBucket",
	})
	if body == nil then return nil, response, code ~= "missing" and code or "http" end
	local what = ("s3 GetObject %s/%s"):format(o.bucket, url.encode(o.key, "/"))
	if not body then return nil, refusal(what, response), response.error.code == "NoSuchKey" and "missing" or "http" end
	if not response.headers.etag then return nil, NO_TAG:format(what), "parse" end
	return body, response.headers.etag
end

-- The tag of the object where it already has the text that was to be written, else nil: a write whose answer was lost
-- is sent twice, and the second one is refused.
local function ours(o)
	local text, etag = s3.get(same_bucket(o, { key = o.key, deadline = o.deadline }))
	return text == o.body and etag or nil
end

-- The fourth result is the S3 error code. Servers report "NotImplemented" with status 400, or only by status 501.
local function put(o)
	local _, response, code, failed = ask(o, {
		action = "PutObject", method = "PUT", body = o.body, expect = { 404, 409, 412 },
		headers = encrypted(o, { ["if-match"] = o.if_match, ["if-none-match"] = o.if_none_match }),
	})
	if type(response) ~= "table" then
		return nil, response, code, failed and (failed.status == 501 and "NotImplemented" or (failed.error or {}).code)
	end
	local what, refused = ("s3 PutObject %s/%s"):format(o.bucket, url.encode(o.key, "/")), response.error
	local etag = response.headers.etag
	if not refused then return etag, not etag and NO_TAG:format(what) or nil, not etag and "parse" or nil end
	etag = response.attempts > 1 and ours(o)
	if etag then return etag end
	return nil, refusal(what, response), CONFLICT[refused.code] and "conflict" or "http", refused.code
end

-- (waits) Write an object -> its tag.  if_none_match = "*": only where there is none; if_match = TAG:
-- only over that version; else "conflict".
---@param o {bucket: string, key: string, body: string, if_match: string?, if_none_match: string?,
--- region: string?, deadline: number?}
---@return string|nil etag, string?, Code?, string? s3_code  such as "PreconditionFailed"
function s3.put(o)
	return put(check.read("aws.s3.put", o, PUT))
end

-- Large objects -----------------------------------------------------------------------------------

local COMPLETION = 1200 -- seconds; S3 takes minutes to put a large object together
local PART = 5 << 20 -- bytes; of a part that is written S3 wants as many at least

local LISTING = {
	ListBucketResult = { IsTruncated = true, NextContinuationToken = true, Contents = { { Key = true } } },
}

-- Returns one page of names, and the position of the next: "token=TOKEN" or, if the server has no tokens, "after=KEY".
-- Such a server knows only version 1 of the listing, which calls that parameter `marker`.
local function list_page(o, position)
	local what, token, after = "s3 ListObjectsV2 " .. o.bucket, position:match "^token=(.*)", position:match "^after=(.*)"
	local body, response, code = ask(same_bucket(o, { key = "" }), {
		action = "ListObjectsV2", permission = "s3:ListBucket", expect = { 404 }, shape = LISTING,
		query = {
			["list-type"] = 2, prefix = o.prefix, ["continuation-token"] = token, ["start-after"] = after, marker = after,
		},
	})
	if body == nil then return nil, response, code ~= "missing" and code or "http" end
	if not body then
		return nil, refusal(what, response), position == "" and response.error.code == "NoSuchBucket" and "missing" or "http"
	end
	local page, names, last = body.ListBucketResult, {}, nil
	for i, object in ipairs(page.Contents) do
		last = object.Key
		if not last then return nil, NO_LISTING:format(what), "parse" end
		names[i] = last:sub(#o.prefix + 1)
	end
	if page.IsTruncated == "false" then return names end
	if (page.NextContinuationToken or "") ~= "" then return names, "token=" .. page.NextContinuationToken end
	if page.IsTruncated and not last then
		return nil, what .. ": the listing is truncated, but has neither a continuation token nor a key to continue after; "
			.. "use an S3 server that supports ListObjectsV2", "parse"
	end
	return names, page.IsTruncated and "after=" .. last
end

---(waits) Returns the names of all objects that have the prefix, without it, or an error; never a partial list.
---"missing" means that the bucket does not exist.
---@param o {bucket: string, prefix: string, region: string?}
---@return string[]|nil, string?, Code?
function s3.list(o)
	return pagination.read("s3 ListObjectsV2 " .. o.bucket, function(position) return list_page(o, position or "") end)
end

-- (waits)
---@param o {bucket: string, key: string, region: string?}
---@return true|nil, string?, Code?, table? response  if the server refused
function s3.remove(o)
	local body, response, code, failed = ask(o, { action = "DeleteObject", method = "DELETE" })
	if body == nil then return nil, response, code, failed end
	return true
end

---(waits) Returns a range of an object's bytes, and the response; fails as aws.request does.
---@param o {bucket: string, key: string, region: string?}
---@param range string  such as "bytes=0-99"
---@return any body, any response_or_message, Code?, table?
function s3.download(o, range)
	return ask(o, { action = "GetObject", headers = { range = range } })
end

-- A function that waits and returns the next part of an object; nil at its end; nil, message, code.
---@param o {bucket: string, key: string, region: string?}
---@return fun(): string?, string?, Code?
function s3.reader(o)
	local from, size = 0, nil
	return function()
		if from == size then return nil end
		local body, response, code = ask(o, {
			action = "GetObject", headers = { range = ("bytes=%d-%d"):format(from, from + PART - 1) },
			expect = from == 0 and { 416 } or nil,
		})
		if body == false then return nil end -- an empty object has no valid range
		if not body then return nil, response, code end
		size = tonumber((response.headers["content-range"] or ""):match "/(%d+)$") or from + #body
		from = from + #body
		return body
	end
end

-- (waits) Only where there is no such object yet; a store that knows no conditions is asked without.
local function complete(o, id, tags)
	local parts = {}
	for i, tag in ipairs(tags) do
		parts[i] = ("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>"):format(i, xml.escape(tag))
	end
	local object = same_bucket(o, { key = o.key, deadline = task.now() + COMPLETION })
	local function finish(condition)
		return ask(object, {
			action = "CompleteMultipartUpload", method = "POST", query = { uploadId = id }, permission = "s3:PutObject",
			body = "<CompleteMultipartUpload>" .. table.concat(parts) .. "</CompleteMultipartUpload>", patience = COMPLETION / 2,
			shape = { CompleteMultipartUploadResult = { ETag = true } },
			headers = { ["if-none-match"] = condition }, expect = condition and { 409, 412, 501 },
		})
	end
	local body, response, code = finish "*"
	if body == false and response.status == 501 then body, response, code = finish() end
	if body then return true end
	if body == false then
		response, code = refusal(("s3 CompleteMultipartUpload %s/%s"):format(o.bucket, o.key), response),
			response.attempts == 1 and "conflict" or "http"
	end
	if code == "conflict" then return nil, response, code end
	-- Where an answer was lost we have asked twice, and the second time there was no such upload any more.
	local there = s3.list(same_bucket(o, { prefix = o.key }))
	if there and there[1] == "" then return true end
	return nil, response, code
end

-- (waits) The next part; it is let go before another is read -> its tag | nil: there is none | nil, message, code
local function upload(o, id, number, parts)
	local part, why, code = parts:read(PART)
	if not part then return nil, why, code end
	local body, response
	body, response, code = ask(o, {
		action = "UploadPart", method = "PUT", query = { partNumber = number, uploadId = id }, body = part,
		permission = "s3:PutObject",
	})
	if not body then return nil, response, code end
	if not response.headers.etag then
		return nil, NO_TAG:format(("s3 UploadPart %s/%s"):format(o.bucket, o.key)), "parse"
	end
	return response.headers.etag
end

---(waits) Returns all of a stream that is shorter than one part, or false without consuming anything.
---@param parts Stream
---@return string|false|nil, string?, Code?
local function read_if_small(parts)
	local head, message, code = parts:peek(PART)
	if not head then return nil, message, code end
	if #head == PART then return false end
	local verified
	verified, message, code = parts:drain()
	return verified and head, message, code
end

---(waits) Creates an object in one request. A server without conditional writes gets an unconditional one.
local function write_whole(o, body)
	local object = same_bucket(o, { key = o.key, kms_key = o.kms_key, deadline = o.deadline, body = body })
	object.if_none_match = not unconditional[bucket_id(o)] and "*" or nil
	local etag, message, code, s3_code = put(object)
	if s3_code == "NotImplemented" and object.if_none_match then
		object.if_none_match = nil
		etag, message, code = put(object)
		unconditional[bucket_id(o)] = etag and true
	end
	if etag then return true end
	return nil, message, code
end

---(waits)
---@param parts Stream
local function write_in_parts(o, parts)
	local body, response, code = ask(o, {
		action = "CreateMultipartUpload", method = "POST", query = { uploads = true }, permission = "s3:PutObject",
		shape = { InitiateMultipartUploadResult = { UploadId = true } }, headers = encrypted(o, {}),
	})
	if not body then return nil, response, code end
	local id, done = body.InitiateMultipartUploadResult.UploadId, nil
	local _ <close> = setmetatable({}, { __close = function()
		if done then return end
		farewell.task(function()
			ask(o, { action = "AbortMultipartUpload", method = "DELETE", query = { uploadId = id } })
		end)
	end })
	local tags = {}
	while true do
		local tag, why, kind = upload(o, id, #tags + 1, parts)
		if why then return nil, why, kind end
		if not tag then break end
		tags[#tags + 1] = tag
	end
	done, response, code = complete(o, id, tags)
	return done, response, code
end

-- (waits) Makes an object of the parts that `read` gives, as the function of s3.reader does; they may have any size.
-- The object is there when the end has come, and not at all where `read` fails; one that
-- is there already stays: "conflict".
---@param o {bucket: string, key: string, region: string?}
---@param read fun(least: integer): string?, string?, Code?
---@return true|nil, string?, Code?
function s3.write(o, read)
	local parts <close> = stream.from(read) -- Cloudflare R2 requires parts of equal size
	local whole, message, code = read_if_small(parts)
	if whole == nil then return nil, message, code end
	if whole then return write_whole(o, whole) end
	return write_in_parts(o, parts)
end

return s3
