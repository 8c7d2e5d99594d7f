-- Objects that are read and written in parts, and how their names are found.
-- SPDX-License-Identifier: MIT
local answered = require "spec.cloud.aws.answered"
local farewell = require "util.cleanup"
local fresh = require "spec.support.fresh"

local WHERE <const> = { bucket = "b", key = "etcd/1.db" }
local PART <const> = ("x"):rep(5 << 20) -- anything shorter is written in one request

describe("aws.s3", function()
	local objects, uploads, actions, lost -- lost: an action whose answer does not arrive

	local answers = {
		GetObject = function(o)
			local text = objects[o.path:sub(2)]
			if not text then return nil, "there is none", "missing" end
			if lost == "ranges" then return text, { headers = {} } end
			local from, to = o.headers.range:match "^bytes=(%d+)%-(%d+)$"
			return text:sub(from + 1, to + 1), { headers = { ["content-range"] = ("bytes %s-%s/%d"):format(from, to, #text) } }
		end,
		ListObjectsV2 = function(o)
			local names = {}
			for name in pairs(objects) do
				if name:find(o.query.prefix, 1, true) == 1 then names[#names + 1] = name end
			end
			table.sort(names)
			local n = tonumber(o.query["continuation-token"] or 1)
			return { ListBucketResult = { Contents = { names[n] and { Key = names[n] } }, NextContinuationToken = names[n + 1] and tostring(n + 1) } }, {}
		end,
		DeleteObject = function(o)
			objects[o.path:sub(2)] = nil
			return "", {}
		end,
		PutObject = function(o)
			local key, condition = o.path:sub(2), o.headers["if-none-match"]
			if lost == "conditions" and condition then
				return nil, "NotImplemented", "http", { status = 501 }
			elseif condition == "*" and objects[key] then
				return false, { status = 412, attempts = 1, headers = {}, error = { code = "PreconditionFailed", message = "it is there" } }
			end
			objects[key] = o.body
			return "", { headers = { etag = "t" } }
		end,
		CreateMultipartUpload = function(o)
			assert.is_true(o.query.uploads)
			uploads.u = {}
			return { InitiateMultipartUploadResult = { UploadId = "u" } }, {}
		end,
		UploadPart = function(o)
			uploads[o.query.uploadId][o.query.partNumber] = o.body
			return "", { headers = { etag = ("<%d>"):format(o.query.partNumber) } }
		end,
		CompleteMultipartUpload = function(o)
			local text, parts, key = "", uploads[o.query.uploadId], o.path:sub(2)
			local condition = (o.headers or {})["if-none-match"]
			if lost == "conditions" and condition then
				return false, { status = 501, attempts = 1, error = { code = "NotImplemented", message = "a header" } }
			elseif condition == "*" and objects[key] then
				return false, { status = 412, attempts = 1, error = { code = "PreconditionFailed", message = "it is there" } }
			end
			for number, tag in o.body:gmatch "<PartNumber>(%d+)</PartNumber><ETag>([^<]+)</ETag>" do
				assert.equal(("&lt;%s&gt;"):format(number), tag)
				text = text .. parts[tonumber(number)]
			end
			objects[o.path:sub(2)], uploads[o.query.uploadId] = text, nil
			return { CompleteMultipartUploadResult = { ETag = "t" } }, {}
		end,
		AbortMultipartUpload = function(o)
			uploads[o.query.uploadId] = nil
			return "", {}
		end,
	}

	local s3 = fresh("cloud.aws.s3", { ["cloud.aws.api.request"] = answered(function(o)
		table.insert(actions, o.action)
		local t, response, code, refused = answers[o.action](o)
		if o.action == lost then return nil, "no answer", "timeout" end
		return t, response, code, refused
	end) })

	before_each(function() objects, uploads, actions, lost = {}, {}, {}, nil end)

	-- A source of these parts; then of a failure, where there is one.
	local function source(list, why)
		return function()
			if not list[1] then return nil, why, why and "io" end
			return table.remove(list, 1)
		end
	end

	it("sends Content-MD5 with every PUT, as Object Lock requires", function()
		local sent = {}
		local client = fresh("cloud.aws.s3", { ["cloud.aws.api.request"] = answered(function(o)
			if o.method == "PUT" then sent[o.action] = (o.headers or {})["content-md5"] end
			return answers[o.action](o)
		end) })
		assert(client.write(WHERE, source { PART, "abc" }))
		assert(client.put { bucket = "b", key = "k", body = "" })
		assert.same({ UploadPart = "kAFQmDzST7DWlj99KOF/cg==", PutObject = "1B2M2Y8AsgTpgAmY7PhCfg==" }, sent) -- RFC 1321
	end)

	it("writes an object below 5 MiB in one request, and only if its source ends without an error", function()
		assert.same({ nil, "the disk is gone", "io" }, { s3.write(WHERE, source({ "a" }, "the disk is gone")) })
		assert.is_true(s3.write(WHERE, source { "a", PART:sub(3) }))
		assert.same({ { "PutObject" }, #PART - 1 }, { actions, #objects["etcd/1.db"] })
		assert.equal("conflict", select(3, s3.write(WHERE, source { "b" })))
	end)

	it("stops sending the condition of a small object to a server that rejects it", function()
		lost = "conditions"
		for _, name in ipairs { "1", "2" } do assert.is_true(s3.write({ bucket = "old", key = name }, source { name })) end
		assert.same({ { "PutObject", "PutObject", "PutObject" }, { ["1"] = "1", ["2"] = "2" } }, { actions, objects })
	end)

	it("writes the parts as one object, and reads it in parts", function()
		local text = ("0123456789"):rep(600000)
		assert.is_true(s3.write(WHERE, source { "a", text, "b" }))
		assert.same({}, uploads)
		local read, got = s3.reader(WHERE), {}
		for part in read do got[#got + 1] = part end
		assert.same({ 2, 5 << 20 }, { #got, #got[1] })
		assert.is_true("a" .. text .. "b" == table.concat(got))
		assert.is_nil(read())
		lost = "ranges" -- a store that always answers with the whole
		read = s3.reader(WHERE)
		assert.equal(#text + 2, #read())
		assert.is_nil(read())
	end)

	it("uploads parts of equal size, as Cloudflare R2 requires", function()
		local sizes, upload = {}, answers.UploadPart
		finally(function() answers.UploadPart = upload end)
		function answers.UploadPart(o)
			sizes[o.query.partNumber] = #o.body
			return upload(o)
		end
		local pieces = { ("a"):rep(5359326), ("b"):rep(5288877), "c", ("d"):rep(5247001) }
		local text = table.concat(pieces)
		assert.is_true(s3.write(WHERE, source(pieces)))
		assert.same({ 5 << 20, 5 << 20, 5 << 20, #text - (15 << 20) }, sizes)
		assert.is_true(text == objects["etcd/1.db"])
	end)

	it("leaves nothing of an object whose source fails, or whose part is refused", function()
		assert.same({ nil, "the disk is gone", "io" }, { s3.write(WHERE, source({ PART, "a" }, "the disk is gone")) })
		lost = "UploadPart"
		assert.same({ nil, "no answer", "timeout" }, { s3.write(WHERE, source { PART }) })
		farewell.wait()
		assert.same({ {}, {} }, { objects, uploads })
	end)

	it("writes over no object that another machine has made meanwhile, as far as the store knows conditions", function()
		objects = { ["etcd/1.db"] = "another's" }
		local ok, why, code = s3.write(WHERE, source { PART })
		assert.same({ nil, "conflict", "another's" }, { ok, code, objects["etcd/1.db"] })
		assert.matches("CompleteMultipartUpload b/etcd/1.db: status 412: PreconditionFailed: it is there", why)
		lost = "conditions"
		assert.is_true(s3.write(WHERE, source { PART }))
		assert.is_true(PART == objects["etcd/1.db"])
		farewell.wait()
	end)

	it("looks for the object where the last answer was lost", function()
		lost = "CompleteMultipartUpload"
		assert.is_true(s3.write(WHERE, source { PART }))
		answers.CompleteMultipartUpload, lost = function() return nil, "refused", "http" end, nil
		objects = { ["etcd/1.db.old"] = "x" }
		assert.same({ nil, "refused", "http" }, { s3.write(WHERE, source { PART }) })
		farewell.wait()
	end)

	it("lists the names behind a prefix, from every page, and removes an object", function()
		objects = { ["etcd/1.db"] = "", ["etcd/2.db"] = "", other = "" }
		assert.same({ "1.db", "2.db" }, s3.list { bucket = "b", prefix = "etcd/" })
		assert.is_true(s3.remove(WHERE))
		assert.same({ "2.db" }, s3.list { bucket = "b", prefix = "etcd/" })
		lost = "ListObjectsV2"
		assert.same({ nil, "no answer", "timeout" }, { s3.list { bucket = "b", prefix = "" } })
		assert.same({ nil, "there is none", "missing" }, { s3.reader(WHERE)() })
	end)
end)
