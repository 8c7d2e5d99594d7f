-- login_lockout.lua - secrets that a service has refused.  They are not tried again for a while, since a few tries lock
-- an account.  After that they are: a lock ends, and a service whose directory of users was down refused everybody.
-- SPDX-License-Identifier: MIT
local task = require "core.task"

local refusals = {}

local WHILE = 900 -- seconds, in which no service is known to lock an account for one try

-- For messages.
refusals.WORDS = ("not retried for %d minutes to avoid account lockout"):format(WHILE // 60)

-- Notes that a secret was refused.
---@param list table<string, table>  of whoever asks; {} at first
---@param secret string
---@param why string
function refusals.note(list, secret, why)
	list[secret] = { at = task.now(), why = why }
end

-- Why a secret is not to be tried now; nil where it may be.
---@param list table<string, table>
---@param secret string
---@return string?
function refusals.of(list, secret)
	local known = list[secret]
	if not known or task.now() - known.at >= WHILE then return nil end
	return known.why
end

return refusals
