-- Formats an etcd-bootstrap command for the same policy that an operator can paste into a shell. Secrets among the
-- policy's arguments are masked.
-- SPDX-License-Identifier: MIT
local policy_command = require "config.command"
local secrets = require "util.secrets"
local shell = require "util.shell"

---@param policy Policy
---@param command string
---@param ... string  operands and options
---@return string
return function(policy, command, ...)
	local argv = secrets.words(policy_command(policy, "etcd-bootstrap", command, ...))
	local own = { ... } -- they follow the policy's path; masking would change a key prefix or a --token
	for i, word in ipairs(argv) do argv[i] = shell.word(own[i - 3] or word) end
	return table.concat(argv, " ")
end
