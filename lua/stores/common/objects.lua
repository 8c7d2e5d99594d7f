-- Builds a marker store or a backup store on an object storage client. Shared by s3, gcs and azure_blob.
-- SPDX-License-Identifier: MIT
local crypto = require "sdk.crypto"
local options = require "sdk.options"
local store = require "sdk.store"

local PART = 4 << 20 -- bytes per request

---@class ObjectUpload
---@field name string
---@field read Parts
---@field replaces string?  the version to replace; nil if the object must not exist
---@field deadline number?
---@field id string?  unique; the client saves it in the object's metadata

---@class ObjectClient  "missing": the service itself reported the object, or for `list` the bucket, as absent.
---@field url string  of the bucket, for messages
---@field version_header string  the response header that holds an object's version
---@field list fun(prefix: string): string[]?, string?, Code?  returns full names
---@field download fun(name: string, range: string, deadline: number?): any, any, Code?, table?  as rest.request
---@field upload fun(upload: ObjectUpload): string?, string?, Code?  returns the new version
---@field uploaded fun(upload: ObjectUpload): string?  returns the object's version if this upload created it
---@field remove fun(name: string): any, any, Code?

local objects = {}

---(waits) Appends to `buffer` until it holds a whole part or the reader ends. Returns it, and whether the reader ended.
---@param buffer string
---@param read Parts
---@return string?, any, Code?
function objects.fill(buffer, read)
	while #buffer < PART do
		local bytes, message, code = read(PART - #buffer)
		if not bytes and message then return nil, message, code end
		if not bytes then return buffer, true end
		buffer = buffer .. bytes
	end
	return buffer, false
end

local function range(offset)
	return ("bytes=%d-%d"):format(offset, offset + PART - 1)
end

local function reader(client, name)
	local offset, size, version = 0, nil, nil
	return function()
		if offset == size then return nil end
		local body, response, code, failure = client.download(name, range(offset))
		if offset == 0 and failure and failure.status == 416 then return nil end -- an empty object has no valid range
		if not body then return nil, response, code end
		local first, total = (response.headers["content-range"] or ""):match "^bytes (%d+)%-%d+/(%d+)$"
		if response.status == 200 and not first then first, total = 0, #body end
		if tonumber(first) ~= offset or body == "" and tonumber(total) ~= 0 then
			return nil, ("the download from %s returned the wrong byte range for offset %d; "
				.. "check that the endpoint and any proxy support Range requests"):format(client.url, offset), "parse"
		elseif version and version ~= response.headers[client.version_header] then
			return nil, ("%s/%s was replaced during the download; try again"):format(client.url, name), "conflict"
		end
		offset, size, version = offset + #body, tonumber(total), response.headers[client.version_header]
		return body
	end
end

-- If a response is lost, the retry conflicts with the object that the first attempt created.
local function write(client, upload)
	upload.id = crypto.hex(crypto.random(12))
	local version, message, code = client.upload(upload)
	if code == "conflict" then version = client.uploaded(upload) end
	if not version then return nil, message, code end
	return version
end

local function backup_store(client, prefix)
	return {
		what = client.url .. "/" .. prefix,
		list = function()
			local names, message, code = client.list(prefix)
			if code == "missing" then return {} end -- the bucket does not exist yet
			if not names then return nil, message, code end
			for i, name in ipairs(names) do names[i] = name:sub(#prefix + 1) end
			return names
		end,
		get = function(name) return reader(client, prefix .. name) end,
		put = function(name, read)
			local version, message, code = write(client, { name = prefix .. name, read = read })
			return version and true, message, code
		end,
		remove = function(name)
			local ok, message, code = client.remove(prefix .. name)
			if ok or code == "missing" then return true end
			return nil, message, code
		end,
	}
end

local function marker_store(client, key)
	local function failed(action, message, code)
		message = message:gsub("^[%l_]+ %u+ /%S*: ", "") -- the request's path would repeat the object's name
		return nil, ("cannot %s the bootstrap marker %s/%s: %s"):format(action, client.url, key, message), code
	end
	return {
		read = function(ask)
			local text, response, code = client.download(key, range(0), ask and ask.deadline)
			if code == "missing" then return false end
			if not text then return failed("read", response, code) end
			local version = response.headers[client.version_header]
			if not version then
				return failed("read", ("the response has no %s header; check the store option `endpoint` and any proxy")
					:format(client.version_header), "parse")
			end
			local marker, message, invalid = store.decode_marker(text)
			if not marker then return failed("read", message, invalid) end
			return marker, version
		end,
		write = function(marker, tag, ask)
			local parts = { store.encode_marker(marker) }
			local version, message, code = write(client, {
				name = key, read = function() return table.remove(parts) end, replaces = tag, deadline = ask and ask.deadline,
			})
			if not version then return failed("write", message, code) end
			return version
		end,
	}
end

-- libcurl removes "." and ".." from a URL's path, which would name another object.
local function object_name(value)
	if type(value) ~= "string" or value:find "%c" or not utf8.len(value) or ("/" .. value .. "/"):find "/%.%.?/" then
		return 'an object name such as "etcd/prod" (no "." or ".." segment, no control character)'
	end
end

---Validates a service URL, and removes trailing slashes.
---@type Validator
function objects.endpoint(value)
	if options.text(value) or not value:find "^https?://[^/%s@?#][^%s@?#]*$" then
		return "an http or https URL without a query", nil, "another value (hidden, as it may hold credentials)"
	end
	return nil, (value:gsub("/+$", ""))
end

---Returns the constructor that a policy calls.
---@param name string
---@param schema OptionSchema  the options besides key, prefix, endpoint and ca
---@param connect fun(o: table): ObjectClient  must not perform I/O
---@return table
function objects.constructor(name, schema, connect)
	schema.key, schema.prefix, schema.endpoint, schema.ca = object_name, object_name, objects.endpoint, options.file
	return setmetatable({}, { __call = function(_, given)
		local o = options.read(name, given, schema)
		if (o.key == nil) == (o.prefix == nil) or o.key == "" then
			error(name .. ': set either the option `prefix` (for backups) or `key` (for a bootstrap marker)', 2)
		end
		return o.key and marker_store(connect(o), o.key) or backup_store(connect(o), o.prefix)
	end })
end

return objects
