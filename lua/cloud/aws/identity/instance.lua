-- instance.lua - the credentials of this machine's role, from the metadata service.
-- SPDX-License-Identifier: MIT
local keys = require "cloud.aws.identity.keys"
local metadata = require "cloud.aws.metadata"
local settings = require "cloud.aws.identity.settings"

local instance = {}

local PATH = "/latest/meta-data/iam/security-credentials/"

-- The role's name.  Where it is configured, one request less is needed.
local function role_name()
	local name, why, code = settings.text "AWS_EC2_INSTANCE_PROFILE_NAME"
	if name or code then return name, why, code end
	local text
	text, why, code = metadata.get(PATH, { fresh = true })
	if not text then
		if code == "missing" then
			why = "no instance profile is attached to this EC2 instance; attach an IAM role to the instance"
		end
		return nil, why, code
	end
	name = text:match "^%s*([%w+=,.@_-]+)"
	if not name then
		return nil, "EC2 metadata lists no IAM role for this instance; add a role to its instance profile", "parse"
	end
	return name
end

-- (waits) -> keys | nil, message, code
-- Keys that have expired are returned as well, marked `stable`: the service that renews them may be down, and AWS may
-- still accept them.
---@return Keys|nil, string?, Code?
function instance.get()
	local name, why, code = role_name()
	local text
	if name then text, why, code = metadata.get(PATH .. name, { fresh = true }) end
	if not text then return nil, why, code end
	local found
	found, why, code = keys.decode(("the instance role %s"):format(name), text)
	if found then found.stable = true end
	return found, why, code
end

return instance
