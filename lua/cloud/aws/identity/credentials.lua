-- credentials.lua - the keys with which requests to AWS are signed, from the first source that has any, in the order
-- of the SDKs.  A source that is configured and fails is an error, since the next source might belong to another
-- identity.  Tasks that ask at the same time share one fetch.
-- SPDX-License-Identifier: MIT
local chain = require "cloud.aws.identity.chain"
local clock = require "cloud.aws.api.clock"
local container = require "cloud.aws.identity.container"
local instance = require "cloud.aws.identity.instance"
local log = require "core.log"
local profiles = require "cloud.aws.identity.profiles"
local settings = require "cloud.aws.identity.settings"
local later = require "util.lazy"
local sts = later "cloud.aws.identity.sts"
local task = require "util.task"

local credentials = {}

local BEFORE = 600 -- seconds before their end at which keys are renewed
local AGAIN = 60 -- seconds until the next attempt where keys are near their end, or no new ones came
local ENDED = 300 -- the same where they have ended, and as much again at random

-- The role that a token in a file stands for, as EKS sets it up.
local function web_identity()
	local file, role = settings.variable "AWS_WEB_IDENTITY_TOKEN_FILE", settings.variable "AWS_ROLE_ARN"
	if not file then return false end
	if not role then
		return nil, "cannot get AWS credentials: AWS_WEB_IDENTITY_TOKEN_FILE is set and "
			.. "AWS_ROLE_ARN is not; set AWS_ROLE_ARN to the IAM role to assume", "auth"
	end
	return sts.web_identity { role = role, file = file, session = settings.variable "AWS_ROLE_SESSION_NAME",
		source = "the web identity in AWS_WEB_IDENTITY_TOKEN_FILE" }
end

local function default_chain()
	for _, source in ipairs { chain.environment, web_identity, chain.profile, container.get } do
		local keys, why, code = source()
		if keys ~= false then return keys, why, code end
	end
	local keys, why, code = instance.get()
	if keys then return keys end
	return nil, ("no AWS credentials in AWS_ACCESS_KEY_ID, AWS_WEB_IDENTITY_TOKEN_FILE, the profile %q or a container "
		.. "endpoint. The EC2 instance role failed too: %s"):format(profiles.name(), why), code
end

-- When the next keys are to be fetched.
local function due(keys, max_age)
	if not keys.expires then return task.now() + max_age end
	local left = keys.expires - clock.now()
	if left > BEFORE + AGAIN then return task.now() + left - BEFORE end
	if left > 0 then return task.now() + AGAIN end
	return task.now() + ENDED + math.random() * ENDED
end

-- Whether the present keys may still be used although no new ones could be fetched.
local function usable(held)
	return held and not held.refused and (held.keys.stable or (held.keys.expires or math.huge) > clock.now())
end

-- Returns a function like credentials.get for the keys that `find` returns. Those that never expire are kept for
-- `max_age` seconds.
local function cached(find, max_age)
	local memo -- { keys, due = clock of the next fetch, refused = AWS calls them too old }
	local fetch = task.shared(function()
		local keys, why, code = find()
		if keys then
			memo = { keys = keys, due = due(keys, max_age) }
			if keys.expires and keys.expires <= clock.now() then
				log.warn(("AWS credentials from %s have expired according to this node's clock and may be rejected; "
					.. "check the clock"):format(keys.source))
			end
			return keys
		end
		if not usable(memo) then return nil, why, code end
		log.warn(("cannot renew the AWS credentials from %s: %s. The cached credentials stay in use")
			:format(memo.keys.source, why))
		memo.due = task.now() + AGAIN
		return memo.keys
	end)
	return function(stale)
		if memo and stale == memo.keys then memo.refused = true end
		if memo and not memo.refused and task.now() < memo.due then return memo.keys end
		return fetch "keys"
	end
end

-- (waits) The present keys.  stale: keys that AWS rejected as too old, so that new ones are fetched.
---@type fun(stale: Keys?): Keys|nil, string?, Code?
credentials.get = cached(default_chain, math.huge)

local selected = {} -- by file and profile

---Returns a function like credentials.get for one profile. Its file is read again every minute, to pick up new keys.
---@param source AwsProfileSource
---@return fun(stale: Keys?): Keys|nil, string?, Code?
function credentials.of(source)
	local id = (source.credentials_file or "") .. "\n" .. (source.profile or "")
	selected[id] = selected[id] or cached(function() return chain.selected(source) end, AGAIN)
	return selected[id]
end

return credentials
