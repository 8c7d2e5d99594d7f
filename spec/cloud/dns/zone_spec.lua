-- A zone that several machines write at the same time: what is read half before and half after another's change.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local check = require "script.check"
local fresh = require "spec.support.fresh"
local task = require "core.task"

local pauses = 0
local zone = fresh("cloud.dns.zone", { ["core.task"] = setmetatable({ sleep = function() pauses = pauses + 1 end }, { __index = task }) })

local WANT <const> = { cluster_id = "255", name = "prod", members = { { id = "1", name = "a", address = "10.0.0.1", addresses = {},
	client_urls = {} } } }
local O <const> = { name = "etcd.example.com", ttl = 60 }
local ADDRESS <const> = { name = O.name, type = "A", ttl = 60, values = { "10.0.0.1" } }
local MARK <const> = { name = "_etcd-bootstrap." .. O.name, type = "TXT", ttl = 60,
	values = { '"etcd-bootstrap cluster=ff token=prod"', '"A etcd.example.com"' } }

describe("cloud.dns.zone", function()
	before_each(function() pauses = 0 end)

	-- Each reading of the zone is one of these lists of sets, the last for good -> the registration, how often it was read
	local function settle(...)
		local readings, count = { ... }, 0
		local keeper = { read = function(names)
			local last = names[1] ~= O.name -- the second question of one reading
			if last then return {} end
			count = count + 1
			return { table.unpack(readings[math.min(count, #readings)]) }
		end, write = function() error "there is nothing to write" end }
		local done, why, code = zone.settle(keeper, "dns", O, WANT)
		return count, done, why, code
	end

	it("reads again where another machine's records are seen without its mark", function()
		local count, done, why = settle({ ADDRESS }, { ADDRESS, MARK })
		assert.truthy(done, why)
		assert.same({ 2, 1, false }, { count, pauses, done.changed })
	end)

	it("believes a record of somebody else's that is seen twice", function()
		local count, done, why, code = settle { ADDRESS }
		assert.same({ 2, nil, "conflict" }, { count, done, code })
		assert.truthy(why:find("the A record of etcd.example.com was not written by etcd-bootstrap", 1, true), why)
	end)

	-- A zone that holds sets, and takes changes as long as `refusals` has none.
	local function keeper(sets, refusals)
		local k = { sets = sets, read_names = {}, writes = 0 }
		function k.read(names)
			local list = {}
			for _, name in ipairs(names) do
				table.insert(k.read_names, name)
				for _, set in ipairs(k.sets) do list[#list + 1] = set.name == name and set or nil end
			end
			return list
		end
		function k.write(changes)
			k.writes = k.writes + 1
			local refusal = table.remove(refusals or {}, 1)
			if refusal then return nil, refusal[1], "http", refusal[2] end
			for _, change in ipairs(changes) do
				for i = #k.sets, 1, -1 do
					if k.sets[i].name == change.set.name and k.sets[i].type == change.set.type then table.remove(k.sets, i) end
				end
				if change.action == "UPSERT" then table.insert(k.sets, change.set) end
			end
			return true
		end
		return k
	end

	it("writes what differs, once, and says what is there now", function()
		local old = { name = "b." .. O.name, type = "A", ttl = 60, values = { "10.0.0.2" } }
		local mark = { name = MARK.name, type = "TXT", ttl = 60, values = { MARK.values[1], '"A b.etcd.example.com"' } }
		local k = keeper { old, mark }
		local dry = build.with({ dry = true }, WANT)
		assert.same({ what = "dns", changed = true, values = { "A b.etcd.example.com 10.0.0.2" }, wanted = { "10.0.0.1" } }, zone.settle(k, "dns", O, dry))
		assert.equal(0, k.writes)
		k.read_names = {}
		assert.same({ what = "dns", changed = true, values = { "10.0.0.1" }, wanted = { "10.0.0.1" } }, zone.settle(k, "dns", O, WANT))
		assert.same({ ADDRESS, MARK }, k.sets)
		table.sort(k.read_names)
		assert.same({ MARK.name, "b." .. O.name, O.name, "example.com" }, k.read_names) -- each once
		assert.is_false(zone.settle(k, "dns", O, WANT).changed)
		assert.equal(1, k.writes)
	end)

	it("writes again where others were faster, three times at most", function()
		local k = keeper({}, { { "changed", true }, { "changed", true } })
		assert.is_true(zone.settle(k, "dns", O, WANT).changed)
		assert.same({ 3, 2 }, { k.writes, pauses })
		k = keeper({}, { { "changed", true }, { "changed", true }, { "changed", true } })
		assert.same({ nil, "changed", "http" }, { zone.settle(k, "dns", O, WANT) })
		k = keeper({}, { { "no", false } })
		assert.same({ nil, "no", "http" }, { zone.settle(k, "dns", O, WANT) })
		assert.equal(1, k.writes)
	end)

	it("needs a name, and has records live for a minute", function()
		local options = zone.options {}
		assert.error_matches(function() check.read("dns", {}, options) end, "name: expected a host name .*, got nothing")
		assert.equal(60, check.read("dns", { name = "a.b" }, options).ttl)
		assert.equal(2147483647, check.read("dns", { name = "a.b", ttl = 2147483647 }, options).ttl)
		assert.error_matches(function() check.read("dns", { name = "a.b", ttl = 2147483648 }, options) end, "ttl: expected a duration of 0 to 2147483647 whole seconds")
	end)

	it("reads the mark that says whose the records are", function()
		local function read(names)
			local list = {}
			for _, name in ipairs(names) do list[#list + 1] = name == ADDRESS.name and ADDRESS or name == MARK.name and MARK or nil end
			return list
		end
		local done, why = zone.settle({ read = read }, "dns", O, WANT)
		assert.same({ what = "dns", changed = false, values = done.wanted, wanted = done.wanted }, done, why)
	end)

	for _, case in ipairs {
		{ "name", { "etcd.example.com", "_etcd.example.com." }, { "a b", "", 7 } },
		{ "members", { true, false, print }, { "a", {} } },
		{ "srv", { true, false, { "etcd", "etcd-2" } }, { "etcd", { 1 }, { "_etcd" }, { "" } } },
	} do
		it("takes as " .. case[1] .. " only what makes records", function()
			local fits = zone.options {}[case[1]]
			if type(fits) == "table" then fits = fits[1] end
			for _, good in ipairs(case[2]) do assert.is_nil(fits(good)) end
			for _, bad in ipairs(case[3]) do assert.equal("string", type(fits(bad))) end
		end)
	end
end)
