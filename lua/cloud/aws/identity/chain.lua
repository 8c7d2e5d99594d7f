-- chain.lua - the credentials that a profile describes: keys of its own, the output of a program, or a role that is
-- assumed with the credentials of another profile, which may need a role itself.
-- SPDX-License-Identifier: MIT
local container = require "cloud.aws.identity.container"
local instance = require "cloud.aws.identity.instance"
local check = require "script.check"
local keys = require "cloud.aws.identity.keys"
local later = require "util.lazy"
local process = later "cloud.aws.identity.process"
local profiles = require "cloud.aws.identity.profiles"
local settings = require "cloud.aws.identity.settings"
local sts = later "cloud.aws.identity.sts"

local chain = {}

local function bad(name, fmt, ...)
	return nil, ("cannot get AWS credentials from the profile %q: " .. fmt):format(name, ...), "auth"
end

-- The keys in the environment -> keys | false: there are none | nil, message, code
---@return Keys|false|nil, string?, Code?
function chain.environment()
	local access, secret = settings.variable "AWS_ACCESS_KEY_ID", settings.variable "AWS_SECRET_ACCESS_KEY"
	if not access and not secret then return false end
	if not access or not secret then
		local given = access and "AWS_ACCESS_KEY_ID" or "AWS_SECRET_ACCESS_KEY"
		local other = access and "AWS_SECRET_ACCESS_KEY" or "AWS_ACCESS_KEY_ID"
		return nil, ("cannot get AWS credentials from the environment: %s is set and %s is not; set both or neither")
			:format(given, other), "auth"
	end
	return keys.make("the environment", { access_key = access, secret_key = secret,
		token = settings.variable "AWS_SECURITY_TOKEN" or settings.variable "AWS_SESSION_TOKEN" })
end

-- The keys that one of the two files has for a profile -> keys | false: none | nil, message, code
local function of_file(found, name, file)
	if not found then return false end
	if not found.access_key or not found.secret_key then
		return bad(name, "the %s file has only one of aws_access_key_id and aws_secret_access_key; set both", file)
	end
	return keys.make(("the profile %q"):format(name), found)
end

-- What a profile has without a role, in the order of the AWS CLI -> keys | false: none | nil, message, code
local function own_keys(profile, name)
	if profile.keys then return of_file(profile.keys, name, "credentials") end
	if profile.credential_process then
		return process.get(profile.credential_process, ("credential_process of the profile %q"):format(name),
			profile[profiles.AUTHOR])
	end
	return of_file(profile.config_keys, name, "config")
end

-- What credential_source may say.
local SOURCES = {
	Environment = chain.environment,
	EcsContainer = container.get,
	Ec2InstanceMetadata = instance.get,
}

local resolve

-- The credentials with which a role is assumed -> keys | nil, message, code
local function source_of(all, name, seen)
	local profile = all.profiles[name]
	local from, kind = profile.source_profile, profile.credential_source
	if from and kind then return bad(name, "source_profile and credential_source are both set; remove one of them") end
	if not from and not kind then
		return bad(name, "role_arn needs source credentials; add source_profile or credential_source to the profile")
	end
	if from == name then
		local found, why, code = own_keys(profile, name)
		if found == false then
			return bad(name, "the profile is its own source_profile and has no keys; "
				.. "add aws_access_key_id and aws_secret_access_key")
		end
		return found, why, code
	elseif from then
		if not all.profiles[from] then
			return bad(name, "source_profile %q not found; add that profile to the AWS config or credentials file", from)
		end
		local found, why, code = resolve(all, from, seen)
		if found == false then
			return bad(name, "source_profile %q has no credentials; add access keys to that profile", from)
		end
		return found, why, code
	end
	if not SOURCES[kind] then
		return bad(name, "credential_source: expected Environment, EcsContainer or Ec2InstanceMetadata, got %s",
			check.shown(kind))
	end
	local found, why, code = SOURCES[kind]()
	if found == false then
		return bad(name, "credential_source = %s provided no credentials; this source needs %s", kind, kind == "Environment"
			and "the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
			or "the variable AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI")
	end
	return found, why, code
end

-- What is wrong with a key that takes one line, as when a line that is indented below it has become a part of its
-- value -> message | nil
local function odd(profile)
	for _, key in ipairs { "role_arn", "source_profile", "credential_source", "web_identity_token_file",
		"role_session_name", "external_id", "duration_seconds" } do
		local wanted = profile[key] and check.text(profile[key])
		if wanted then return ("%s: expected %s, got %s"):format(key, wanted, check.shown(profile[key])) end
	end
end

local function role(all, name, seen)
	local profile = all.profiles[name]
	local o = {
		role = profile.role_arn, session = profile.role_session_name, duration = profile.duration_seconds,
		external_id = profile.external_id, source = ("the role %s of the profile %q"):format(profile.role_arn, name),
	}
	if profile.mfa_serial then
		return bad(name, "MFA (mfa_serial) is not supported; use a role without MFA")
	end
	local from, why, code = source_of(all, name, seen)
	if not from then return nil, why, code end
	return sts.assume(o, from)
end

-- -> keys | false: the profile has no credentials | nil, message, code
-- A profile that another one names as its source_profile, and that has keys, gives those keys; its own role is not
-- assumed.
function resolve(all, name, seen)
	local profile = all.profiles[name]
	if profile[1] then return nil, profile[1], "parse" end
	local wrong = odd(profile)
	if wrong then return bad(name, "%s", wrong) end
	if seen[name] then return bad(name, "source_profile forms a loop; end the chain at a profile with credentials") end
	local is_source = next(seen) ~= nil
	seen[name] = true
	if is_source and (profile.keys or profile.config_keys) then return own_keys(profile, name) end
	if profile.role_arn and profile.web_identity_token_file then
		return sts.web_identity { role = profile.role_arn, file = profile.web_identity_token_file,
			user = profile[profiles.AUTHOR],
			session = profile.role_session_name, source = ("the web identity of the profile %q"):format(name) }
	elseif profile.role_arn then
		return role(all, name, seen)
	end
	local found, why, code = own_keys(profile, name)
	if found ~= false then return found, why, code end
	if profile.sso_session or profile.sso_start_url then
		return bad(name, "SSO is not supported; use credential_process in the profile")
	end
	return false
end

-- (waits) The credentials of the profile in use.
---@return Keys|false|nil, string?, Code?
function chain.profile()
	local profile, all, code = profiles.current()
	if not profile then return nil, all, code end
	local name = profiles.name()
	if not all.profiles[name] then return false end
	return resolve(all, name, {})
end

---(waits) Returns the credentials of the profile that a store's options select. No other source is tried.
---@param source AwsProfileSource
---@return Keys|nil, string?, Code?
function chain.selected(source)
	local profile, all = profiles.selected(source)
	if not profile then return nil, all --[[@as string]], "auth" end -- "missing" would read as a missing object
	local name = source.profile or "default"
	local found, why, code = resolve(all, name, {})
	if found ~= false then return found, why, code end
	return bad(name, "it has no credentials; add aws_access_key_id and aws_secret_access_key to it")
end

return chain
