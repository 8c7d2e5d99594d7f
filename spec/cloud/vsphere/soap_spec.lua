-- A session with a vCenter or an ESXi host: what it says of faults and strangers, and that it always ends.
-- SPDX-License-Identifier: MIT
local fake = require "spec.cloud.aws.fake"
local farewell = require "util.cleanup"
local fresh = require "spec.support.fresh"
local log = require "core.log"
local scratch = require "spec.support.scratch"

local function body(text) return "<Envelope><Body>" .. text .. "</Body></Envelope>" end
local function fault(name, detail)
	return body(("<Fault><faultstring>no</faultstring><detail><%sFault>%s</%sFault></detail></Fault>"):format(name, detail or "", name))
end

describe("a vSphere session", function()
	local asked, says, host, last

	-- `says` holds what a method is answered: a body, or a whole response.
	local function request(o)
		local method = o.body:match "<Body><(%a+)" or o.body:match "<e:Body><(%a+)"
		asked[#asked + 1], last = method .. " " .. o.body:match ">([^<]*)</_this>", o
		if says.silent then return nil, "no route", "unreachable" end
		if says.tls and o.tls.thumbprint ~= "AB:CD" then return nil, "its certificate is not trusted; thumbprint AB:CD", "tls", "AB:CD" end
		local answer = says[method]
		if host and method == "Login" and not o.body:find "ha%-sessionmgr" then answer = fault "ManagedObjectNotFound" end
		if type(answer) == "table" then return answer end
		return { status = 200, headers = { ["set-cookie"] = 'vmware_soap_session="s3cret"; Path=/' }, body = answer or body(("<%sResponse/>"):format(method)) }
	end

	before_each(function() asked, says, host = {}, {}, false end)

	-- What is said from here to the end of a session.
	local function parting(session)
		return (scratch.logged(function()
			session:close()
			farewell.wait()
		end))
	end

	local function open(more)
		local soap = fresh("cloud.vsphere.soap", { ["core.http"] = { request = request, hold = function()
			return setmetatable({}, { __close = function() end })
		end } })
		local o = { url = "https://vc/sdk", user = "u", login = "p<&", timeout = 5, tls = {} }
		for key, value in pairs(more or {}) do o[key] = value end
		return soap.open(o)
	end

	it("begins with a login and ends with a logout", function()
		local session = open { tls = { ca = "/ca" } }
		assert.is_true(session:begin())
		assert.same({ ca = "/ca" }, last.tls)
		assert.truthy(last.body:find("<userName>u</userName><password>p&lt;&amp;</password>", 1, true), last.body)
		assert.equal("[secret]", log.redact "s3cret")
		assert(session:call({ type = "Folder", id = "group-v3" }, "Rename", "<newName>x</newName>"))
		assert.truthy(last.body:find('<_this type="Folder">group-v3</_this><newName>x</newName></Rename>', 1, true), last.body)
		assert.same({ 'vmware_soap_session="s3cret"', '"urn:vim25/6.5"', true, true, 5 },
			{ last.headers.Cookie, last.headers.SOAPAction, last.keep, last.proxy, last.timeout })
		assert(session:call("propertyCollector", "Read"))
		assert.same({}, parting(session))
		assert.same({ "Login SessionManager", "Rename group-v3", "Read propertyCollector", "Logout SessionManager" }, asked)
		assert.is_true(session.closed)
	end)

	it("ends with the process, if not before", function()
		assert.is_true(open():begin())
		farewell.wait()
		assert.equal("Logout SessionManager", asked[2])
	end)

	it("says that it stays open, unless the server has ended it", function()
		for name, lines in pairs { NotAuthenticated = {},
			RequestCanceled = { "warn: vsphere: cannot log out: https://vc/sdk: Logout failed: no. The session stays open until it expires" } } do
			says.Logout = fault(name)
			local session = open()
			assert.is_true(session:begin())
			assert.same(lines, parting(session))
		end
	end)

	it("names the proxy through which there is no way", function()
		says.silent = true
		local restore = fake.environment { https_proxy = "http://proxy:3128" }
		local session = open()
		local told = { session:begin() }
		restore()
		session:close()
		assert.same({ nil, "no route (https_proxy is http://proxy:3128)", "unreachable" }, told)
		assert.equal(1, #asked)
	end)

	it("learns how a host without a vCenter calls its objects", function()
		host = true
		says.RetrieveServiceContent = body "<RetrieveServiceContentResponse><returnval><sessionManager>ha-sessionmgr</sessionManager>"
			:gsub("</Body></Envelope>$", "<rootFolder>ha-folder-root</rootFolder><propertyCollector>ha-property-collector</propertyCollector>"
				.. "</returnval></RetrieveServiceContentResponse>%0")
		local session = open()
		assert.is_true(session:begin())
		assert.equal("ha-folder-root", session.content.rootFolder)
		session:call("propertyCollector", "Read")
		assert.equal("Read ha-property-collector", table.remove(asked))
		session:close()
		farewell.wait()
		assert.same({ "Login SessionManager", "RetrieveServiceContent ServiceInstance", "Login ha-sessionmgr", "Logout ha-sessionmgr" }, asked)
	end)

	for what, case in pairs {
		["a password that is wrong"] = { fault "InvalidLogin", "auth",
			"u cannot log in: incorrect or expired password, or locked account. The login is " .. require "util.login_lockout".WORDS },
		["a privilege that is missing"] = { fault("NoPermission", "<privilegeId>System.View</privilegeId>"), "denied", "lacks the privilege System.View" },
		["two privileges that are missing"] = { fault("NoPermission", "<privilegeId>System.View</privilegeId><missingPrivileges><privilegeIds>Global.Tag"
			.. "</privilegeIds><privilegeIds>System.Read</privilegeIds></missingPrivileges>"), "denied", "lacks the privilege System.View, Global.Tag, System.Read" },
		["a privilege without a name"] = { fault "NoPermission", "denied", "lacks the privilege that this call requires" },
		["too many sessions"] = { fault "TooManyConcurrentLogins", "throttled", "Login failed: no" },
		["a host that is silent"] = { fault "HostNotReachable", "http", "Login failed: no" },
		["a host that does not answer the vCenter"] = { fault "HostCommunication", "http", "Login failed: no" },
		["a request that was called off"] = { fault "RequestCanceled", "http", "Login failed: no" },
		["a fault without words"] = { body "<Fault><faultstring/><detail><NotSupportedFault/></detail></Fault>", "usage", "Login failed: NotSupported" },
		["a fault that is not known"] = { body "<Fault><faultstring/></Fault>", "usage", "the server gave no reason" },
		["a page instead of an answer"] = { "<html>busy</html>", "parse", "(response: <html>busy</html>)" },
		["another answer"] = { body "<Other/>", "parse", "the response has no LoginResponse element" },
		["a server that boots"] = { { status = 503, headers = {}, body = "wait" }, "http",
			"status 503; check that the vSphere API is running at this URL (response: wait)" },
		["a server that is asked too often"] = { { status = 429, headers = { ["retry-after"] = "7" }, body = "" }, "throttled", "status 429", 7 },
	} do
		it("tells of " .. what, function()
			says.Login = case[1]
			local session = open()
			local ok, why, code = session:begin()
			assert.same({ nil, case[2] }, { ok, code })
			assert.matches(case[3], why, 1, true)
			assert.equal(case[4], session.busy)
			session:close()
			farewell.wait()
			assert.same({ "Login SessionManager" }, asked)
		end)
	end

	it("knows the name of the last fault", function()
		says.Rename = fault "NotAuthenticated"
		local session = open()
		assert.is_true(session:begin())
		local _, why, code, name = session:call({ type = "Folder", id = "f" }, "Rename")
		assert.same({ "https://vc/sdk: Rename failed: no", "auth", "NotAuthenticated", "NotAuthenticated" }, { why, code, name, session.fault })
		parting(session)
	end)

	it("takes a certificate that nobody vouches for only where it was named", function()
		says.tls = true
		local session = open()
		assert.matches("verify this SHA%-256 value and set it as `thumbprint`: AB:CD", select(2, session:begin()))
		session:close()
		session = open { thumbprint = "00:11" }
		assert.matches("not trusted and does not match the provider option `thumbprint`%. .*: AB:CD", select(2, session:begin()))
		session:close()
		session = open { thumbprint = "AB:CD" }
		assert.is_true(session:begin())
		assert(session:call("searchIndex", "Find")) -- and from then on is not asked for another
		assert.same({ { thumbprint = "AB:CD" }, "Login SessionManager", "Find SearchIndex" }, { last.tls, asked[#asked - 1], asked[#asked] })
		session:close()
		farewell.wait()
		session = open { tls = { verify = false } }
		assert.same({ nil, "its certificate is not trusted; thumbprint AB:CD", "tls" }, { session:begin() })
		session:close()
	end)
end)
