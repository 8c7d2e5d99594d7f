-- The marker in S3: on a store that takes no notice of conditions nothing is ever reserved, whatever answer is lost.
-- SPDX-License-Identifier: MIT
local aws = require "sdk.aws"
local fresh = require "spec.support.fresh"

-- An object of a store that heeds these conditions.  The answer to write number `lost` does not arrive; that to number
-- `twice` does not either, and s3.put asks again.
local function object(heeds, lost, twice)
	local self = { writes = 0, tags = 0 }
	function self.get()
		if not self.body then return nil, "there is none", "missing" end
		return self.body, self.tag
	end
	function self.put(o)
		self.writes = self.writes + 1
		local holds = not (o.if_none_match and heeds.if_none_match and self.body)
			and not (o.if_match and heeds.if_match and o.if_match ~= self.tag)
		if holds then
			self.tags = self.tags + 1
			self.body, self.tag = o.body, ('"%d"'):format(self.tags)
		end
		if self.writes == lost then return nil, "no answer", "timeout" end
		if self.writes == twice and self.body == o.body then return self.tag end
		if not holds then return nil, "the condition does not hold", "conflict" end
		return self.tag
	end
	return self
end

describe("stores.s3", function()
	local function with_client(s3)
		return fresh("stores.s3", { ["sdk.aws"] = setmetatable({ s3 = s3 }, { __index = aws }) })
	end

	local function kept_in(store)
		return with_client(store) { bucket = "etcd-prod", key = "m" }
	end

	local function marker(founder, confirmed)
		return { cluster_id = "1", token = "t", list = { { name = "a", peer_urls = { "http://10.0.0.1:2380" } } }, founder = founder,
			time = 1, confirmed = confirmed or false }
	end

	local S3 <const> = { if_match = true, if_none_match = true }

	it("is reserved once, and replaced by whoever read what is there", function()
		local its = kept_in(object(S3))
		assert.is_false(its.read())
		local tag = assert(its.write(marker "a"))
		assert.same({ marker "a", tag }, { its.read() })
		assert.equal("conflict", select(3, its.write(marker "b")))
		assert.equal("conflict", select(3, its.write(marker "b", '"0"')))
		local newer = assert(its.write(marker("a", true), tag))
		assert.same({ marker("a", true), newer }, { its.read() })
	end)

	it("is not written where what is there cannot be read", function()
		local store = object(S3)
		local its = kept_in(store)
		local tag = assert(its.write(marker "a"))
		local writes, get = store.writes, store.get
		store.get = function() return nil, "not allowed", "denied" end
		assert.same({ nil, "cannot write the bootstrap marker s3://etcd-prod/m: not allowed", "denied" }, { its.write(marker "b", tag) })
		assert.equal(writes, store.writes)
		store.get = get
		assert.equal("a", its.read().founder)
	end)

	it("is in a bucket, under a key or below a prefix", function()
		local make = require "stores.s3"
		assert.error_matches(function() make { key = "m" } end, "s3: bucket: expected a bucket name .*, got nothing")
		assert.error_matches(function() make { prefix = "b/" } end, "s3: bucket: expected a bucket name .*, got nothing")
		assert.error_matches(function() make { bucket = "etcd-prod" } end, "s3: key: expected the bootstrap marker's object key .*`prefix`.*, got nothing")
	end)

	it("keeps backups below a prefix", function()
		local asked = {}
		local function note(what)
			return function(o) asked[#asked + 1] = { what, o.bucket, o.key or o.prefix, o.region } end
		end
		local s3 = with_client { list = note "list", download = note "get", write = note "put", remove = note "remove" }
		local store = s3 { bucket = "etcd-prod", prefix = "b/", region = "eu-west-1" }
		assert.equal("s3://etcd-prod/b/", store.what)
		store.list()
		store.get "x"()
		store.put "x"
		store.remove "x"
		assert.same({ { "list", "etcd-prod", "b/", "eu-west-1" }, { "get", "etcd-prod", "b/x", "eu-west-1" }, { "put", "etcd-prod", "b/x", "eu-west-1" },
			{ "remove", "etcd-prod", "b/x", "eu-west-1" } }, asked)
	end)

	it("is reserved in the end, whatever answer is lost", function()
		for lost = 1, 4 do
			local its = kept_in(object(S3, lost))
			assert.is_nil(its.write(marker "a"))
			assert.truthy(its.read() or its.write(marker "a"), lost)
			assert.equal("a", its.read().founder)
		end
	end)

	it("is reserved at once, whatever has to be asked twice", function()
		for twice = 1, 4 do assert(kept_in(object(S3, nil, twice)).write(marker "a")) end
	end)

	it("is never reserved on a store that writes all the same, neither in this turn nor in the next", function()
		for _, heeds in ipairs { {}, { if_match = true }, { if_none_match = true } } do
			for lost = 0, 4 do
				local its = kept_in(object(heeds, lost))
				for turn = 1, 3 do
					local tag, why, code = its.write(marker "a")
					assert.is_nil(tag)
					assert.is_false(its.read(), ("write %d lost, turn %d"):format(lost, turn))
					if turn == 3 then assert.same({ "usage", true }, { code, why:find "s3://etcd%-prod/m: .* cannot be trusted" ~= nil }) end
				end
			end
		end
	end)

	it("that was written by other means is not replaced on such a store, and not lost", function()
		local store = object {}
		local its = kept_in(store)
		store.put { body = require "standing.marker".text(marker "x") }
		assert.equal("usage", select(3, its.write(marker "a", store.tag)))
		assert.same(marker "x", (its.read()))
	end)
end)
