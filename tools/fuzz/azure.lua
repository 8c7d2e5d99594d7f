-- A connection string gives an error, or credentials that are safe in a URL and redacted. Called by azure.c.
-- SPDX-License-Identifier: MIT
local environment, redacted = {}, false

package.loaded["log"] = { secret = function() redacted = true end }
package.loaded["core.log"] = package.loaded["log"]
package.loaded["net"] = package.loaded["core.net"]
package.loaded["sdk.rest"] = { getenv = function(name) return environment[name] end }
package.loaded["sdk.store"] = {}

return function(resolve, text)
	environment.AZURE_STORAGE_CONNECTION_STRING, redacted = text, false
	local found, message = resolve {}
	if not found then return assert(type(message) == "string") end
	assert(found.account:find "^%w+$" and found.endpoint:find "^https?://[^%s@?#]+$")
	assert(not (found.sas or ""):find "[%s%c#?]")
	assert(redacted == ((found.key or found.sas) ~= nil))
end
