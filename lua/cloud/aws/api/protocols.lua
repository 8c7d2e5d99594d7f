-- The wire protocols of AWS APIs: which one a request uses, how it is encoded, and how its response is decoded.
-- SPDX-License-Identifier: MIT
local errors = require "cloud.aws.api.errors"
local json = require "core.json"
local query = require "cloud.aws.api.query"
local tables = require "util.tables"
local xml = require "core.xml"

local protocols = {}

local REST_XML = tables.set "route53 s3"

-- Two thirds of the JSON APIs use version 1.1. These are the common exceptions; others need a Content-Type header.
local JSON_1_0 = tables.set "cloudcontrolapi dynamodb monitoring sqs states swf"

---Returns whether etcd-bootstrap itself uses a service, and so knows its protocol and host name.
---@param service string
---@return boolean
function protocols.is_known(service)
	return REST_XML[service] or query.speaks(service)
end

---Returns the protocol that a request's options select, if any. A REST request may have an `action`, as its name.
---@param request AwsRequest
---@return "Query"|"JSON"|"REST"|nil
function protocols.of(request)
	if REST_XML[request.service] then return "REST" end
	if request.target then return "JSON" end
	if request.version or query.speaks(request.service) and (request.action or not request.path) then return "Query" end
	if request.path then return "REST" end
	return request.action and "Query" or nil
end

---Returns whether the API's errors are known to have a code. A REST request may reach the user's own application.
---@param request AwsRequest
---@return boolean
function protocols.names_errors(request)
	return protocols.of(request) ~= "REST" or protocols.is_known(request.service)
end

-- JSON from an XML API comes from a proxy, whose "not found" says nothing about the resource.
local function may_use_json(request)
	return protocols.of(request) ~= "Query" and not REST_XML[request.service]
end

---Returns the HTTP method, headers and body of a request. Raises an error if `params` cannot be encoded.
---@param request AwsRequest
---@return string method, table<string, string> headers, string? body
function protocols.encode(request)
	local protocol, headers = protocols.of(request), {}
	for name, value in pairs(request.headers or {}) do headers[name:lower()] = value end
	if protocol == "Query" then
		headers["content-type"] = "application/x-www-form-urlencoded; charset=utf-8"
		return "POST", headers, query.form(request.service, request.action, request.params, request.version)
	end
	if protocol == "JSON" then
		local version = JSON_1_0[request.service] and "1.0" or "1.1"
		headers["content-type"] = headers["content-type"] or ("application/x-amz-json-" .. version)
		headers["x-amz-target"] = request.target
		return "POST", headers, json.encode(request.params or {})
	end
	if may_use_json(request) and request.body and request.body:find "^%s*{" then
		headers["content-type"] = headers["content-type"] or "application/json"
	end
	-- API Gateway's management API otherwise responds in HAL, which has a different structure.
	if request.service == "apigateway" then headers.accept = headers.accept or "application/json" end
	return request.method or "GET", headers, request.body
end

---Decodes the body of a successful response. A REST request without a shape gets it unchanged.
---@param request AwsRequest
---@param body string
---@return any decoded, string? message, Code? code
function protocols.decode(request, body)
	local protocol = protocols.of(request)
	if protocol == "JSON" then
		if body == "" then return {} end -- an operation without output
		if not body:find "^%s*{" then return nil, "expected an object", "parse" end
		return json.decode(body)
	end
	local shape = request.shape or protocol == "Query" and { [request.action .. "Response"] = {} }
	if shape then return xml.decode(body, shape) end
	return body
end

---Returns the API error in a response, or nil if it has none, as when it comes from a proxy.
---@param request AwsRequest
---@param response {headers: table<string, string>, body: string}
---@return {code: string, message: string, region: string?}?
function protocols.error(request, response)
	return errors.read(response.body) or may_use_json(request) and errors.read_json(response) or nil
end

return protocols
