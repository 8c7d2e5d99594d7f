-- sts.lua - assumes a role at the Security Token Service of the region, which returns temporary credentials.
-- SPDX-License-Identifier: MIT
local exchange = require "cloud.aws.api.exchange"
local keys = require "cloud.aws.identity.keys"
local log = require "core.log"
local remote = require "util.remote_errors"
local textfile = require "util.textfile"

local sts = {}

local TOKEN_MOST = 1 << 16 -- bytes

local CREDENTIALS = { AccessKeyId = true, SecretAccessKey = true, SessionToken = true, Expiration = true }

-- o: {role, session, duration, external_id, source = for messages}
local function params_of(o)
	return {
		RoleArn = o.role, RoleSessionName = o.session or "etcd-bootstrap", DurationSeconds = o.duration,
		ExternalId = o.external_id,
	}
end

---Explains why STS did not let this node assume the role.
---@param o {role: string, file: string?, from: string?}  a web identity's `file`, or the source of the caller's keys
---@param code Code
---@param response table
---@return string
local function rejection(o, code, response)
	local advice
	if not o.file then
		advice = ("the credentials from %s lack the permission sts:AssumeRole. "
			.. "Allow it in IAM and in the role's trust policy"):format(o.from)
	elseif code == "denied" then
		advice = ("its trust policy must allow sts:AssumeRoleWithWebIdentity for the web identity token in %s"):format(o.file)
	else
		advice = ("STS rejected the web identity token in %s; check its expiry and issuer"):format(o.file)
	end
	return ("cannot assume the IAM role %s: %s (status %d: %s)"):format(o.role, advice, response.status,
		remote.excerpt(response.error.code .. ": " .. response.error.message))
end

local function ask(action, o, params, supply)
	local decoded, why, code, response = exchange.run({
		service = "sts", action = action, params = params,
		shape = { [action .. "Response"] = { [action .. "Result"] = { Credentials = CREDENTIALS } } },
	}, supply)
	if not decoded and response and response.error and (code == "denied" or code == "auth" and o.file) then
		return nil, rejection(o, code, response), code
	end
	if not decoded then return nil, ("cannot get AWS credentials from %s: %s"):format(o.source, why), code end
	local result = decoded[action .. "Response"][action .. "Result"]
	local given = result and result.Credentials or {}
	return keys.make(o.source, {
		access_key = given.AccessKeyId, secret_key = given.SecretAccessKey, token = given.SessionToken,
		expires = given.Expiration,
	})
end

-- (waits) Assumes a role with other credentials.
---@param o {role: string, session: string?, duration: string?, external_id: string?, source: string}
---@param from Keys
---@return Keys|nil, string?, Code?
function sts.assume(o, from)
	return ask("AssumeRole", { role = o.role, source = o.source, from = from.source }, params_of(o),
		function() return from end)
end

local function token_of(o)
	local text, why, code = textfile.read(o.file, TOKEN_MOST, o.user)
	text = text and text:gsub("%s+$", "")
	if text and text ~= "" then
		log.secret(text)
		return text
	end
	return nil, ("cannot get AWS credentials from %s: %s")
		:format(o.source, why or ("the token file %s is empty"):format(o.file)), code or "auth"
end

-- (waits) Assumes a role with the token in a file.  The file is renewed by another program, so it is read each time,
-- and once more where the token was too old.  The request is not signed.
---@param o {role: string, file: string, user: User?, session: string?, source: string}
---@return Keys|nil, string?, Code?
function sts.web_identity(o)
	local function unsigned() return false end
	local params, found = params_of(o), nil
	local token, why, code = token_of(o)
	while token and token ~= params.WebIdentityToken do
		params.WebIdentityToken = token
		found, why, code = ask("AssumeRoleWithWebIdentity", o, params, unsigned)
		if found or code ~= "auth" then break end
		token = token_of(o)
	end
	return found, why, code
end

return sts
