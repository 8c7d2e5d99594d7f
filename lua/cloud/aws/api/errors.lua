-- errors.lua - reads the errors of AWS, which come as XML or JSON, and says what each error code means for us.  The
-- answer may also come from a proxy in between and be HTML, so no format is taken for granted.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local tables = require "util.tables"
local xml = require "core.xml"

local errors = {}

local ERROR = { Code = true, Message = true, Region = true }
local SHAPE = {
	Response = { Errors = { Error = { ERROR } } },
	ErrorResponse = { Error = ERROR, Errors = { Error = { ERROR } } }, -- the second is moto's alone
	Error = ERROR,
	InvalidChangeBatch = { Messages = { Message = { true } } },
}

-- There were too many requests: later ones will be answered.
local THROTTLED = tables.set [[
	Throttling ThrottlingException ThrottledException RequestThrottled RequestThrottledException SlowDown
	TooManyRequestsException RequestLimitExceeded EC2ThrottledException LimitExceededException
	BandwidthLimitExceeded PriorRequestNotComplete TransactionInProgressException
	ProvisionedThroughputExceededException
]]

-- A failure that may not occur again when the request is repeated at once.
local TRANSIENT = tables.set [[
	RequestTimeout RequestTimeoutException InternalError InternalFailure ServiceUnavailable IDPCommunicationError
]]
local TRANSIENT_STATUS = { [408] = true, [500] = true, [502] = true, [503] = true, [504] = true, [509] = true }

local DENIED = tables.set [[
	AccessDenied AccessDeniedException UnauthorizedOperation UnauthorizedAccess AllAccessDisabled AuthorizationError
]]

-- The credentials or the signature were rejected.
local AUTH = tables.set [[
	AuthFailure SignatureDoesNotMatch InvalidSignatureException IncompleteSignature MissingAuthenticationToken
	InvalidClientTokenId InvalidAccessKeyId UnrecognizedClientException InvalidToken InvalidIdentityToken
	OptInRequired AuthorizationHeaderMalformed RequestTimeTooSkewed RequestInTheFuture
	IncompleteSignatureException MissingAuthenticationTokenException
]]

-- New credentials may help.
local EXPIRED = tables.set "ExpiredToken ExpiredTokenException RequestExpired TokenRefreshRequired"

-- Errors that a wrong clock can cause.
local SKEWED = tables.set [[
	RequestTimeTooSkewed RequestExpired RequestInTheFuture SignatureDoesNotMatch InvalidSignatureException AuthFailure
]]

local CONFLICT = tables.set [[
	PreconditionFailed ConditionalRequestConflict OperationAborted ConditionalCheckFailedException ConflictException
	ResourceConflictException PreconditionFailedException
]]

-- These codes say that something else is missing than what was asked for.
local NOT_ABSENT = tables.set "NoSuchBucket NoSuchUpload"

-- The error in a body -> {code, message, region} | nil: the body is not an error of AWS
---@param body string
---@return {code: string, message: string, region: string?}?
function errors.read(body)
	local t = xml.decode(body, SHAPE)
	if not t then return nil end
	if t.InvalidChangeBatch then
		local messages = t.InvalidChangeBatch.Messages
		return { code = "InvalidChangeBatch", message = messages and table.concat(messages.Message, "; ") or "" }
	end
	local outer = t.Response or t.ErrorResponse
	local list = outer and outer.Errors and outer.Errors.Error
	local found = t.Error or outer and outer.Error or list and list[1]
	if not found then return nil end
	local code = (found.Code or ""):gsub("^Client%.", ""):gsub("^Server%.", "")
	return { code = code, message = found.Message or "", region = found.Region }
end

local function string_at(object, key)
	return type(object) == "table" and type(object[key]) == "string" and object[key] or nil
end

---Returns the error of a JSON API, or nil if the response names none. The name may be written "namespace#Name:URL".
---@param response {headers: table<string, string>, body: string}
---@return {code: string, message: string}?
function errors.read_json(response)
	local body = json.decode(response.body)
	local name = response.headers["x-amzn-errortype"] or string_at(body, "__type") or string_at(body, "code")
		or string_at(body, "Code")
	if not name then return nil end
	local code = name:match "^[^:,]*":gsub("^.*#", "")
	return { code = code, message = string_at(body, "message") or string_at(body, "Message") or "" }
end

local function code_of(status, name)
	if THROTTLED[name] or status == 429 then return "throttled" end
	if DENIED[name] then return "denied" end
	if AUTH[name] or EXPIRED[name] then return "auth" end
	if CONFLICT[name] then return "conflict" end
	if NOT_ABSENT[name] then return "http" end
	local stem = name:gsub("Exception$", ""):gsub("Fault$", "")
	if stem:find "^NoSuch" or stem:find "NotFound$" or stem:find "DoesNotExist$" then return "missing" end
	if name == "" and status == 403 then return "denied" end
	if name == "" and status == 401 then return "auth" end
	return "http"
end

-- What follows from a response with an error.  found: the result of errors.read; without it only the status is known.
---@param status integer
---@param found {code: string}?
---@return {code: Code, retry: "throttle"|"transient"|nil, expired: boolean, skewed: boolean}
function errors.judge(status, found)
	local name = found and found.code
	local verdict = { code = "http", expired = EXPIRED[name] or false, skewed = SKEWED[name] or false }
	if found or status == 429 then verdict.code = code_of(status, name or "") end
	if verdict.code == "throttled" then
		verdict.retry = "throttle"
	elseif TRANSIENT_STATUS[status] or TRANSIENT[name] then
		verdict.retry = "transient"
	end
	return verdict
end

-- The code of a failure, for callers that repeat a request: an error in the request itself does not pass, so it gets
-- the code "usage".
---@param code Code
---@param response table?  of the refusal
---@return Code
function errors.lasting(code, response)
	if code == "http" and response and response.error and not errors.judge(response.status, response.error).retry then
		return "usage"
	end
	return code
end

return errors
