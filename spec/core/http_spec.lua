-- core.http: responses, and each way of not getting one with its code and its words.
-- SPDX-License-Identifier: MIT
local fs, http, proc = require "core.fs", require "core.http", require "core.proc"
local task = require "core.task"
local listener = dofile "spec/core/listener.lua"

describe("http.request", function()
	local directory, close, no_leak
	local base = "http://127.44.6.1:8000"
	local agent = "etcd-bootstrap/" .. proc.version()

	setup(function()
		directory = listener.directory()
		listener.certificates(directory, "ours", { server = "IP:127.44.6.20" })
		local ports = { {
			address = "127.44.6.1", port = 8000, kind = "pages", pages = {
				["/"] = { 200, "hello", { ["X-One"] = "1", ["Content-Type"] = "text/plain" } },
				["/empty"] = { 204, "" }, ["/away"] = { 302, "", { Location = base .. "/" } },
				["/big"] = { 200, ("x"):rep(5000) }, ["/broken"] = { 503, "no" },
			},
		} }
		for i, kind in ipairs { "cut", "huge", "drip", "reset", "silent", "close", "noise", "hole" } do
			ports[#ports + 1] = { address = "127.44.6.1", port = 8000 + i, kind = kind }
		end
		ports[#ports + 1] = { address = "127.44.6.1", port = 8009, kind = "echo" }
		ports[#ports + 1] = { address = "127.44.6.1", port = 8010, kind = "caller" }
		ports[#ports + 1] = { address = "127.44.6.1", port = 8011, kind = "large" }
		ports[#ports + 1] = { address = "127.44.6.1", port = 8021, kind = "grpc" }
		local tls = { cert = directory .. "/server.crt", key = directory .. "/server.key" }
		ports[#ports + 1] = { address = "127.44.6.20", port = 8443, kind = "pages", tls = tls,
			pages = { ["/"] = { 200, "secret" } } }
		ports[#ports + 1] = { address = "127.44.6.20", port = 8444, kind = "reset", tls = tls }
		ports[#ports + 1] = { address = "127.44.6.20", port = 8445, kind = "close", tls = tls }
		ports[#ports + 1] = { address = "127.44.6.20", port = 8446, kind = "forgetful", tls = tls }
		ports[#ports + 1] = { address = "127.44.6.20", port = 8447, kind = "forgetful" }
		ports[#ports + 1] = { address = "127.44.6.1", port = 8022, kind = "proxy", to = { "127.44.6.20", 8443 },
			log = directory .. "/connect" }
		close = listener.open(directory, ports)
	end)
	teardown(function()
		close()
		listener.forget(directory)
	end)
	before_each(function() no_leak = listener.watch_leaks() end)
	after_each(function() no_leak() end)

	-- The port of the connection that a request came on.
	local function caller(o)
		o.url = "http://127.44.6.1:8010/"
		return assert(http.request(o)).body
	end

	it("reuses a connection only for requests that say so, and only as long as it is held", function()
		local first
		do
			local _ <close> = http.hold()
			first = caller { keep = true }
			assert.equal(first, caller { keep = true })
			assert.equal(first, caller { keep = true, method = "POST", body = "x" })
			assert.not_equal(first, caller {})
			assert.equal(first, caller { keep = true })
		end
		assert.not_equal(first, caller { keep = true })
	end)

	for scheme, port in pairs { https = 8446, http = 8447 } do
		for _, option in ipairs { "keep", "once" } do
			it(("explains a timeout on a reused connection, with `%s` over %s"):format(option, scheme), function()
				local url, tls = ("%s://127.44.6.20:%d/"):format(scheme, port), { verify = false }
				local _ <close> = http.hold()
				assert(http.request { url = url, tls = tls, keep = true })
				local _, message, code, detail = http.request { url = url .. "hang", tls = tls, timeout = 0.3, [option] = true }
				assert.matches("connected, but no response within", message)
				assert.same({ "timeout", "connected" }, { code, detail })
			end)
		end

		it("never repeats a request with `once`, nor reports its loss as a refusal, over " .. scheme, function()
			local function post(path, option)
				return http.request { url = ("%s://127.44.6.20:%d%s"):format(scheme, port, path), body = "x",
					tls = { verify = false }, connect_timeout = 60, timeout = 60, [option] = true }
			end
			local function lose(path)
				assert(post("/", "keep"))
				local response, message, code = post(path, "once")
				assert.same({ nil, "http" }, { response, code })
				assert.matches("closed without a response", message)
				assert.equal(scheme == "http", message:find "should begin with https" ~= nil)
			end
			local _ <close> = http.hold()
			listener.until_true("a reused connection", function() -- a stalled test lets it grow too old
				http.disconnect()
				return assert(post("/", "keep")).body == assert(post("/", "once")).body
			end)

			lose "/lose"
			assert.equal("1", assert(post("/count", "keep")).body)
			local other = task.spawn(post, "/", "keep") -- libcurl would repeat it on a second idle connection
			assert(post("/", "keep"))
			assert(other:join())
			lose "/lose"
			assert.equal("2", assert(post("/count", "keep")).body)

			lose "/die"
			http.disconnect()
			assert.equal("refused", select(3, post("/", "once")))
		end)
	end

	it("asks on a connection of its own while another transfer is under way", function()
		local slow = task.spawn(http.request, { url = "http://127.44.6.1:8005/", timeout = 5 })
		local first = caller {}
		assert.not_equal(first, caller { method = "POST", body = "a change" })
		slow:cancel()
		slow:join()
	end)

	it("connects to a Unix socket, whatever the length of its path", function()
		local long = directory .. "/" .. ("d"):rep(120)
		assert(fs.mkdir(long))
		local server <close> = assert(proc.spawn { "python3", "-c", [[
import http.server, socketserver
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self): self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nlocal")
socketserver.UnixStreamServer("socket", Handler).serve_forever()]], dir = long })
		local function get(socket) return http.request { url = base .. "/", socket = socket } end
		assert.equal("local", listener.until_true("the socket", function() return get(long .. "/socket") end).body)
		assert(fs.rename(long .. "/socket", directory .. "/socket"))
		assert.equal("local", assert(get(directory .. "/socket")).body)
		assert.is_nil(get(long .. "/socket"))
		assert.is_nil(get(directory .. "/missing"))
		assert.error_matches(function() http.request { url = base, socket = "socket", keep = true } end, "cannot be combined")
		server:kill "KILL"
		server:wait()
	end)

	it("connects to another address than a name stands for, the latest that it was told", function()
		for _, address in ipairs { "127.44.6.9", "127.44.6.1", "127.44.6.1" } do http.lead("led.invalid", 8000, address) end
		assert.equal("hello", assert(http.request { url = "http://LED.invalid:8000/" }).body)
		assert.equal("dns", select(3, http.request { url = "http://led.invalid:8001/" }))
	end)

	it("goes by the name again after an empty address", function()
		http.lead("127.44.6.1", 8000, "127.44.6.9")
		assert.equal("refused", select(3, http.request { url = "http://127.44.6.1:8000/" }))
		http.lead("127.44.6.1", 8000, "")
		assert.equal("hello", assert(http.request { url = "http://127.44.6.1:8000/" }).body)
	end)

	it("lets what is held go with the task that holds it", function()
		local holder = task.spawn(function()
			local _ <close> = http.hold()
			caller { keep = true }
			task.sleep(60)
		end)
		caller {}
		holder:cancel()
		holder:join()
	end)

	it("returns status, headers in lower case and body", function()
		local r = assert(http.request { url = base .. "/" })
		assert.same({ 200, "hello", "1" }, { r.status, r.body, r.headers["x-one"] })
		assert.same({ 204, "" }, (function(x) return { x.status, x.body } end)(assert(http.request { url = base .. "/empty" })))
	end)

	it("takes 4xx, 5xx and redirects as responses", function()
		for path, status in pairs { ["/broken"] = 503, ["/none"] = 404, ["/away"] = 302 } do
			assert.equal(status, assert(http.request { url = base .. path }).status)
		end
	end)

	it("sends method, headers and body", function()
		local r = assert(http.request { url = base .. "/", method = "PUT", headers = { ["X-A"] = "" }, body = "a\0b" })
		assert.equal(200, r.status)
		assert.equal("", assert(http.request { url = base .. "/", method = "HEAD" }).body)
	end)

	it("adds only Host, User-Agent, Accept and Content-Length to a request", function()
		local function sent(o)
			o.url = "http://127.44.6.1:8009/x"
			return assert(http.request(o)).body
		end
		local head = " /x HTTP/1.1\r\nHost: 127.44.6.1:8009\r\nUser-Agent: " .. agent .. "\r\nAccept: */*\r\n"
		assert.equal("GET" .. head .. "\r\n", sent {})
		for _, method in ipairs { "PUT", "POST" } do
			assert.equal(method .. head .. "Content-Length: 0\r\n\r\n", sent { method = method })
		end
		local large = ("x"):rep(3 << 20)
		assert.equal("PUT" .. head .. "Content-Length: 3145728\r\n\r\n" .. large, sent { method = "PUT", body = large })
		assert.equal("POST" .. head .. "X: 1\r\nX: 2\r\nContent-Length: 1\r\n\r\ny", sent { body = "y", headers = { X = { "1", "2" } } })
	end)

	local function agents(head)
		local list = {}
		for value in head:lower():gmatch "\nuser%-agent: ?([^\r]*)" do list[#list + 1] = value end
		return list
	end

	it("sends only the script's User-Agent, in any letter case, and none for an empty list", function()
		for _, name in ipairs { "User-Agent", "user-agent", "USER-AGENT" } do
			for value, expected in pairs { mine = { "mine" }, [""] = { "" }, [{}] = {} } do
				local response = assert(http.request { url = "http://127.44.6.1:8009/", headers = { [name] = value } })
				assert.same(expected, agents(response.body))
			end
		end
	end)

	it("sends the request's User-Agent to a proxy with CONNECT", function()
		local script = directory .. "/connect.lua"
		assert(fs.write(script, [[assert(require "core.http".request { url = "https://other.test/", proxy = true,
			headers = { ["user-AGENT"] = arg[1] }, tls = { verify = false }, connect_timeout = 60, timeout = 60 })]]))
		for _, own in ipairs { false, "mine" } do
			local done = assert(proc.run { listener.binary(), "lua", script, own or nil,
				env = { https_proxy = "http://127.44.6.1:8022", no_proxy = "x.example" } })
			assert.equal(0, done.status, done.stderr)
			assert.same({ own or agent }, agents(fs.read(directory .. "/connect")))
		end
	end)

	local failures = {
		{ "a refused connection", { url = "http://127.44.6.9:1/" }, "refused", "connection refused" },
		{ "a black hole", { url = "http://127.44.6.1:8008/", connect_timeout = 0.2 }, "timeout", "connection timed out after" },
		{ "silence", { url = "http://127.44.6.1:8005/", timeout = 1 }, "timeout", "connected, but no response within" },
		{ "a drip", { url = "http://127.44.6.1:8003/", timeout = 2 }, "timeout", "not complete within" },
		{ "a cut body", { url = "http://127.44.6.1:8001/" }, "http", "truncated after 10 bytes" },
		{ "a body without end", { url = "http://127.44.6.1:8002/", limit = 70000 }, "http", "larger than 70000 bytes" },
		{ "a body over the limit", { url = base .. "/big", limit = 4999 }, "http", "larger than 4999 bytes" },
		{ "a reset", { url = "http://127.44.6.1:8004/" }, "http", "was reset" },
		{ "a close", { url = "http://127.44.6.1:8006/" }, "http", "closed without a response" },
		{ "a reset in the place of TLS", { url = "https://127.44.6.1:8004/", timeout = 5 }, "tls", "the server closed the connection during the TLS handshake" },
		{ "a close in the place of TLS", { url = "https://127.44.6.1:8006/", timeout = 5 }, "tls", "the server closed the connection during the TLS handshake" },
		{ "noise", { url = "http://127.44.6.1:8007/" }, "http", "is not HTTP" },
		{ "an unknown name", { url = "http://nowhere.invalid/" }, "dns", "nowhere.invalid" },
		{ "another protocol", { url = "file:///etc/passwd" }, "usage", "only http and https" },
		{ "no URL", { url = "http://" }, "usage", "malformed URL" },
		{ "an unknown authority", { url = "https://127.44.6.20:8443/" }, "tls", "not trusted" },
		{ "a missing authority file", { url = "https://127.44.6.20:8443/", tls = { ca = "/nowhere.crt" } }, "tls", "/nowhere.crt" },
		{ "a user and a password", { url = "http://me:hush@127.44.6.9:1/x" }, "refused", "^http://127.44.6.9:1/x: " },
	}
	for _, case in ipairs(failures) do
		it("explains " .. case[1], function()
			local r, message, code = http.request(case[2])
			assert.is_nil(r)
			assert.matches(case[4], message)
			assert.equal(case[3], code)
			assert.is_nil(message:find("hush", 1, true))
		end)
	end

	it("names the same timeout if this process notices it late, so that a warning is not repeated", function()
		local request = task.spawn(http.request, { url = "http://127.44.6.1:8005/", timeout = 1 })
		task.sleep(0.3)
		os.execute "sleep 1.5" -- blocks the event loop, as a lack of CPU time does
		assert.matches("no response within 1 s", (select(2, request:join())))
	end)

	it("trusts the given authority, or nobody's when told not to verify", function()
		for _, tls in ipairs { { ca = directory .. "/ours.crt" }, { verify = false } } do
			assert.equal("secret", assert(http.request { url = "https://127.44.6.20:8443/", tls = tls }).body)
		end
	end)

	it("takes the one certificate whose thumbprint is given, and tells that of another", function()
		local function ask(thumbprint)
			return http.request { url = "https://127.44.6.20:8443/", tls = { thumbprint = thumbprint } }
		end
		local prints = {}
		for i, kind in ipairs { "sha1", "sha256" } do
			local command = "openssl x509 -noout -fingerprint -%s -in %s/server.crt"
			prints[i] = assert(proc.run { "sh", "-c", command:format(kind, directory) }).stdout:match "=(%S+)"
			assert.equal("secret", assert(ask(prints[i])).body)
			assert.equal("secret", assert(ask(prints[i]:lower())).body)
		end
		for _, wrong in ipairs { "", "AA", prints[2]:sub(1, -2), prints[1] .. ":00" } do
			local _, message, code = ask(wrong)
			assert.equal("tls", code)
			assert.truthy(message:find("got SHA-256 thumbprint " .. prints[2], 1, true), message)
		end
	end)

	it("finds the authority among others, also of the same name, or the certificate itself", function()
		local function content(name) return assert(fs.read(directory .. "/" .. name)) end
		os.execute(("cp %s/ours.crt %s/true.crt"):format(directory, directory))
		listener.certificates(directory, "another", {})
		os.execute(("openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=ours -keyout %s/x.key -out %s/twin.crt 2>/dev/null")
			:format(directory, directory))
		local ours, others = content "true.crt", content "twin.crt" .. content "another.crt"
		local key = content "server.key"
		local files = {
			{ others .. ours .. ours, true }, { ours .. others, true }, { key .. "a remark\n" .. ours, true }, { content "server.crt", true },
			{ others, "not trusted" }, { key, "cannot load CA certificates" }, { "", "cannot load CA certificates" },
			{ ours .. others:sub(1, -40), "cannot load CA certificates" },
			{ ours:gsub("MII", "AII"), "cannot load CA certificates" },
		}
		for i, case in ipairs(files) do
			assert(fs.write(directory .. "/bundle.crt", case[1]))
			local r, why = http.request { url = "https://127.44.6.20:8443/", tls = { ca = directory .. "/bundle.crt" } }
			assert.truthy(r and case[2] == true or why and why:find(tostring(case[2]), 1, true), i .. ": " .. tostring(why))
		end
	end)

	it("parses each CA file once during a hold, however many connections are made", function()
		local script, trace = directory .. "/connections.lua", directory .. "/trace"
		assert(fs.write(script, [[
			local http = require "core.http"
			local _ <close> = http.hold()
			for i = 1, 6 do
				for _, ca in ipairs(arg) do
					assert(http.request { url = "https://127.44.6.20:8443/", tls = { ca = ca }, keep = i % 2 == 0 })
				end
			end
		]]))
		local r = assert(proc.run { "strace", "-o", trace, "-e", "trace=/^open", listener.binary(), "lua", script,
			directory .. "/ours.crt", directory .. "/server.crt", env = { ASAN_OPTIONS = "detect_leaks=0" } })
		assert.equal(0, r.status, r.stderr)
		for _, name in ipairs { "ours%.crt", "server%.crt" } do
			assert.equal(1, select(2, fs.read(trace):gsub(name, "")), name)
		end
	end)

	it("uses a CA file that was replaced during a hold", function()
		listener.certificates(directory, "unrelated", {})
		local _ <close> = http.hold()
		local ca = directory .. "/rotated.crt"
		for _, keep in ipairs { true, false } do
			for _, name in ipairs { "ours", "unrelated", "ours" } do
				assert(fs.write(ca, assert(fs.read(("%s/%s.crt"):format(directory, name)))))
				local r, _, code = http.request { url = "https://127.44.6.20:8443/", tls = { ca = ca }, keep = keep }
				assert.equal(name == "ours" and 200 or "tls", r and r.status or code)
			end
		end
	end)

	it("suspects a refused certificate where a server ends a connection behind the handshake", function()
		for port, how in pairs { [8444] = "reset", [8445] = "closed without a response" } do
			local tls = { verify = false }
			local function why()
				return select(2, http.request { url = ("https://127.44.6.20:%d/"):format(port), tls = tls })
			end
			assert.matches(how .. "; check whether the server requires a client certificate", why(), 1, true)
			tls.cert, tls.key = directory .. "/server.crt", directory .. "/server.key"
			assert.matches(how .. "; the server may have refused this node's certificate", why(), 1, true)
		end
	end)

	it("names the file of a key that has a password, and asks nobody", function()
		os.execute(("openssl rsa -aes128 -passout pass:x -in %s/server.key -out %s/locked.key 2>/dev/null"):format(directory, directory))
		local _, message, code = http.request { url = "https://127.44.6.20:8443/", tls = {
			verify = false, cert = directory .. "/server.crt", key = directory .. "/locked.key" } }
		assert.equal("tls", code)
		assert.matches("locked.key", message, 1, true)
	end)

	it("says that a certificate's file is gone, as after a renewal that failed", function()
		local _, message = http.request { url = "https://127.44.6.20:8443/", tls = {
			verify = false, cert = directory .. "/gone.crt", key = directory .. "/server.key" } }
		assert.matches("server.key: No such file or directory$", message)
	end)

	it("tells OpenSSL's reason in words, which are loaded by then", function()
		local _, message = http.request { url = "https://127.44.6.20:8443/", tls = {
			verify = false, cert = directory .. "/server.key", key = directory .. "/server.key" } }
		assert.matches("server.key: no start line$", message)
	end)

	it("gives a body as it comes, holds it back from a slow reader, and tells what cut it", function()
		local stream <close> = http.open { url = "http://127.44.6.1:8011/", timeout = 5 }
		local parts, total, most = 0, 0, 0
		while true do
			local bytes, status = assert(stream:read())
			assert.equal(200, status)
			if bytes == "" then break end
			parts, total, most = parts + 1, total + #bytes, math.max(most, #bytes)
			if parts == 2 then task.sleep(0.05) end
		end
		assert.equal(8 << 20, total)
		assert.is_true(parts > 8 and most < 1 << 20)
		assert.equal("", (stream:read()))

		local cut <close> = http.open { url = "http://127.44.6.1:8001/" }
		local bytes, why, code
		repeat bytes, why, code = cut:read() until not bytes or bytes == ""
		assert.same({ nil, "http" }, { bytes, code })
		assert.matches("127.44.6.1:8001/: response truncated after 10 bytes", why, 1, true)
	end)

	it("sees the end of an HTTP/2 stream that came with its last data, without waiting for a timer", function()
		for _ = 1, 20 do -- libcurl 7.88 is late only if the data arrives while it waits
			local stream <close> = assert(http.open_http2 { url = "http://127.44.6.1:8021/", body = "request" })
			local size = 0
			repeat size = size + #assert(stream:read()) until size == 20000
			local rest
			local reader = task.spawn(function() rest = stream:read() end)
			for _ = 1, 5 do task.sleep(0) end
			reader:cancel()
			assert.same({ "", "0" }, { rest, stream:headers()["grpc-status"] })
		end
	end)

	it("ends a stream with its reader", function()
		local reader = task.spawn(function()
			local stream <close> = http.open { url = "http://127.44.6.1:8006/" }
			stream:read()
		end)
		task.sleep(0)
		reader:cancel()
		reader:join()
		local stream = http.open { url = base .. "/" }
		stream:close()
		assert.error_matches(function() stream:read() end, "the stream is closed")
	end)

	it("runs many at once", function()
		local tasks = {}
		for i = 1, 50 do tasks[i] = task.spawn(function() return http.request { url = base .. "/" } end) end
		for _, t in ipairs(tasks) do assert.equal("hello", assert(t:join()).body) end
	end)

	it("is cancelled at any moment", function()
		local asking = task.spawn(http.request, { url = "http://127.44.6.1:8005/" })
		task.sleep(0.02)
		asking:cancel()
		assert.equal("cancelled", select(3, asking:join()))
	end)

	it("raises on a caller's bug", function()
		for _, o in ipairs { {}, { url = 1 }, { url = base, headers = { a = 1 } }, { url = base, headers = { ["a\r\nb"] = "c" } },
			{ url = base, headers = { a = "b\nc" } }, { url = base, headers = { a = { "b", 1 } } },
			{ url = base, tls = { cert = "x" } }, { url = base, method = "HEAD", body = "" }, { url = base, proxy = 1 }, { url = base, limit = 0 } } do
			assert.has_error(function() http.request(o) end)
		end
	end)

	it("uses the environment's proxy only when asked, and never on the way to this machine", function()
		local script = directory .. "/proxy.lua"
		assert(fs.write(script, [[
			local http = require "core.http"
			local function status(o) local r, m = http.request(o) return r and r.status or m end
			print(status { url = "http://203.0.113.7/", proxy = true, timeout = 1 })
			print(status { url = "]] .. base .. [[/broken", proxy = true })
			print(status { url = "]] .. base .. [[/broken" })
		]]))
		local done = assert(proc.run { listener.binary(), "lua", script, env = { http_proxy = base, all_proxy = base, no_proxy = "x.example" } })
		assert.equal("404\n503\n503\n", done.stdout, done.stderr)
	end)

	it("takes an empty no_proxy for one that is not set", function()
		local script = directory .. "/no_proxy.lua"
		assert(fs.write(script, [[print((require "core.http".request { url = "http://0.0.0.0:1/", proxy = true, timeout = 1 }))]]))
		for direct, said in pairs { ["0.0.0.0"] = "^nil\n", ["x.example"] = "^table" } do
			local done = assert(proc.run { listener.binary(), "lua", script, env = { http_proxy = base, no_proxy = "", NO_PROXY = direct } })
			assert.matches(said, done.stdout)
		end
	end)
end)
