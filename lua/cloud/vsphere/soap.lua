-- soap.lua - a session with a vCenter, or with an ESXi host that has none: SOAP as the vSphere Web Services
-- API has it since 6.5.  A session counts on the server until its logout, so there always is one, also when
-- the task that opened it is cancelled.
-- SPDX-License-Identifier: MIT
local farewell = require "util.cleanup"
local http = require "core.http"
local lockout = require "util.login_lockout"
local log = require "core.log"
local remote = require "util.remote_errors"
local xml = require "core.xml"

local soap = {}

local Session = {}
Session.__index = Session

local CONNECT = 5 -- seconds for a connection
local PARTING = 5 -- seconds for a logout
local LIMIT = 64 << 20 -- bytes of an answer

-- The objects that every server has, by the names that a vCenter gives them.
local VCENTER = {
	rootFolder = "group-d1", propertyCollector = "propertyCollector", viewManager = "ViewManager",
	sessionManager = "SessionManager", searchIndex = "SearchIndex",
}
local TYPES = {
	rootFolder = "Folder", propertyCollector = "PropertyCollector", viewManager = "ViewManager",
	sessionManager = "SessionManager", searchIndex = "SearchIndex",
}

-- Faults ----------------------------------------------------------------------------------------

local DENIED = { privilegeId = true, missingPrivileges = { { privilegeIds = { true } } } }
local FAULT = { faultstring = true, detail = {
	InvalidLoginFault = {}, NotAuthenticatedFault = {}, NoPermissionFault = DENIED, ManagedObjectNotFoundFault = {},
	InvalidPropertyFault = { name = true }, NotImplementedFault = {}, NotSupportedFault = {}, RequestCanceledFault = {},
	HostCommunicationFault = {}, HostNotReachableFault = {}, TooManyConcurrentLoginsFault = {},
} }

local CODES = {
	InvalidLogin = "auth", NotAuthenticated = "auth", NoPermission = "denied", ManagedObjectNotFound = "missing",
	RequestCanceled = "http", HostCommunication = "http", HostNotReachable = "http", TooManyConcurrentLogins = "throttled",
}

