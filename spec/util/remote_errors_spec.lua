-- What messages say of a proxy, or of somebody else who answered in a server's place.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local remote = require "util.remote_errors"

describe("remote", function()
	it("shows the beginning of an answer: one line, without secrets, and UTF-8 in any case", function()
		log.secret "hush-hush"
		local long = ("x"):rep(200)
		for text, shown in pairs {
			["a\r\n\tb \27c"] = "a b c", ["it is hush-hush"] = "it is [secret]", ["gr\u{fc}n"] = "gr\u{fc}n", ["gr\xfcn"] = "gr?n",
			[long] = long, [long .. "y"] = long .. "...", [("x"):rep(199) .. "\u{fc}"] = ("x"):rep(199) .. "?...",
		} do
			assert.equal(shown, remote.excerpt(text))
		end
	end)

	local getenv, env = os.getenv, nil
	before_each(function()
		env = {}
		os.getenv = function(name) return env[name] end -- luacheck: ignore
	end)
	after_each(function() os.getenv = getenv end) -- luacheck: ignore

	it("takes an empty variable for one that is not set, as libcurl does", function()
		env.https_proxy, env.no_proxy, env.NO_PROXY = "http://me:hush@10.0.0.1:3128", "", "amazonaws.com"
		assert.is_nil(remote.proxy "https://ec2.eu-west-1.amazonaws.com")
		env.NO_PROXY = ""
		assert.equal("https_proxy is http://10.0.0.1:3128", remote.proxy "https://ec2.eu-west-1.amazonaws.com")
		env.https_proxy, env.HTTPS_PROXY = "", "10.0.0.2:3128"
		assert.equal("HTTPS_PROXY is 10.0.0.2:3128", remote.proxy "https://ec2.eu-west-1.amazonaws.com")
	end)

	it("knows which proxy libcurl takes", function()
		local HOST <const> = "ec2.eu-west-1.amazonaws.com"
		local cases = {
			{ "https", { https_proxy = "a:1", all_proxy = "b:1" }, "https_proxy is a:1" }, { "https", { ALL_PROXY = "b:1" }, "ALL_PROXY is b:1" },
			{ "https", { http_proxy = "a:1" } }, { "http", { https_proxy = "a:1", HTTP_PROXY = "a:1" } },
			{ "http", { http_proxy = "socks5h://a:1" }, "http_proxy is socks5h://a:1" }, { "http", { all_proxy = "b:1" }, "all_proxy is b:1" },
			{ "http", { http_proxy = "a:1", no_proxy = "*" } }, { "http", { http_proxy = "a:1", no_proxy = "b.example, .amazonaws.com" } },
			{ "http", { http_proxy = "a:1", no_proxy = HOST } }, { "http", { http_proxy = "a:1", no_proxy = "b.example" }, "http_proxy is a:1" },
		}
		for i, case in ipairs(cases) do
			env = case[2]
			assert.equal(case[3], remote.proxy(("%s://%s:443/x"):format(case[1], HOST)), i)
		end
	end)

	it("names the proxy that wants a login, and the host that an answer redirects to", function()
		env.http_proxy = "http://me:hush@10.0.0.1:3128"
		local function intruder(status, location)
			return remote.intruder({ status = status, headers = { location = location } }, "http://ec2.example.com/")
		end
		assert.equal("the proxy requires authentication (http_proxy is http://10.0.0.1:3128); put valid credentials in the proxy URL",
			intruder(407))
		assert.equal("the response redirects to login.example.com, which is not followed; check the endpoint URL",
			intruder(302, "https://me:hush@login.example.com/page?token=hush"))
		for _, other in ipairs { { 302 }, { 302, "/page" }, { 200, "http://h/" }, { 403 } } do
			assert.is_nil(intruder(table.unpack(other)))
		end
	end)
end)
