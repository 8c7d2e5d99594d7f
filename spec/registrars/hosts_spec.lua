-- hosts: a marked block of a hosts file, and not a byte of the rest.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local hosts = require "registrars.hosts"
local scratch = require "spec.support.scratch"

local NAME = "etcd.example.com"
local BEGIN = "# begin of what etcd-bootstrap keeps for etcd.example.com\n"
local END = "# end of what etcd-bootstrap keeps for etcd.example.com\n"

local function want(...)
	local members = {}
	for i, address in ipairs { ... } do
		members[i] = { id = tostring(i), name = ("m%d"):format(i), address = address, addresses = {}, client_urls = {} }
	end
	return { cluster_id = "255", name = "prod", members = members, silent = {}, instances = {}, deadline = 0 }
end

describe("hosts", function()
	local s
	before_each(function() s = scratch.new() end)
	after_each(function() s:remove() end)

	-- What the file is after a registration, then its results.
	local function after(text, wanted, o)
		local path = s:write("hosts", text, "0640")
		o = o or {}
		o.path, o.name = path, o.name or NAME
		local done, why, code = hosts(o)(wanted)
		return fs.read(path), done, why, code
	end

	it("removes the temporary file of a killed run", function()
		s:write(".etcd-bootstrap.killed", "")
		after("", want "10.0.0.1")
		assert.same({ "hosts" }, fs.list(s.dir))
	end)

	it("writes a block behind what is there, and changes only that", function()
		local before = "127.0.0.1\tlocalhost\r\n\n  # mine \xff\0\n10.9.9.9 www"
		local text, done = after(before, want("10.0.0.2", "10.0.0.1", "fd00::1"))
		local block = BEGIN .. "10.0.0.1 etcd.example.com\n10.0.0.2 etcd.example.com\nfd00::1 etcd.example.com\n" .. END
		assert.equal(before .. "\n" .. block, text)
		assert.same({ "hosts etcd.example.com", true, 3 }, { done.what, done.changed, #done.values })
		assert.equal(416, fs.stat(s:path "hosts").mode & 511)

		local longer = text .. "10.9.9.8 later\n\n"
		text, done = after(longer, want("10.0.0.2", "10.0.0.1", "fd00::1"))
		assert.same({ longer, false }, { text, done.changed })
		text, done = after(longer, want("10.0.0.7"), { members = true })
		assert.equal(before .. "\n" .. BEGIN .. "10.0.0.7 etcd.example.com\n10.0.0.7 m1.etcd.example.com\n" .. END .. "10.9.9.8 later\n\n", text)
		assert.is_true(done.changed)
	end)

	it("keeps the mode of a file to which a link leads", function()
		local path = s:write("real", "", "0640")
		assert(os.execute(("ln -s %s %s"):format(path, s:path "link")))
		assert(hosts { path = s:path "link", name = NAME }(want "10.0.0.1"))
		assert.equal(416, fs.stat(s:path "link", { follow = true }).mode & 511)
	end)

	it("writes nothing when asked what would be", function()
		local wanted = want("10.0.0.1")
		wanted.dry = true
		local text, done = after("", wanted)
		assert.same({ "", true, {}, { "10.0.0.1 etcd.example.com" } }, { text, done.changed, done.values, done.wanted })
	end)

	for title, case in pairs {
		["a line of somebody else's about the name"] = { "10.9.9.9 www Etcd.Example.com # x\n", "was not written by etcd" },
		["a block without an end"] = { BEGIN .. "10.0.0.1 etcd.example.com\n", "unpaired" },
		["an end without a beginning"] = { END, "unpaired" },
		["an end before the beginning"] = { END .. BEGIN, "out of order" },
		["two blocks"] = { BEGIN .. END .. BEGIN .. END, "occurs twice" },
	} do
		it("leaves the file alone for " .. title, function()
			local text, done, why, code = after(case[1], want("10.0.0.1"))
			assert.same({ case[1], nil, "conflict" }, { text, done, code })
			assert.matches(case[2], why, 1, true)
		end)
	end

	it("needs a name", function()
		assert.error_matches(function() hosts {} end, "hosts: name: expected a host name .*, got nothing")
	end)

	it("makes a file that is not there, but no directory", function()
		assert(hosts { path = s:path "new", name = NAME }(want "10.0.0.1"))
		assert.equal(BEGIN .. "10.0.0.1 etcd.example.com\n" .. END, fs.read(s:path "new"))
		local done, why, code = hosts { path = s:path "none/hosts", name = NAME }(want "10.0.0.1")
		assert.same({ nil, "missing" }, { done, code })
		assert.matches("none/hosts", why, 1, true)
	end)
end)
