-- Like steady, but never evicts: a dead member stays until an operator runs `etcd-bootstrap evict --member`.
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local plan = require "sdk.plan"
local steady = require "policies.steady"

-- It accepts steady's options, so that a policy file can switch by changing only the name.
local SCHEMA = {
	evict = options.boolean, evict_after = options.seconds_or_none, evict_gone_after = options.seconds_or_none,
}

return plan.policy("cautious", SCHEMA, function(settings)
	settings.evict = false
	return steady(settings)
end)