local function privileges(denied)
	local names = { denied.privilegeId }
	for _, entity in ipairs(denied.missingPrivileges) do
		table.move(entity.privilegeIds, 1, #entity.privilegeIds, #names + 1, names)
	end
	return names[1] and table.concat(names, ", ") or "that this call requires"
end

-- What a fault means -> nil, message, code, its name.  An unknown one stays wrong when it is asked again.
local function explain(session, method, fault)
	local name, detail = next(fault.detail or {})
	name = name and name:gsub("Fault$", "")
	session.fault = name
	local why = fault.faultstring ~= "" and fault.faultstring or name
		or "the server gave no reason; check the vSphere server's log"
	if name == "InvalidLogin" then
		return nil, ("%s: %s cannot log in: incorrect or expired password, or locked account. The login is %s")
			:format(session.o.url, session.o.user, lockout.WORDS), CODES[name], name
	elseif name == "NoPermission" then
		why = ("%s lacks the privilege %s; grant this user the Read-only role on the root folder, propagated to children")
			:format(session.o.user, privileges(detail))
	end
	return nil, ("%s: %s failed: %s"):format(session.o.url, method, why), CODES[name] or "usage", name
end

-- Exchanges -------------------------------------------------------------------------------------

local ENVELOPE = '<?xml version="1.0" encoding="UTF-8"?>'
	.. '<e:Envelope xmlns:e="http://schemas.xmlsoap.org/soap/envelope/" '
	.. 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xmlns:xsd="http://www.w3.org/2001/XMLSchema"><e:Body>'
	.. '<%s xmlns="urn:vim25"><_this type="%s">%s</_this>%s</%s></e:Body></e:Envelope>'

-- What came instead of an answer: a vCenter that boots, or somebody in between, sends pages.
local function stranger(session, method, response)
	local code = response.status == 429 and "throttled" or response.status == 200 and "parse" or "http"
	session.busy = tonumber(response.headers["retry-after"])
	local advice = code == "throttled" and "the server is limiting requests, which is usually temporary"
		or "check that the vSphere API is running at this URL"
	local what = response.status == 200 and ("the response has no %sResponse element"):format(method)
		or "status " .. response.status
	local text = response.body ~= "" and (" (response: %s)"):format(remote.excerpt(response.body)) or ""
	return nil, ("%s: %s failed: %s; %s%s"):format(session.o.url, method, what, advice, text), code
end

-- (waits) A request to the server, as http.request takes it.  Its certificate is verified as any other; one that
-- fails may still be the very one that was named.
function Session:request(request)
	local o = self.o
	request.keep, request.proxy, request.connect_timeout, request.limit = true, true, CONNECT, LIMIT
	request.timeout = request.timeout or o.timeout
	request.tls = self.pinned and { thumbprint = o.thumbprint } or o.tls
	local response, why, code = http.request(request)
	if response or code ~= "tls" or self.pinned or o.tls.verify == false then return response, why, code end
	request.tls = { thumbprint = o.thumbprint or "none" }
	local again, problem, kind, seen = http.request(request)
	if again then self.pinned = true end
	if kind ~= "tls" or not seen then return again, problem, kind end
	if o.thumbprint then
		return nil, ("%s: the certificate is not trusted and does not match the provider option `thumbprint`. "
			.. "If it was replaced on purpose, verify this SHA-256 value and update the option: %s")
			:format(o.url, seen), code
	end
	return nil, ("%s. To trust its CA, set the provider option `ca`. "
		.. "To trust only this certificate, verify this SHA-256 value and set it as `thumbprint`: %s"):format(why, seen), code
end

-- (waits) Calls a method of an object -> what the shape names of its answer, the response | nil, message, code, fault
---@param this string|{type: string, id: string}  one of the server's own objects by name, or a reference
---@param method string
---@param body string?  XML; the order of its elements matters
---@param shape Shape?
---@param timeout number?
function Session:call(this, method, body, shape, timeout)
	local kind = TYPES[this] or this.type
	local id = TYPES[this] and self.content[this] or this.id
	local response, why, code = self:request {
		url = self.o.url, body = ENVELOPE:format(method, kind, xml.escape(id), body or "", method), timeout = timeout,
		headers = { ["Content-Type"] = "text/xml; charset=utf-8", SOAPAction = '"urn:vim25/6.5"', Cookie = self.cookie },
	}
	if not response then
		local proxy = remote.proxy(self.o.url)
		return nil, proxy and ("%s (%s)"):format(why, proxy) or why, code
	end
	local name = method .. "Response"
	local answer = xml.decode(response.body, { Envelope = { Body = { Fault = FAULT, [name] = shape or {} } } })
	local inner = answer and answer.Envelope.Body or {}
	if inner.Fault then return explain(self, method, inner.Fault) end
	if response.status ~= 200 or not inner[name] then
		return stranger(self, method, response)
	end
	return inner[name], response
end

-- Sessions --------------------------------------------------------------------------------------

-- A host without a vCenter calls its objects otherwise.
local function learn(session)
	local shape = { returnval = {} }
	for name in pairs(TYPES) do shape.returnval[name] = true end
	local service = { type = "ServiceInstance", id = "ServiceInstance" }
	local answer, why, code = session:call(service, "RetrieveServiceContent", nil, shape)
	if not answer then return nil, why, code end
	session.content = answer.returnval
	return true
end

local function login(session)
	local body = ("<userName>%s</userName><password>%s</password>")
		:format(xml.escape(session.o.user), xml.escape(session.o.login))
	local answer, response, code, fault = session:call("sessionManager", "Login", body)
	if fault == "ManagedObjectNotFound" and session.content == VCENTER then
		local fine
		fine, response, code = learn(session)
		if fine then return login(session) end
	end
	if not answer then return nil, response, code, fault end
	session.cookie = (response.headers["set-cookie"] or ""):match "vmware_soap_session=[^;]*"
	if not session.cookie then
		return nil, ("%s: Login failed: no session cookie received; check that no proxy removes the Set-Cookie header")
			:format(session.o.url), "parse"
	end
	log.secret(session.cookie:match '=\"?([^\"]*)')
	return true
end

local function logout(session)
	if not session.cookie then return end
	local out, why, _, fault = session:call("sessionManager", "Logout", nil, nil, PARTING)
	if not out and fault ~= "NotAuthenticated" then
		log.warn(("vsphere: cannot log out: %s. The session stays open until it expires"):format(why))
	end
end

-- Logs out, behind the back of the one who had the session: it may be cancelled right now.
function Session:close()
	farewell.let_go(self)
	self.closed = true
	if self.tagging then self.tagging:close() end -- the session of tags.lua
	farewell.task(function()
		local _ <close> = self.hold
		self.opening:join() -- a login that is under way is one as well
		logout(self)
	end)
end

-- (waits) Whether the server let us in -> true | nil, message, code, fault
function Session:begin()
	return self.opening:join()
end

-- Begins to log in -> Session, which is closed at the end of the process, if not before.  thumbprint: of a certificate
-- that is taken although nobody vouches for it.
---@param o {url: string, user: string, login: string, timeout: number, tls: Tls, thumbprint: string?}
function soap.open(o)
	local session = setmetatable({ o = o, content = VCENTER, views = {}, hold = http.hold() }, Session)
	session.opening = farewell.task(function() return login(session) end)
	farewell.keep(session)
	return session
end

return soap
