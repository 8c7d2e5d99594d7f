-- endpoints.lua - where a service of AWS answers, and for which region a request to it is signed.
-- SPDX-License-Identifier: MIT
local profiles = require "cloud.aws.identity.profiles"
local settings = require "cloud.aws.identity.settings"
local tables = require "util.tables"

local endpoints = {}

-- regions: the beginnings of the names of its regions.  dns and dual: the ends of its host names, dual for hosts that
-- have an IPv6 address as well.  global: the region for which requests to global services are signed.  A region that
-- fits none of them is taken to be in the first.
local PARTITIONS = {
	{ name = "aws", regions = { "us", "eu", "ap", "sa", "ca", "me", "af", "il", "mx" }, dns = "amazonaws.com",
		dual = "api.aws", global = "us-east-1" },
	{ name = "aws-cn", regions = { "cn" }, dns = "amazonaws.com.cn", dual = "api.amazonwebservices.com.cn",
		global = "cn-northwest-1" },
	{ name = "aws-us-gov", regions = { "us-gov" }, dns = "amazonaws.com", dual = "api.aws", global = "us-gov-west-1" },
	{ name = "aws-eusc", regions = { "eusc-de" }, dns = "amazonaws.eu", dual = "api.amazonwebservices.eu",
		global = "eusc-de-east-1" },
	{ name = "aws-iso", regions = { "us-iso" }, dns = "c2s.ic.gov", dual = "api.aws.ic.gov", global = "us-iso-east-1" },
	{ name = "aws-iso-b", regions = { "us-isob" }, dns = "sc2s.sgov.gov", dual = "api.aws.scloud",
		global = "us-isob-east-1" },
	{ name = "aws-iso-e", regions = { "eu-isoe" }, dns = "cloud.adc-e.uk", dual = "api.cloud-aws.adc-e.uk",
		global = "eu-isoe-west-1" },
	{ name = "aws-iso-f", regions = { "us-isof" }, dns = "csp.hci.ic.gov", dual = "api.aws.hci.ic.gov",
		global = "us-isof-south-1" },
}

-- A profile's services and AWS_ENDPOINT_URL_... name a service by its SDK ID. Most IDs equal the signing name; these
-- are the common exceptions.
local SERVICE_IDS = {
	autoscaling = "auto_scaling", elasticloadbalancing = "elastic_load_balancing_v2", route53 = "route_53",
	secretsmanager = "secrets_manager", logs = "cloudwatch_logs", monitoring = "cloudwatch", events = "eventbridge",
	states = "sfn",
}

-- In GovCloud, the plain host name of these services is their FIPS endpoint. That of others, such as ECS, is not.
local GOVCLOUD_FIPS = tables.set "autoscaling cloudformation dynamodb ec2 elasticloadbalancing sqs ssm sts"

-- The signing region of a global host, by what follows the service's name. In China, it depends on the service.
local GLOBAL_DOMAINS = {
	["amazonaws.com"] = "us-east-1", ["global.api.aws"] = "us-east-1",
	["us-gov.amazonaws.com"] = "us-gov-west-1", ["us-gov.api.aws"] = "us-gov-west-1",
}

-- Pure ----------------------------------------------------------------------------------------

---@param region string
---@return {name: string, dns: string, dual: string, global: string}
function endpoints.partition(region)
	for _, partition in ipairs(PARTITIONS) do
		for _, prefix in ipairs(partition.regions) do
			if region:find("^" .. prefix:gsub("%-", "%%-") .. "%-[%w_]+%-%d+$") then return partition end
		end
	end
	return PARTITIONS[1]
end

