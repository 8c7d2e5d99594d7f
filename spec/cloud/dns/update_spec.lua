-- Signed updates before a real named: what was read must still be so, and each refusal has its reason.
-- SPDX-License-Identifier: MIT
local bind = require "spec.support.bind"
local crypto = require "core.crypto"
local dns = require "core.dns"
local fresh = require "spec.support.fresh"
local log = require "core.log"
local message = require "cloud.dns.message"
local scratch = require "spec.support.scratch"
local task = require "core.task"
local update = require "cloud.dns.update"

describe("cloud.dns.update", function()
	local s, named
	local missing = bind.missing()

	local function case(title, test)
		if missing then return pending(title .. ": " .. missing) end
		it(title, test)
	end

	lazy_setup(function()
		if missing then return end
		s = scratch.new()
		named = bind.start(s.dir, { ["example.com"] = "www A 10.0.0.1\nwww A 10.0.0.2\nchild NS ns.elsewhere.\n" })
	end)
	lazy_teardown(function()
		if not named then return end
		named:stop()
		named = nil
		s:remove()
	end)

	local function server(key)
		return { address = "127.0.0.1", port = named.port, deadline = task.now() + 60,
			key = key or assert(update.key(s:path "hmac-sha256.key")) }
	end

	local function set(name, ...)
		return { name = name .. ".example.com", type = "A", ttl = 7, values = { ... } }
	end

	-- A set as it is now.
	local function seen(name)
		local one = set(name)
		one.records = assert(update.read(server(), "example.com", one.name))
		return one
	end

	case("replaces what is still as it was read, and nothing else", function()
		local before = seen "www"
		assert.is_true(update.write(server(), "example.com", { before, set "new" }, { set("www", "10.0.0.3"), set("new", "10.0.0.4") }))
		assert.same({ "10.0.0.3", "10.0.0.4" }, { named:dig("A", "www.example.com"), named:dig("A", "new.example.com") })
		for _, stale in ipairs { { before }, { set "new" }, { seen "www", before } } do
			local done, _, code, again = update.write(server(), "example.com", stale, { set("www"), set("new") })
			assert.same({ nil, "conflict", true }, { done, code, again })
		end
		assert.same({ "10.0.0.3", "10.0.0.4" }, { named:dig("A", "www.example.com"), named:dig("A", "new.example.com") })
	end)

	case("goes by the server's clock where this machine's is wrong", function()
		for _, wrong in ipairs { -86400, 4000 } do
			local late = fresh("cloud.dns.update", { ["core.task"] = setmetatable({ time = function() return task.time() + wrong end },
				{ __index = task }) })
			assert.is_table(late.read(server(), "example.com", "www.example.com"))
		end
	end)

	case("reads of a name below another zone who keeps that one", function()
		local records = assert(update.read(server(), "example.com", "x.child.example.com"))
		assert.same({ 1, "child.example.com", "NS", "ns.elsewhere." }, { #records, records[1].name, records[1].type, records[1].value })
		assert.same({}, update.read(server(), "example.com", "none.example.com"))
	end)

	-- What comes of a question where somebody in between has changed the answer.
	local function with_answer(change)
		local altered = fresh("cloud.dns.update", { ["core.dns"] = { exchange = function(o)
			assert.is_true(o.timeout > 0 and o.timeout <= 60)
			return change(assert(dns.exchange(o)))
		end } })
		return { altered.read(server(), "example.com", "www.example.com") }
	end
	local function bare(flags)
		return function(answer)
			return message.write { id = (">I2"):unpack(answer), flags = flags, name = "example.com", type = "ANY" }
		end
	end

	for what, alter in pairs {
		["the DNS response is not signed"] = bare(0x8400), ["the name server refused the request (REFUSED)"] = bare(0x8405),
		["the DNS response has an invalid TSIG signature; check the secret in the file named by the option `key_file`"] =
			function(answer) return (answer:gsub("\10\0\0", "\10\9\9")) end,
		["the response ID does not match the request"] = function(answer) return "\0\0" .. answer:sub(3) end,
	} do
		case("takes no answer but that of the server that knows the key: " .. what, function()
			local got = with_answer(alter)
			assert.is_nil(got[1])
			assert.matches(what, got[2], 1, true)
		end)
	end

	case("says why the server refuses", function()
		local key = assert(update.key(s:path "hmac-sha256.key"))
		for words, o in pairs {
			BADSIG = { key = { name = key.name, algorithm = key.algorithm, secret = "another" } },
			BADKEY = { key = { name = "stranger", algorithm = key.algorithm, secret = key.secret } },
			REFUSED = { zone = "example.org" }, NOTZONE = { name = "www.example.org" },
		} do
			local one = set "x"
			one.name = o.name or one.name
			local done, why, code = update.write(server(o.key), o.zone or "example.com", {}, { one })
			assert.is_nil(done)
			assert.matches(o.zone and "NOTAUTH" or words, why, 1, true)
			assert.equal("string", type(code))
		end
		local unsigned = server()
		unsigned.key = nil
		assert.same({ nil, "denied" }, { update.write(unsigned, "example.com", {}, { set "x" }), (select(3,
			update.write(unsigned, "example.com", {}, { set "x" }))) })
		assert.matches("REFUSED", select(2, update.read(server(), "example.com", "www.example.org")), 1, true)
	end)

	case("reads keys as tsig-keygen writes them, and says what is wrong with others", function()
		assert.equal("k512", assert(update.key(s:path "hmac-sha512.key")).name)
		local path = s:write("odd.key", '// mine\nkey odd. { /* x */ secret "c2VjcmV0";\n# y\n algorithm HMAC-SHA256; };')
		assert.same({ name = "odd.", algorithm = "hmac-sha256", secret = "secret" }, update.key(path))
		-- One secret in a hundred has what would be the beginning of a comment elsewhere.
		for _, secret in ipairs { "ab//cde", "//abcde", "abcde//", "ab/+cde", "+//////" } do
			local key = update.key(s:write("slashes.key", ('key "k" {\n\talgorithm hmac-sha256;\n\tsecret "x%s";\n};\n'):format(secret)))
			assert.equal(crypto.unbase64("x" .. secret), key and key.secret, secret)
			key = update.key(s:write("slashes.key", ("key k { algorithm hmac-sha256; secret x%s; }; // %s"):format(secret, secret)))
			assert.equal(crypto.unbase64("x" .. secret), key and key.secret, secret)
		end
		for _, comment in ipairs { "/* %s */", "// %s", "# %s" } do
			path = s:write("old.key", comment:format 'key "old" { algorithm hmac-md5; secret "x"; };' .. "\nkey new { algorithm hmac-sha256; secret aHVzaGh1c2g=; };")
			assert.equal("new", assert(update.key(path)).name)
			assert.equal("[secret]", log.redact "aHVzaGh1c2g=")
		end
		for text, words in pairs {
			[""] = "as written by tsig%-keygen", ["key x { algorithm hmac-sha256; };"] = "as written by tsig%-keygen",
			["key x { secret \"c2VjcmV0\"; };"] = "as written by tsig%-keygen",
			["key x { algorithm hmac-md5; secret \"c2VjcmV0\"; };"] = "unsupported TSIG algorithm hmac%-md5",
			["key x { algorithm hmac-sha256; secret \"=c2VjcmV0\"; };"] = "not valid base64",
		} do
			local key, why = update.key(s:write("bad.key", text))
			assert.is_nil(key)
			assert.matches(words, why)
			assert.is_nil(why:find("c2Vj", 1, true))
		end
	end)
end)
