-- What a timeline shows of a verb's work: whom it asked, what it did, and when.
-- SPDX-License-Identifier: MIT
local exchanges = require "testing.exchanges"
local fs = require "core.fs"
local http = require "core.http"
local look = require "cluster.observe.observe"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local trace = require "testing.trace"
local turns = require "cluster.reconcile"

describe("trace", function()
	local told = {
		{ { kind = "http", ask = { method = "POST", url = "https://u:p@ec2.test:443/?x", action = "DescribeTags" }, answer = { status = 200, bytes = 12 } },
			"ec2.test:443", "POST https://***@ec2.test:443/?x DescribeTags: 200, 12 bytes, 5 ms" },
		{ { kind = "http", ask = { method = "GET", url = "http://a/x" }, answer = { code = "timeout", message = "no answer" } },
			"a", "GET http://a/x: timeout, no answer, 5 ms" },
		{ { kind = "etcd", ask = { peer_url = "http://a:2380" }, answer = { verdict = "quorum", message = "" } },
			"a:2380", "etcd http://a:2380: quorum, 5 ms" },
		{ { kind = "etcd", ask = { client_url = "http://a:2379", peer_url = "http://a:2380" }, answer = {} }, "a:2380", "etcd http://a:2380: ok, 5 ms" },
		{ { kind = "dns", ask = { name = "a.test" }, answer = {} }, "DNS", "dns a.test: ok, 5 ms" },
		{ { kind = "dns", ask = { server = "10.0.0.53" }, answer = {} }, "DNS", "dns 10.0.0.53: ok, 5 ms" },
		{ { kind = "command", ask = { command = { "/usr/bin/aws", "x" } }, answer = { signal = "KILL" } }, "aws", "command /usr/bin/aws x: KILL, 5 ms" },
	}
	for _, case in ipairs(told) do
		it("has a row and words for " .. case[3], function()
			case[1].began, case[1].ended = 1, 1.005
			assert.same({ case[2], case[3] }, { trace.host(case[1]), trace.told(case[1]) })
		end)
	end

	local here
	before_each(function() here = scratch.new() end)
	after_each(function()
		exchanges.restore()
		here:remove()
	end)

	local function does(module, name, f)
		exchanges.before(module, name, function() return f end)
	end

	-- The title, the rows, and the words and the kind of each bar of what is drawn while f works.
	local function drawn(f)
		local over = trace.start(here:path "t.svg", "run p.lua")
		f()
		over(3)
		local text, rows, bars = assert(fs.read(here:path "t.svg")), {}, {}
		for name in text:gmatch '<text x="12"[^>]*><title>([^<]*)' do rows[#rows + 1] = name end
		for words, fill in text:gmatch '<g><title>([^<]*)</title>\n<rect [^>]*fill="([^"]*)"' do
			bars[#bars + 1] = words:gsub(", %d+ ms", "") .. ": " .. text:match('height="12" fill="' .. fill .. '"/>\n<text [^>]*>(%l+)<')
		end
		return text:match 'font%-size="15"[^>]*>([^<]*)', rows, bars
	end

	it("draws looks, changes and waits, and below them whom they asked, in the order in which that began", function()
		does(http, "request", function() return { status = 200, body = "" } end)
		does(look, "look", function()
			http.request { url = "http://a/x" }
			return { turn = 3 }
		end)
		does(turns, "step", function() return true end)
		does(turns, "pause", function() end)
		local title, rows, bars = drawn(function()
			assert.equal(3, look.look().turn)
			turns.step({}, { action = "remove" })
			turns.pause()
		end)
		assert.matches("^run p%.lua, [%d: -]+ UTC, 0%.0 s, exit 3$", title)
		assert.same({ "this node", "changes", "a" }, rows)
		assert.same({ "begin: wait", "begin: wait", "pass 3: probe", "GET http://a/x: 200, 0 bytes: response", "remove: change", "wait: wait" }, bars)
	end)

	it("tells failures from answers", function()
		local answer
		does(http, "request", function() return table.unpack(answer) end)
		does(proc, "run", function() return { status = answer, stdout = "" } end)
		local _, rows, bars = drawn(function()
			for _, given in ipairs { { { status = 400, body = "" } }, { nil, "no route", "network" } } do
				answer = given
				http.request { url = "http://a/x" }
			end
			for status = 0, 1 do
				answer = status
				proc.run { "aws" }
			end
		end)
		assert.same({ "this node", "a", "aws" }, rows)
		assert.same({ "GET http://a/x: 400, 0 bytes: failure", "GET http://a/x: network, no route: failure", "command aws: 0, 0 bytes: response",
			"command aws: 1, 0 bytes: failure" }, { table.unpack(bars, 3) })
	end)
end)
