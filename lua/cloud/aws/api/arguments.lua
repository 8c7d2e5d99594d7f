-- arguments.lua - checks the arguments of a request to AWS before anything is sent, and names the key that is wrong.
-- The signature is sent to whatever host the URL names, so nothing that becomes a part of the URL is taken unchecked.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local protocols = require "cloud.aws.api.protocols"
local query = require "cloud.aws.api.query"
local regions = require "cloud.aws.api.regions"
local xml = require "core.xml"

local arguments = {}

arguments.region = regions.one

-- A bucket's name becomes a label of the host name, or the first part of the path.
arguments.bucket = check.matching("^[%w_-][%w._-]*$", 'a bucket name such as "etcd-prod", without s3:// or a path')

function arguments.deadline(value)
	if not math.type(value) or value ~= value then return "an absolute time such as task.now() + 60" end
end

-- fine(name, value): whether they may stand there.
local function by_name(value, fine, words)
	if type(value) ~= "table" then return words end
	for name, one in pairs(value) do
		if type(name) ~= "string" or not fine(name, one) then return words end
	end
end

local action = check.matching("^%w+$", 'an API action such as "DescribeInstances"')
local version = check.matching("^%d%d%d%d%-%d%d%-%d%d$", 'an API version such as "2010-05-15"')
local target = check.matching("^[%w_.-]+%.%w+$", 'an X-Amz-Target value such as "DynamoDB_20120810.GetItem"')
local method = check.matching("^%u+$", 'an HTTP method such as "GET"')

local function params(value)
	return by_name(value, function() return true end, 'a map of API parameters, such as { InstanceId = { "i-1" } }')
end

-- After it nothing may follow but what query makes.
local path = check.matching("^/[%w%-._~!$&'()*+,;=:@%%/]*$", "a percent-encoded URL path that begins with /")

local function names(value)
	return by_name(value, function(_, one)
		if type(one) == "table" then return one[1] and not check.texts(one) end
		return type(one) == "string" or type(one) == "boolean" or math.type(one)
	end, "a map of query parameter names to strings, numbers, booleans or lists of strings")
end

local function headers(value)
	return by_name(value, function(name, one)
		return name:find "^[%w!#$%%&'*+.^_`|~-]+$" and type(one) == "string" and not one:find "%c"
	end, "a map with only valid HTTP header names and single-line string values")
end

local function shape(value)
	if type(value) ~= "table" or not pcall(xml.decode, "<_/>", value) then
		return "a table of XML element names to read from the response, such as { Result = { Id = true } } (see xml.decode)"
	end
end

local function expect(value)
	local words = "a list of HTTP statuses, such as { 404 }"
	if type(value) ~= "table" then return words end
	for key, status in pairs(value) do
		if not math.type(key) or math.type(status) ~= "integer" then return words end
	end
end

-- The name becomes a label of the host name. The few with upper-case letters all need an endpoint.
local function service_for(o)
	return check.matching(o.endpoint and "^%w[%w-]*$" or "^%l[%l%d-]*$", 'a signing name such as "ecs"')
end

local EACH = {
	service = check.string, region = arguments.region, endpoint = check.text, permission = check.string,
	deadline = arguments.deadline, patience = check.seconds, headers = headers, expect = expect,
}
local REST = { method = method, path = path, query = names, body = check.string }
local S3 = { bucket = arguments.bucket, ca = check.text, credentials_file = check.text, profile = check.text }

-- Returns a validator for each option. Those of another protocol or service accept no value.
local function kinds_for(name, protocol)
	local kinds = {}
	local function take(list, mine, whose)
		for key, kind in pairs(list) do
			kinds[key] = (mine or not protocol) and kind or function()
				return ("no value in a %s request to %s (the option is for %s only)"):format(protocol, name, whose)
			end
		end
	end
	local is_query = protocol == "Query"
	take(EACH, true)
	take({ version = { version, needed = is_query and not query.speaks(name) } }, is_query, "Query requests")
	take({ target = target }, protocol == "JSON", "JSON requests")
	take({ params = params }, protocol ~= "REST", "Query and JSON requests")
	take(REST, protocol == "REST", "REST requests")
	take(S3, name == "s3", "s3")
	-- Without a shape, a page from a proxy would pass for Route 53's response. Other REST APIs need not return XML.
	take({ action = { action, needed = is_query }, shape = { shape, needed = name == "route53" } }, protocol ~= "JSON",
		"Query and REST requests")
	return kinds
end

-- What is wrong with a request, by its author; nil when nothing is.
---@param o any
---@return string?
function arguments.problem(o)
	local what = "aws.request"
	if type(o) ~= "table" then return (check.options(what, o, EACH)) end
	local wrong = service_for(o)(o.service)
	if wrong then return ("%s: service: expected %s, got %s"):format(what, wrong, check.shown(o.service)) end
	local protocol = protocols.of(o)
	wrong = check.options(what, o, kinds_for(o.service, protocol))
	if wrong then return wrong end
	if not protocol then
		return ("%s: a request to %s needs `action` and `version` (Query), `target` (JSON) or `path` (REST)")
			:format(what, o.service)
	end
	local fine, why = pcall(protocols.encode, o)
	-- external text: Lua's FILE:LINE
	if not fine then return ("%s: params: %s"):format(what, (why:gsub("^%S+:%d+: ", ""))) end
end

return arguments
