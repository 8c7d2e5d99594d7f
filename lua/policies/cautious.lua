-- cautious.lua - decides like steady, but evicts nobody: a dead member stays listed until a person removes it.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local maker = require "sdk.policy"
local steady = require "policies.steady"

-- The options of steady are accepted, so that only the name has to be changed in a policy file.
local OPTIONS = { evict = check.boolean, evict_after = check.seconds_or_none, evict_gone_after = check.seconds_or_none }

return maker("cautious", OPTIONS, function(o)
	o.evict = false
	return steady(o)
end)
