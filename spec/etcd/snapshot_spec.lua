-- A snapshot as a member sends it: line after line, its own digest at the end.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local json = require "core.json"

local DATABASE <const> = ("database"):rep(128)
local WHOLE <const> = DATABASE .. crypto.sha256(DATABASE)

local function line(bytes) return json.encode { result = { blob = crypto.base64(bytes) } } .. "\n" end

describe("snapshot", function()
	local opened, closed, login, answers

	-- Each answer: a status and its pieces; the last piece may be a failure {message, code}.
	local function stream(status, ...)
		local pieces = { ... }
		return {
			read = function()
				local piece = table.remove(pieces, 1) or ""
				if type(piece) == "table" then return nil, table.unpack(piece) end
				return piece, status
			end,
			close = function() closed = closed + 1 end,
		}
	end

	local snapshot = fresh("etcd.snapshot", {
		["core.http"] = { open = function(o)
			opened[#opened + 1] = { o.method, o.url, o.headers.authorization }
			return stream(table.unpack(table.remove(answers, 1)))
		end },
		["etcd.login"] = {
			wanted = function(text) return text:find("user name is empty", 1, true) ~= nil end,
			renew = function(l)
				l.token = l.next
				return l.next and true or nil, "wrong password", "auth"
			end,
		},
	})

	before_each(function() opened, closed, login, answers = {}, 0, nil, {} end)

	-- All of it -> bytes, snapshot | nil, message, code
	local function read(...)
		answers = { ... }
		local s <close> = snapshot.open({ api = "/v3", login = login }, "http://a")
		local all = ""
		while true do
			local bytes, why, code = s:read()
			if why then return nil, why, code end
			if not bytes then return all, s end
			all = all .. bytes
		end
	end

	it("is whole where it ends in its own digest, however it is cut into pieces", function()
		local text = line(WHOLE:sub(1, 700)) .. line(WHOLE:sub(701, 1030)) .. line(WHOLE:sub(1031))
		for _, at in ipairs { 1, 500, #text - 1 } do
			local all, s = read { 200, text:sub(1, at), text:sub(at + 1) }
			assert.equal(WHOLE, all)
			assert.same({ #WHOLE, crypto.hex(crypto.sha256(WHOLE)) }, { s.size, s.sha256 })
		end
		assert.equal(WHOLE, (read { 200, (text:gsub("\n$", "")) }), "the last line has no end")
		assert.same({ "POST", "http://a/v3/maintenance/snapshot" }, opened[1])
		assert.equal(4, closed)
	end)

	it("is none where it was cut short or changed on the way", function()
		for _, bytes in ipairs { "", WHOLE:sub(1, -2), WHOLE:sub(1, 512), "D" .. WHOLE:sub(2), DATABASE:sub(2) .. crypto.sha256(DATABASE:sub(2)) } do
			local all, why, code = read { 200, line(bytes) }
			assert.same({ nil, "parse" }, { all, code })
			assert.matches("failed its SHA%-256 check", why)
		end
	end)

	it("tells what the member says instead, first or later", function()
		local refusal = json.encode { error = { message = "etcdserver: corrupt" } }
		for _, answer in ipairs { { 200, refusal }, { 200, line(WHOLE:sub(1, 700)) .. refusal }, { 500, '{"message":"etcdserver:', ' corrupt"}' } } do
			local all, why, code = read(answer)
			assert.same({ nil, "http" }, { all, code })
			assert.matches("^the snapshot from http://a: .*etcdserver: corrupt$", why)
		end
		assert.same({ nil, "the snapshot from http://a: silence", "timeout" }, { read { 200, line(WHOLE), { "silence", "timeout" } } })
		assert.equal("parse", select(3, read { 200, "<html>\n" }))
	end)

	it("is asked for once more with a login where etcd wants one", function()
		local EMPTY <const> = { 400, json.encode { message = "etcdserver: user name is empty" } }
		login = { next = "token" }
		assert.equal(WHOLE, (read(EMPTY, { 200, line(WHOLE) })))
		assert.same({ nil, "token" }, { opened[1][3], opened[2][3] })
		assert.equal(2, closed)
		login = {}
		assert.same({ nil, "the snapshot from http://a: wrong password", "auth" }, { read(EMPTY) })
		login = nil
		assert.equal("http", select(3, read(EMPTY)))
	end)

	it("comes in parts as large as asked for", function()
		answers = { { 200, line(("x"):rep(1 << 20)), line(("y"):rep(1 << 20)), line "z" } }
		local s <close> = snapshot.open({ api = "/v3" }, "http://a")
		assert.equal(1 << 20, #s:read())
		assert.equal((1 << 20) + 1, #s:read((1 << 20) + 1))
	end)
end)