---Returns the signing region that the URL of an AWS host implies, if any.
---@param url string
---@return string?
function endpoints.region(url)
	local host = url:match "^https?://([^/:]+)" or ""
	local global = GLOBAL_DOMAINS[host:match "^[%w-]+%.(.+)"]
	if global then return global end
	local region = host:match "^.*%.(%l+%-[%l-]+%-%d+)%."
	if not region then return nil end
	local partition = endpoints.partition(region)
	for _, suffix in ipairs { "." .. partition.dns, "." .. partition.dual, ".on.aws" } do
		if host:sub(-#suffix) == suffix then return region end
	end
end

-- Route 53 has one name for a partition.
local function global_host(partition, fips, dualstack)
	local name = fips and "route53-fips" or "route53"
	if partition.name == "aws-us-gov" then
		name = "route53.us-gov"
	elseif dualstack and not (fips and partition.name ~= "aws") and not partition.name:find "^aws%-iso" then
		name = name .. ".global"
	end
	return ("%s.%s"):format(name, dualstack and partition.dual or partition.dns)
end

local function regional_host(service, region, partition, fips, dualstack)
	local suffix = dualstack and partition.dual or partition.dns
	if service == "s3" then -- its names with IPv6 are older than the suffix
		local name = fips and "s3-fips" or "s3"
		return ("%s%s.%s.%s"):format(name, dualstack and ".dualstack" or "", region, partition.dns)
	end
	local plain = partition.name == "aws-us-gov" and not dualstack and GOVCLOUD_FIPS[service]
	return ("%s%s.%s.%s"):format(service, fips and not plain and "-fips" or "", region, suffix)
end

-- o: {service, region, fips, dualstack, url = an endpoint that was configured, where = by what}
---@return {url: string, service: string, signing_region: string, custom: boolean}|nil, string?, Code?
function endpoints.resolve(o)
	local partition = endpoints.partition(o.region)
	local global = o.service == "route53"
	local found = { service = o.service, signing_region = global and partition.global or o.region, custom = o.url ~= nil }
	if not o.url then
		if o.service == "s3" and o.fips and partition.name == "aws-cn" then
			return nil, "S3 has no FIPS endpoint in China; "
				.. "unset AWS_USE_FIPS_ENDPOINT (or use_fips_endpoint in the AWS profile)", "usage"
		end
		local make = global and global_host(partition, o.fips, o.dualstack)
			or regional_host(o.service, o.region, partition, o.fips, o.dualstack)
		found.url = "https://" .. make
		return found
	end
	local fine, why, code = settings.is_base(o.url, o.where)
	if not fine then return nil, why, code end
	if o.fips or o.dualstack then
		local variable = o.fips and "AWS_USE_FIPS_ENDPOINT" or "AWS_USE_DUALSTACK_ENDPOINT"
		return nil, ("%s and %s cannot be combined; unset one of them in the environment or the AWS profile")
			:format(o.where, variable), "usage"
	end
	found.url = o.url:gsub("/+$", "")
	return found
end

-- A bucket's own host where its name may be one, else its path: a certificate for *.s3 does not cover a
-- name with dots, and a server somewhere else has one name only.
---@param endpoint {url: string, custom: boolean}
---@param bucket string
---@return string url  of the bucket, no slash at the end
function endpoints.bucket(endpoint, bucket)
	local scheme, rest = endpoint.url:match "^(https?://)(.*)$"
	if not endpoint.custom and #bucket >= 3 and #bucket <= 63 and bucket:find "^[a-z0-9][a-z0-9-]*[a-z0-9]$" then
		return scheme .. bucket .. "." .. rest
	end
	return endpoint.url .. "/" .. bucket
end

-- By the settings -----------------------------------------------------------------------------

-- The endpoint that somebody configured for a service -> url, where | nil | nil, message, code
local function configured(service)
	local ignore, why, code = settings.flag "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
	if code then return nil, why, code end
	if ignore then return nil end
	local key = SERVICE_IDS[service] or service:gsub("%-", "_")
	for _, variable in ipairs { "AWS_ENDPOINT_URL_" .. key:upper(), "AWS_ENDPOINT_URL" } do
		local url = settings.variable(variable)
		if url then return url, variable end
	end
	local profile, all
	profile, all, code = profiles.recent()
	if code == "usage" then return nil, all, code end
	if not profile then return nil end -- as in settings.text
	local section = all.services[profile.services]
	if profile.services and not section then
		return nil, ("AWS profile %q: section [services %s] not found; add it to the AWS config file, "
			.. "or remove the profile's key `services`")
			:format((profiles.name()), tostring(profile.services):match "^[^\r\n]*"), "usage"
	end
	local own = section and section[key]
	local url = type(own) == "table" and own.endpoint_url
	if url then return url, ("endpoint_url of %s in [services %s]"):format(key, profile.services) end
	return settings.text "AWS_ENDPOINT_URL"
end

-- Where a service answers.
---@param service string  the signing name
---@param region string
---@param url string?  an explicit endpoint, which overrides the settings
---@return {url: string, service: string, signing_region: string, custom: boolean}|nil, string?, Code?
function endpoints.find(service, region, url)
	if url then return endpoints.resolve { service = service, region = region, url = url, where = "endpoint" } end
	local o = { service = service, region = region }
	local why, code
	o.fips, why, code = settings.flag "AWS_USE_FIPS_ENDPOINT"
	if code then return nil, why, code end
	o.dualstack, why, code = settings.flag "AWS_USE_DUALSTACK_ENDPOINT"
	if code then return nil, why, code end
	o.url, o.where, code = configured(service)
	if code then return nil, o.where, code end
	return endpoints.resolve(o)
end

return endpoints
