-- Formats an etcd-bootstrap command for the same policy that an operator can paste into a shell. Secrets among the
-- policy's arguments are masked.
-- SPDX-License-Identifier: MIT
local policy_command = require "config.command"
local quote = require "util.template.quote"
local secrets = require "util.secrets"
local terminal = require "util.terminal"

-- A byte that a terminal or the log would alter is left to printf.
local function shell_word(text)
	if text:find "^[%w_@%%+=:,./-]+$" then return text end
	if utf8.len(text) and terminal.escape(text) == text and not text:find "%c" then return quote.sh(text) end
	return ([["$(printf '%s')"]]):format(text:gsub("[^%w_./]", function(byte) return ("\\%03o"):format(byte:byte()) end))
end

---@param policy Policy
---@param command string
---@param ... string  operands and options
---@return string
return function(policy, command, ...)
	local argv = secrets.words(policy_command(policy, "etcd-bootstrap", command, ...))
	local own = { ... } -- they follow the policy's path; masking would change a key prefix or a --token
	for i, word in ipairs(argv) do argv[i] = shell_word(own[i - 3] or word) end
	return table.concat(argv, " ")
end
