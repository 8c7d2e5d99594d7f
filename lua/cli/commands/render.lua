-- render.lua - the `render` command: prints the outputs for a sample node.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local handover = require "reconcile.handover"
local json = require "core.json"

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	local texts, why = handover.render(policy, options.as or "founder")
	if not texts then return exit.usage(options.policy .. ": " .. why) end
	local by_path = {}
	for _, one in ipairs(texts) do
		by_path[one.path] = one.text
		if not options.json then io.stdout:write("== ", one.path, "\n", one.text, one.text:find "[^\n]$" and "\n" or "") end
	end
	if options.json then io.stdout:write(json.encode { outputs = by_path }, "\n") end
	return exit.OK
end
