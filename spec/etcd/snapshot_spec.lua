-- Snapshots over gRPC and through the gateway.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local stored = require "spec.support.stored"
local streams = require "util.stream"
local task = require "util.task"

local DATABASE <const> = ("database"):rep(128)
local WHOLE <const> = DATABASE .. crypto.sha256(DATABASE)

local function line(bytes) return json.encode { result = { blob = crypto.base64(bytes) } } .. "\n" end

describe("snapshot", function()
	local opened, closed, login, answers, calls, replies, warnings, timeout

	-- Each answer: a status and its pieces; the last piece may be a failure {message, code}.
	local function stream(status, ...)
		local pieces = { ... }
		local function read()
			local piece = table.remove(pieces, 1) or ""
			if type(piece) == "table" then return nil, table.unpack(piece) end
			return piece, status
		end
		return {
			read = read,
			wait = function(self)
				local piece, second, code = read()
				self.body = piece
				return piece and #piece, second, code
			end,
			close = function() closed = closed + 1 end,
		}
	end

	local http = {}
	function http.open(o)
		opened[#opened + 1] = { o.method, o.url, o.headers.authorization }
		return stream(table.unpack(table.remove(answers, 1)))
	end
	function http.open_http2(o)
		local reply = table.remove(replies, 1)
		if not reply then return nil, "libcurl was built without HTTP/2", "http" end
		calls[#calls + 1] = { o.url, o.headers.authorization }
		local response = stream(200, table.unpack(reply))
		if reply.repeats then response.body, response.wait = reply.repeats, function() return #reply.repeats, 200 end end
		return rawset(response, "headers", function() return reply.headers or {} end)
	end

	-- A pipeline takes the body of a real response in C, so these mocks pass theirs as a string.
	local mock_bodies = { new = function(feed, release)
		return streams.new(function(pipeline)
			return feed { feed = function(_, response) return pipeline:feed(response.body) end }
		end, release)
	end }

	local snapshot = fresh("etcd.snapshot", {
		["etcd.snapshot_gateway"] = fresh("etcd.snapshot_gateway", { ["core.http"] = http }),
		["etcd.snapshot_grpc"] = fresh("etcd.snapshot_grpc", { ["core.http"] = http, ["util.stream"] = mock_bodies }),
		["util.task"] = { within = function(seconds, ...) return task.within(timeout or seconds, ...) end },
		["core.log"] = { warn = function() warnings = warnings + 1 end },
		["etcd.login"] = {
			wanted = function(text) return text:find("user name is empty", 1, true) ~= nil end,
			renew = function(l)
				l.token = l.next
				return l.next and true or nil, "wrong password", "auth"
			end,
		},
	})

	before_each(function() opened, closed, login, answers, calls, replies, warnings = {}, 0, nil, {}, {}, {}, 0 end)

	-- All of it -> bytes, totals | nil, message, code
	local function read(...)
		answers = { ... }
		local s <close>, message, code = snapshot.open({ api = "/v3", login = login }, "http://a")
		local all
		if s then all, message, code = stored.read_all(s:reader()) end
		if not all then return nil, message, code end
		return all, s:totals "checksum"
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
			assert.matches("^cannot download the snapshot from http://a: .*etcdserver: corrupt$", why)
		end
		assert.same({ nil, "cannot download the snapshot from http://a: silence", "timeout" }, { read { 200, line(WHOLE), { "silence", "timeout" } } })
		assert.equal("parse", select(3, read { 200, "<html>\n" }))
	end)

	it("is asked for once more with a login where etcd wants one", function()
		local EMPTY <const> = { 400, json.encode { message = "etcdserver: user name is empty" } }
		login = { next = "token" }
		assert.equal(WHOLE, (read(EMPTY, { 200, line(WHOLE) })))
		assert.same({ nil, "token" }, { opened[1][3], opened[2][3] })
		assert.equal(2, closed)
		login = {}
		assert.same({ nil, "cannot download the snapshot from http://a: wrong password", "auth" }, { read(EMPTY) })
		login = nil
		assert.equal("http", select(3, read(EMPTY)))
	end)

	describe("over gRPC", function()
		local function reply(bytes, status, message)
			local frames = {
				headers = { ["content-type"] = "application/grpc", ["grpc-status"] = status, ["grpc-message"] = message },
			}
			for i = 1, #bytes, 50 do
				frames[#frames + 1] = string.pack(">Bs4", 0, string.pack("Bs1", 0x1a, bytes:sub(i, i + 49)))
			end
			return frames
		end

		it("logs in after a trailers-only refusal", function()
			login, replies = { next = "token" }, { reply("", "3", "user%20name is empty"), reply(WHOLE, "0") }
			local all, s = read()
			assert.same({ WHOLE, crypto.hex(crypto.sha256(WHOLE)), 2 }, { all, s.sha256, closed })
			assert.same({ "http://a/etcdserverpb.Maintenance/Snapshot", "token" }, calls[2])
		end)

		it("fails without a fallback unless the status and the checksum are right", function()
			for _, case in ipairs {
				{ reply(WHOLE), "http", "without a grpc-status" },
				{ reply(WHOLE, "14", "stopped"), "http", "gRPC status 14 (Unavailable): stopped" },
				{ reply(WHOLE, "14"), "http", "gRPC status 14 (Unavailable); see etcd's log" },
				{ reply(WHOLE, "x"), "http", "gRPC status x (nonstandard)" },
				{ reply("", "13", "a%0Ab"), "http", "gRPC status 13 (Internal): a b" },
				{ reply("", "7", "permission denied"), "auth", "permission denied" },
				{ reply("D" .. WHOLE:sub(2), "0"), "parse", "SHA-256" },
				{ reply("", "0"), "parse", "SHA-256" },
				{ { { "not trusted", "tls" } }, "tls", "not trusted" },
			} do
				replies = { case[1] }
				local all, message, code = read()
				assert.same({ nil, case[2], {} }, { all, code, opened })
				assert.matches(case[3], message, 1, true)
			end
		end)

		it("gives up on a server that sends only empty messages", function()
			finally(function() timeout = nil end)
			timeout, replies = 0.01, { rawset(reply "", "repeats", "\0\0\0\0\0") }
			assert.same({ "timeout", 1, {} }, { select(3, read()), closed, opened })
		end)

		it("falls back with a warning if the server does not speak it", function()
			replies = { { "Not Found" }, { { "connection lost", "http" } } }
			for i = 1, 2 do
				assert.equal(WHOLE, (read { 200, line(WHOLE) }))
				assert.equal(i, warnings)
			end
		end)
	end)
end)
