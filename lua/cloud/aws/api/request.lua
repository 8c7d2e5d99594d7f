-- request.lua - a request to AWS with this machine's own credentials.
-- SPDX-License-Identifier: MIT
local arguments = require "cloud.aws.api.arguments"
local credentials = require "cloud.aws.identity.credentials"
local exchange = require "cloud.aws.api.exchange"
local profiles = require "cloud.aws.identity.profiles"

local function default_for_s3(stale)
	local keys, why, code = credentials.get(stale)
	if keys then return keys end
	return nil, why .. ". The s3 store can also read credentials from a file: set its option `credentials_file`", code
end

-- The profile's region applies if the request has none.
local function with_profile(o)
	local source, call = { credentials_file = o.credentials_file, profile = o.profile }, {}
	for key, value in pairs(o) do call[key] = value end
	local profile = not o.region and not arguments.problem(o) and profiles.selected(source)
	if profile and type(profile.region) == "string" and profile.region ~= "" then call.region = profile.region end
	return call, function(stale) return credentials.of(source)(stale) end
end

-- (waits) One request, signed, and tried again until it is answered, the deadline is near or AWS says no.
--
--	local answer = request {
--		service = "ec2", action = "DescribeInstances",
--		params = { Filter = { { Name = "tag:role", Value = { "etcd" } } } },
--		shape = { DescribeInstancesResponse = {
--			reservationSet = { item = { { instancesSet = { item = { { instanceId = true } } } } } },
--		} },
--	}
--
-- service   the signing name.  Query: action, version, params.  JSON: target, params.  REST: method ("GET"), path,
--           query, body, bucket (S3); action names the operation in messages, and the permission in a refusal
-- region    default: AWS_REGION, the profile, this machine's own
-- shape     what to take out of the answer, as xml.decode wants it; REST without one gives the body
-- deadline  by task.now(); default 60 s from now
-- expect    statuses that are answers too, such as { 404, 412 }: the result is false then, and
--           response.error {code, message}
--
-- A code "denied" is not tried again, and its message names the permission that is missing.  After a
-- refusal its response comes fourth.
---@param o AwsRequest
---@return any decoded, table|string response, Code?, table?
return function(o)
	if type(o) ~= "table" or o.service ~= "s3" then return exchange.run(o, credentials.get) end
	if o.credentials_file or o.profile then return exchange.run(with_profile(o)) end
	return exchange.run(o, default_for_s3)
end
