-- A marker in an S3 object or, with `prefix` instead of `key`, a backup store in S3:
--
--	marker = s3 { bucket = "etcd-prod", key = "marker.json", region = "eu-west-1" }
--	backup = { to = s3 { bucket = "etcd-prod", prefix = "backups/" } }
--
-- Conditional writes decide which node gets the marker. Some S3-compatible servers ignore the conditions, and would let
-- two nodes reserve it. So before each write, the server must reject one whose condition is false. That test needs an
-- object, so a blank one, which counts as no marker, is created first.
--
-- Some servers (Ceph, DigitalOcean Spaces) return quoted ETags but match only unquoted ones. If the current ETag is
-- rejected, the test and the write are repeated without quotes.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local objects = require "stores.common.objects"
local options = require "sdk.options"

local WRONG_VERSION <const> = { if_match = '"00000000000000000000000000000000"' }
local WRONG_UNQUOTED <const> = { if_match = "00000000000000000000000000000000" }
local ABSENT <const> = { if_none_match = "*" }

local function object(o, key, deadline)
	return {
		bucket = o.bucket, key = key, region = o.region, endpoint = o.endpoint, ca = o.ca, kms_key = o.kms_key,
		credentials_file = o.credentials_file, profile = o.profile, deadline = deadline,
	}
end

local function is_blank(text)
	return not text:find "%S"
end

-- Drops the request's name from an error about the marker, since it repeats the bucket and key.
local function failed(message, code)
	return nil, (message:gsub("^s3 %a+ [^:]*: ", "")), code
end

local function read_marker(o, deadline)
	local text, tag, code = aws.s3.get(object(o, o.key, deadline))
	if not text then return failed(tag, code) end
	if is_blank(text) then return nil, "the object is blank", "missing" end
	return text, { headers = { etag = tag } }
end

-- Writes `body` if the object, which holds `text`, still has this ETag. The tests before that write the current text,
-- so nothing is lost if the server accepts one. The added newline matters: after a retry, s3.put reports success if the
-- object already has the same text.
local function replace(put, text, tests, body, etag)
	for _, condition in ipairs(tests) do
		local written, message, code = put(text .. "\n", condition)
		if written then
			return nil, "the server ignores conditional writes, so the marker cannot be trusted; "
				.. "use an S3 server that supports If-None-Match and If-Match", "usage"
		elseif code ~= "conflict" then
			return nil, message, code
		end
	end
	return put(body, { if_match = etag })
end

---@param upload ObjectUpload
local function write_marker(o, upload)
	local function get() return aws.s3.get(object(o, o.key, upload.deadline)) end
	local function put(body, condition)
		local request = object(o, o.key, upload.deadline)
		request.body, request.if_match, request.if_none_match = body, condition.if_match, condition.if_none_match
		return aws.s3.put(request)
	end
	local tag = upload.replaces
	if not tag then
		local created, message, code = put("", ABSENT)
		if not created and code ~= "conflict" then return failed(message, code) end
	end
	local text, current, unread = get()
	if not text and unread ~= "missing" then return failed(current, unread) end
	if not text or current ~= (tag or current) or not tag and not is_blank(text) then
		return nil, "it was changed by another node at the same time", "conflict"
	end
	local body, tests = upload.read(math.maxinteger), tag and { WRONG_VERSION } or { WRONG_VERSION, ABSENT }
	for _, etag in ipairs { current, current:match '^"(.+)"$' } do
		local new, message, code, s3_code = replace(put, text, tests, body, etag)
		if new then return new end
		if s3_code ~= "PreconditionFailed" or select(2, get()) ~= current then return failed(message, code) end
		tests = { WRONG_UNQUOTED }
	end
	return nil, "the server rejects If-Match with the object's current ETag; "
		.. "use an S3 server that supports conditional writes", "http"
end

---@return ObjectClient
local function connect(o)
	if o.credentials_file or o.profile then
		local name = (o.credentials_file or "") .. (o.profile and " profile " .. o.profile or "")
		options.on_check(name, function() return aws.check_profile(o) end)
	end
	return {
		url = "s3://" .. o.bucket,
		version_header = "etag",
		list = function(prefix)
			local names, message, code = aws.s3.list(o)
			for i, name in ipairs(names or {}) do names[i] = prefix .. name end
			return names, message, code
		end,
		download = function(name, range, deadline)
			if o.key then return read_marker(o, deadline) end
			return aws.s3.download(object(o, name), range)
		end,
		upload = function(upload)
			if o.key then return write_marker(o, upload) end
			return aws.s3.write(object(o, upload.name), upload.read)
		end,
		uploaded = function() return nil end, -- aws.s3 itself recognizes a write whose response was lost
		remove = function(name)
			local ok, message, code, failure = aws.s3.remove(object(o, name))
			return ok, message, code == "missing" and not failure and "auth" or code -- the credentials, not the object
		end,
	}
end

local function key(value)
	return options.text(value) and "the bootstrap marker's object key (or `prefix` for a backup store)"
end

local function prefix(value)
	if type(value) ~= "string" then return "a string" end
end

-- Returns the name of an option that tries to put a key into the policy.
local function inline_credential(given)
	for _, name in ipairs(type(given) == "table" and options.sorted(given) or {}) do
		if type(name) == "string" and (name:lower():find "access_?key" or name:lower():find "secret") then return name end
	end
end

local function make(_, given)
	local inline = inline_credential(given)
	if inline then
		error(("s3: unknown option %s; keys do not belong in the policy. Put aws_access_key_id and aws_secret_access_key "
			.. "under [default] in a file, and set the option `credentials_file` (and `profile` for another section)")
			:format(inline), 2)
	end
	local schema = {
		bucket = { aws.bucket, needed = true }, region = aws.region, kms_key = options.text,
		credentials_file = options.file, profile = options.text,
	}
	local construct = objects.constructor("s3", schema, connect)
	schema.key, schema.prefix = nil, nil -- replaces the constructor's validators, which reject some valid S3 keys
	if type(given) == "table" and given.prefix then schema.prefix = prefix else schema.key = { key, needed = true } end
	return construct(given)
end

return setmetatable({}, { __call = make })
