-- Formats an etcd-bootstrap command for the same policy that an operator can paste into a shell. Secrets are masked.
-- SPDX-License-Identifier: MIT
local policy_command = require "config.command"
local quote = require "util.template.quote"
local secrets = require "util.secrets"

---@param policy Policy
---@param command string
---@param ... string  operands and options
---@return string
return function(policy, command, ...)
	local argv = secrets.words(policy_command(policy, "etcd-bootstrap", command, ...))
	for i, word in ipairs(argv) do argv[i] = word:match "^[%w_@%%+=:,./-]+$" or quote.sh(word) end
	return table.concat(argv, " ")
end
