-- The Azure Instance Metadata Service: this VM's description and its managed identity.
-- SPDX-License-Identifier: MIT
local exchange = require "cloud.rest.exchange"
local token = require "cloud.rest.token"
local url = require "cloud.rest.url"

local azure = {}

-- The service returns these for up to 70 s while it starts or is updated.
local TEMPORARY = { [404] = true, [410] = true }

---Sends a request below /metadata/: a POST if there is a body, otherwise a GET.
---@param path string
---@param deadline number
---@param body table?
---@return any, any, Code?, table?  as rest.request
function azure.metadata(path, deadline, body)
	local host = os.getenv "AZURE_POD_IDENTITY_AUTHORITY_HOST" or "http://169.254.169.254"
	return exchange.ask {
		what = "azure metadata", url = host .. "/metadata/" .. path, headers = { Metadata = "true" }, direct = true,
		method = body and "POST", body = body, text = body ~= nil, busy = TEMPORARY, timeout = 5, deadline = deadline,
	}
end

---Returns the `compute` object of this VM.
---@param deadline number
---@return table?, string?, Code?
function azure.instance(deadline)
	local body, message, code = azure.metadata("instance?api-version=2021-02-01", deadline)
	if not body then return nil, message, code end
	if type(body.compute) ~= "table" or type(body.compute.subscriptionId) ~= "string" then
		return nil, "cannot identify this node: the Azure instance metadata has no compute.subscriptionId; "
			.. "check that this node is an Azure VM", "parse"
	end
	return body.compute
end

---Returns a token source for the managed identity.
---@param o {resource: string, client_id: string?}
---@return rest.TokenSource
function azure.token(o)
	local path = ("identity/oauth2/token?api-version=2018-02-01&resource=%s%s")
		:format(url.encode(o.resource), o.client_id and "&client_id=" .. url.encode(o.client_id) or "")
	return token.new(function(deadline)
		local body, message, code, response = azure.metadata(path, deadline)
		if not body then
			local rejected = response and response.status == 400
			return nil, rejected and message .. "; check that this VM has a managed identity" or message, code
		end
		if type(body.access_token) ~= "string" then
			return nil, "cannot authenticate to Azure: the instance metadata response has no access_token; "
				.. "check that this VM has a managed identity", "parse"
		end
		return body.access_token, "this VM's managed identity"
	end)
end

return azure
