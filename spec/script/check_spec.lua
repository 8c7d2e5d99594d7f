-- The one way in which tables of people's are read: fields, defaults, and what is told of what is wrong.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local check = require "script.check"
local policy = require "config.load"
local scratch = require "spec.support.scratch"

describe("check.fields", function()
	local FIELDS = {
		check.text, port = { check.port, default = 80 }, zone = { check.text, needed = true }, key = { check.text, secret = true },
	}

	it("copies what is right, as the checks have it, and fills in the defaults", function()
		local given = { "a", "b", zone = "z", port = 81.0 }
		local made, faults = check.fields(given, FIELDS)
		assert.same({ "a", "b", zone = "z", port = 81 }, made)
		assert.is_nil(faults)
		assert.not_equal(given, made)
		assert.equal(80, check.fields({ zone = "z" }, FIELDS).port)
	end)

	local wrong = {
		{ {}, "zone: expected a non-empty, single-line string, got nothing" },
		{ { zone = "z", prot = 1 }, "unknown key prot; did you mean port?" },
		{ { zoen = "z" }, "unknown key zoen; did you mean zone?" },
		{ { zone = "z", port = 0 }, "port: expected a whole number from 1 to 65535, got 0" },
		{ { zone = "z", 7 }, "entry 1: expected a non-empty, single-line string, got 7" },
		{ { zone = "z", key = "hunter2\n" }, "key: expected a non-empty, single-line string, got an invalid value (redacted)" },
		{ { zone = "z", port = "80" }, 'port: expected a whole number from 1 to 65535, got the string "80"' },
	{ { zone = print }, "zone: expected a non-empty, single-line string, got a function" },
		{ { zone = setmetatable({}, { __call = print }) },
			"zone: expected a non-empty, single-line string, got a name without its options; add { ... } after the name" },
		{ { zone = ("x"):rep(80) .. "\n" }, 'zone: expected a non-empty, single-line string, got "' .. ("x"):rep(57) .. '..."' },
		{ { zone = "\xff" }, 'zone: expected a non-empty, single-line string, got "\\255"' },
	}
	for _, case in ipairs(wrong) do
		it("tells " .. case[2], function()
			local _, faults = check.fields(case[1], FIELDS)
			assert.equal(1, #faults)
			assert.equal(case[2], check.told(faults[1]))
		end)
	end

	it("tells all faults in the order of their keys, what is missing last", function()
		local _, faults = check.fields({ b = 1, a = 1, 7, [0.5] = 1, [true] = 1 }, FIELDS)
		local keys = {}
		for i, fault in ipairs(faults) do keys[i] = fault.key end
		assert.same({ true, 0.5, 1, "a", "b", "zone" }, keys)
	end)

	it("has a field for every other name, or for none, or leaves out what is not misspelt", function()
		assert.same({ role = "etcd" }, check.fields({ role = "etcd" }, { ["*"] = check.text }))
		local _, faults = check.fields({ "etcd" }, { ["*"] = check.text })
		assert.equal('entry 1: a key is missing before "etcd"; write the entry as KEY = VALUE', check.told(faults[1]))
		assert.same({ what = "x" }, check.fields({ what = "x", something = 1, 7 }, { what = check.text }, true))
		_, faults = check.fields({ waht = "x" }, { what = check.text }, true)
		assert.equal("unknown key waht; did you mean what?", check.told(faults[1]))
	end)
end)

describe("the options of a maker", function()
	it("are a table, whose first fault is told, or all of them where they are raised", function()
		local fields = { zone = { check.text, needed = true }, port = { check.port, default = 80 } }
		assert.equal("cloud: expected a table of options, got 7", (check.options("cloud", 7, fields)))
		assert.equal("cloud: unknown option prt; did you mean port?", (check.options("cloud", { zone = "z", prt = 1 }, fields)))
		assert.same({ nil, { zone = "z", port = 80 } }, { check.options("cloud", { zone = "z" }, fields) })
		assert.same({ zone = "z", port = 80 }, check.read("cloud", { zone = "z" }, fields))
		assert.error_matches(function() check.read("cloud", nil, fields) end, "cloud: expected a table of options, got nothing")
		assert.error_matches(function() check.read("cloud", { port = 0 }, fields) end,
			"cloud: port: expected a whole number from 1 to 65535, got 0\n.*cloud: zone: expected .*, got nothing")
	end)
end)

describe("a check", function()
	local function nothing() end
	local STORE <const> = { list = nothing, get = nothing, put = nothing, remove = nothing }

	-- its name, values that are right, values that are wrong
	for _, case in ipairs {
		{ "func", { nothing }, { {}, "f" } }, { "table", { {} }, { nothing } }, { "boolean", { true, false }, { "true", 0 } },
		{ "provider", { nothing }, { {}, "static" } },
		{ "marker", { { read = nothing, write = nothing } }, { { read = nothing }, { write = nothing }, nothing } },
		{ "store", { STORE }, { { list = nothing, get = nothing, put = nothing }, nothing } },
		{ "text", { "a b" }, { "", "a\nb", "\xff", 7 } }, { "member_name", { "a b" }, { "a=b", "a,b", "" } },
		{ "name_or_function", { "a", nothing }, { "a=b", 7 } }, { "text_or_function", { "a=b", nothing }, { "", 7 } },
		{ "port", { 1, 65535, 80.0 }, { 0, 65536, 80.5, "80" } },
		{ "number", { 1, -0.5 }, { "1", 0 / 0 } },
		{ "seconds", { 0.1, 60 }, { 0, -1, math.huge, 0 / 0, "60" } }, { "seconds_or_none", { 0, 60 }, { -1, math.huge, "60" } },
		{ "version", { "3.4.23", "3.6.0-rc.1", "3.4" }, { "3", "v3.4.23", 3.4 } }, { "mode", { "0644", "755" }, { "9", "0888", "7644", 644 } },
		{ "data_dir", { false, "/var/lib/etcd" }, { true, "", 7 } },
		{ "texts", { {}, { "a", "" } }, { { "a", 7 }, { "a", x = "b" }, { "a\nb" }, { "\xff" }, "a" } }, { "word", { "", "a\nb" }, { "\0", 7 } },
		{ "argv", { { "etcd", "" } }, { {}, { "" }, { "etcd", 7 }, { etcd = "x" }, "etcd" } },
		{ "argv_or_function", { { "etcd" }, nothing }, { {}, "etcd" } },
		{ "address", { "public_v6", "10.0.0.0/8", "fd00::/8", next }, { "10.0.0.1", "10.0.0.0/40", "x", 7 } },
		{ "listen", { "any", "10.0.0.1", "[::]", "localhost", { client = { "http://127.0.0.1:1" }, peer = { "http://[::1]:1" } } },
			{ "a b", {}, { client = {} }, { clients = { "http://127.0.0.1:1" } }, { peer = { "x" } }, 7 } },
		{ "extra", { { ETCD_X = 1 }, {} }, { { X = "1" }, { ETCD_X = {} }, { ETCD_X = "\0" }, { "ETCD_X=1" }, "ETCD_X=1" } },
	} do
		it(("knows what is right for %s, and what is not"):format(case[1]), function()
			for _, value in ipairs(case[2]) do assert.is_nil((check[case[1]](value))) end
			for _, value in ipairs(case[3]) do assert.is_string((check[case[1]](value)), check.shown(value)) end
		end)
	end

	it("may have another value to be used: a directory's without the / at its end, only the functions of a marker or store", function()
		assert.same({ "/d", "/", "/" }, { select(2, check.data_dir "/d//"), select(2, check.data_dir "/"), (select(2, check.data_dir "//")) })
		assert.same({ read = nothing, write = nothing }, (select(2, check.marker { read = nothing, write = nothing, x = 1 })))
		local store = build.with({ what = "the shelf" }, STORE)
		assert.same({ "the shelf", "`backup.to`" }, { select(2, check.store(store)).what, select(2, check.store(STORE)).what })
	end)

	it("knows where etcd does not listen: at a host name, and by a URL without a port or with a path", function()
		for _, url in ipairs { "http://a.example:1", "http://127.0.0.1", "http://127.0.0.1:1/" } do
			assert.is_string(check.listen { peer = { url } }, url)
		end
		assert.is_string(check.listen "a.example")
	end)

	it("says what was meant, or what else stands there", function()
		local kinds = check.one_of("live", "dead")
		assert.same({ '"live" or "dead"', nil, '"lvie"; did you mean live?' }, { kinds "lvie" })
		assert.same({ '"live" or "dead"' }, { kinds "somewhere else" })
		local function got(name, value) return (select(3, check[name](value))) end
		assert.same({ "an empty list", "7 as item 2", '7 as the key "x"', "ETCD_X = a table" },
			{ got("argv", {}), got("argv", { "etcd", 7 }), got("argv", { "etcd", x = 7 }), got("extra", { ETCD_X = {} }) })
	end)

	it("knows the variables that would have etcd look for its cluster elsewhere", function()
		assert.same({ true, true, true }, { check.contradicts.ETCD_DISCOVERY, check.contradicts.ETCD_PROXY, check.ours.ETCD_NAME })
		assert.is_nil(check.contradicts.ETCD_NAME)
	end)
end)

describe("what is wrong in a policy file", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	it("is told all at once, each fault with its line", function()
		local path = here:write("p.lua", [[
return {
	discover = static { "127.0.0.2", self = "127.0.0.2" },
	decid    = 1,
	timeout  = -1,
	etcd     = {
		client_port = 0,
		tls = { crt = "x" },
	},
	output   = { ["/x"] = "evn", ["/y"] = { mode = "9" } },
	register = { 7 },
}]])
		local _, why = policy.load(path)
		local lines = {}
		for line in why:gmatch "[^\n]+" do lines[#lines + 1] = line:match(":(%d+: [^ ]+)") end
		assert.same({ "3: decid:", "4: timeout:", "6: etcd.client_port:", "7: etcd.tls.crt:", "9: output[\"/x\"]:",
			"9: output[\"/y\"].mode:", "10: register:" }, lines)
	end)

	it("is told with the line of each option of a maker", function()
		local _, why = policy.load(here:write("p.lua", "local x = 1 -- evict_afer = 2\nreturn { discover = next, decide = steady {\n"
			.. "evict = x,\n\tevict_afer = 5 } }"))
		assert.equal(("P:3: steady: evict: expected true or false, got 1\nP:4: steady: unknown option evict_afer; did you mean "
			.. "evict_after?"):gsub("P", (here:path "p.lua":gsub("%%", "%%%%"))), why)
	end)

	it("is told of each maker, and of the rest of the file as well", function()
		local _, why = policy.load(here:write("p.lua", "return {\n\tdiscover = static {},\n\tmarker = file { path = 'x' },\n"
			.. "\tdecide = steady { evict = 7 },\n\ttimeout = 'x',\n\tregister = { route53 { zone = 'Z1' } } }"))
		local lines = {}
		for line in why:gmatch "[^\n]+" do lines[#lines + 1] = line:match ":(%d+: [^ ]+)" end
		assert.same({ "2: static:", "3: file:", "4: steady:", "5: timeout:", "6: route53:" }, lines)
	end)

	it("is told once where no maker is to blame", function()
		local _, why = policy.load(here:write("p.lua", "local d = static { '127.0.0.2' }\nlocal s = steady { evict = 7 }\nerror 'oh'"))
		assert.equal(("P:2: steady: evict: expected true or false, got 7\nP:3: oh"):gsub("P", (here:path "p.lua")), why)
		_, why = policy.load(here:write("p.lua", "local d = static { '127.0.0.2' }\nerror {}"))
		assert.truthy(why:find("p.lua: a table was raised", 1, true), why)
	end)

	it("is told of a maker that is asked about facts", function()
		local p = assert(policy.load(here:write("p.lua", "return { discover = static { '127.0.0.2', self = '127.0.0.2' },\n"
			.. "decide = function(facts) return steady(facts) end }")))
		local _, why = policy.decide(p, { data_dir = {}, probes = {} })
		assert.truthy(why:find("in a decide function, call `steady.decide(facts)`", 1, true), why)
	end)

	it("is told with the line of the field of a plan", function()
		local p = assert(policy.load(here:write("p.lua", "return { discover = static { '127.0.0.2', self = '127.0.0.2' },\n"
			.. "decide = function() return {\n action = 'wait',\n reason = 5 } end }")))
		local _, why = policy.decide(p, {})
		assert.equal(("decide (%s:4): invalid plan: reason: expected a non-empty string, got 5"):format(here:path "p.lua"), why)
	end)
end)
