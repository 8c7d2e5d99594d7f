-- arguments.lua - checks the arguments of a request to AWS before anything is sent, and names the key that is wrong.
-- The signature is sent to whatever host the URL names, so nothing that becomes a part of the URL is taken unchecked.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local endpoints = require "cloud.aws.api.endpoints"
local query = require "cloud.aws.api.query"
local regions = require "cloud.aws.api.regions"
local tables = require "util.tables"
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
local method = check.matching("^%u+$", 'an HTTP method such as "GET"')

local function params(value)
	return by_name(value, function() return true end, 'a map of API parameters, such as { InstanceId = { "i-1" } }')
end

-- After it nothing may follow but what query makes.
local path = check.matching("^/[%w%-._~!$&'()*+,;=:@%%/]*$", "a percent-encoded URL path that begins with /")

local function names(value)
	return by_name(value, function(_, one)
		return type(one) == "string" or type(one) == "boolean" or math.type(one)
	end, "a map of query parameter names to strings, numbers or booleans")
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

local function service(value)
	if not tables.contains(endpoints.services, value) then return "one of " .. table.concat(endpoints.services, ", ") end
end

local EACH = {
	service = service, region = arguments.region, permission = check.string,
	deadline = arguments.deadline, patience = check.seconds, headers = headers, expect = expect,
}
local QUERY = { params = params }
local REST = { method = method, path = path, query = names, body = check.string }
local S3 = {
	bucket = arguments.bucket, endpoint = check.text, ca = check.text, credentials_file = check.text, profile = check.text,
}

-- A check for each key; one that is another service's has no right value.
local function kinds_for(name)
	local kinds, asks = {}, query.speaks(name)
	local function take(list, mine, whose)
		for key, kind in pairs(list) do
			kinds[key] = mine and kind or function()
				return ("no value for %s (the option is for %s only)"):format(name, whose)
			end
		end
	end
	take(EACH, true)
	take(QUERY, asks, "autoscaling, ec2, elasticloadbalancing and sts")
	take(REST, not asks, "route53 and s3")
	take(S3, name == "s3", "s3")
	kinds.action = { action, needed = asks }
	-- Without a shape, a page from a proxy in between would pass for the answer.  Requests to S3 need none: they
	-- check the answer's ETag instead.
	kinds.shape = { shape, needed = not asks and name ~= "s3" }
	return kinds
end

-- What is wrong with a request, by its author; nil when nothing is.
---@param o any
---@return string?
function arguments.problem(o)
	local what = "aws.request"
	local wrong = type(o) == "table" and service(o.service)
	if wrong then return ("%s: service: expected %s, got %s"):format(what, wrong, check.shown(o.service)) end
	wrong = check.options(what, o, kinds_for(type(o) == "table" and o.service))
	if wrong or not query.speaks(o.service) then return wrong end
	local fine, why = pcall(query.form, o.service, o.action, o.params)
	if not fine then return ("%s: params: %s"):format(what, why) end
end

return arguments
