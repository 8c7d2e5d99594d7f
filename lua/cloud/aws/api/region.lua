-- region.lua - the region that this machine works in.
-- SPDX-License-Identifier: MIT
local metadata = require "cloud.aws.metadata"
local profiles = require "cloud.aws.identity.profiles"
local regions = require "cloud.aws.api.regions"
local settings = require "cloud.aws.identity.settings"

local region = {}

-- (waits) AWS_REGION, AWS_DEFAULT_REGION, the profile, this machine's metadata.
---@param default string?  used instead of the metadata, for a server outside AWS
---@return string|nil, string?, Code?
function region.get(default)
	for _, variable in ipairs { "AWS_REGION", "AWS_DEFAULT_REGION" } do
		local name = settings.variable(variable)
		if name then return regions.check(name, variable) end
	end
	local name, where, code = settings.text "AWS_REGION"
	if name then return regions.check(name, where) end
	if code then return nil, where, code end
	if default then return default end
	local document
	document, where, code = metadata.document()
	if document then return regions.check(document.region, "EC2 metadata") end
	return nil, ("cannot determine the AWS region. Set it in AWS_REGION, AWS_DEFAULT_REGION or the profile %q. "
		.. "Automatic detection failed: %s"):format(profiles.name(), where), code
end

return region
