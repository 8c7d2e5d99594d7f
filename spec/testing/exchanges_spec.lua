-- What is heard of each exchange with the outside, and what is answered in its place.
-- SPDX-License-Identifier: MIT
local dns = require "core.dns"
local etcd = require "core.etcd"
local exchanges = require "testing.exchanges"
local fs = require "core.fs"
local http = require "core.http"
local net = require "core.net"
local proc = require "core.proc"
local task = require "core.task"

describe("exchanges", function()
	local heard

	-- What the outside says from now on, where module[name] asks it.
	local function says(module, name, ...)
		local answer = table.pack(...)
		exchanges.before(module, name, function()
			return function() return table.unpack(answer, 1, answer.n) end
		end)
	end

	-- What is heard as f works, without its times.
	local function watched(f)
		heard = {}
		exchanges.watch(function(one)
			assert.is_true(one.began <= one.ended)
			heard[#heard + 1] = { one.kind, one.ask, one.answer }
		end)
		f()
		return heard
	end

	after_each(exchanges.restore)

	local answered = {
		{ "an answer over HTTP", http, "request", { status = 200, body = "abc" }, { url = "http://a/x" },
			{ "http", { method = "GET", url = "http://a/x" }, { status = 200, bytes = 3, body = "abc" } } },
		{ "a call of AWS", http, "request", { status = 200, body = "" }, { url = "https://ec2/", body = "Version=1&Action=DescribeTags&x=1" },
			{ "http", { method = "POST", url = "https://ec2/", action = "DescribeTags" }, { status = 200, bytes = 0, body = "" } } },
		{ "a command", proc, "run", { status = 0, stdout = "ok" }, { "sh", "-c", "x" },
			{ "command", { command = { "sh", "-c", "x" } }, { status = 0, bytes = 2, body = "ok" } } },
		{ "a file", fs, "read", "text", "/x", { "file", { path = "/x" }, { bytes = 4, body = "text" } } },
		{ "a name", net, "resolve", { "10.0.0.1" }, "a.test", { "dns", { name = "a.test" }, { addresses = { "10.0.0.1" } } } },
		{ "a question to a name server", dns, "query", "message", { name = "a.test", type = "SRV", server = "10.0.0.53" },
			{ "dns", { name = "a.test", type = "SRV", server = "10.0.0.53" }, { bytes = 7 } } },
	}
	for _, case in ipairs(answered) do
		local what, module, name, answer, question, expected = table.unpack(case)
		it("are heard with the question and the answer: " .. what, function()
			says(module, name, answer)
			assert.same({ expected }, watched(function() assert.equal(answer, module[name](question)) end))
		end)
	end

	it("are heard with the reason where there is no answer", function()
		says(http, "request", nil, "no route", "network")
		assert.same({ { "http", { method = "GET", url = "http://a" }, { message = "no route", code = "network" } } }, watched(function()
			assert.same({ nil, "no route", "network" }, { http.request { url = "http://a" } })
		end))
	end)

	it("are heard as cancelled when nobody waits any more", function()
		exchanges.before(http, "request", function()
			return function() task.event():wait() end
		end)
		watched(function()
			local asking = task.spawn(function() http.request { url = "http://a" } end)
			task.sleep(0)
			asking:cancel()
			task.sleep(0)
		end)
		assert.same({ { "http", { method = "GET", url = "http://a" }, { message = "request cancelled", code = "cancelled" } } }, heard)
	end)

	it("with etcd's members are one for each member", function()
		says(etcd, "probe", { { key = "a", client_url = "http://a:2379", verdict = "quorum", why = "" }, { key = "b", why = "refused", code = "refused" } })
		assert.same({
			{ "etcd", { peer_url = "http://a:2380", client_url = "http://a:2379" }, { verdict = "quorum", message = "" } },
			{ "etcd", { peer_url = "http://b:2380" }, { message = "refused", code = "refused" } },
		}, watched(function() etcd.probe { targets = { { key = "a", peer_url = "http://a:2380" }, { key = "b", peer_url = "http://b:2380" } } } end))
	end)

	it("with a file are heard when it reads otherwise than before", function()
		local text = "one"
		exchanges.before(fs, "read", function()
			return function() return text end
		end)
		watched(function()
			fs.read "/x"
			fs.read "/x"
			text = "two"
			fs.read "/x"
		end)
		assert.same({ "one", "two" }, { heard[1][3].body, heard[2][3].body })
		assert.equal(2, #heard)
	end)

	it("fail in a replay, but for those with files", function()
		exchanges.silence "nobody is asked"
		assert.same({ nil, "nobody is asked", "missing" }, { http.request { url = "http://a" } })
		assert.same({}, etcd.probe { targets = {} })
		assert.is_string(fs.read "/proc/self/stat")
	end)

	it("are told of by nobody once all stands where it stood", function()
		local request, read = http.request, fs.read
		watched(function() end)
		exchanges.silence "nobody is asked"
		exchanges.restore()
		assert.same({ request, read }, { http.request, fs.read })
	end)

	it("with this machine are known as the policy's while it works, and not those of others", function()
		local known = {}
		local at_work = exchanges.local_reads(function(what, key) known[#known + 1] = what .. " " .. key end)
		assert.is_false(at_work())
		fs.stat "/"
		task.pure("a policy", 5, function()
			fs.stat "/"
			fs.stat("/proc", { follow = true })
			fs.stat "/nowhere"
			os.getenv "PATH"
			assert(at_work())
		end)
		assert.same({ "stat /", "stat /proc/.", "getenv PATH" }, known)
	end)
end)
