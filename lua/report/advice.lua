-- The advice that several problems share. Pure.
-- SPDX-License-Identifier: MIT

local advice = {}

local MAX_NAMES = 5

advice.RESUME = "run `etcd-bootstrap resume`"

---Sorts a list of names, and joins the first few.
---@param list string[]
---@return string
function advice.names(list)
	table.sort(list)
	return table.concat(list, ", ", 1, math.min(#list, MAX_NAMES)) .. (#list > MAX_NAMES and ", and others" or "")
end

---Splits a message into its first sentence, which states the fault, and the advice that follows, if any.
---@param message string
---@return string, string?
function advice.split(message)
	local fault, rest = message:match "^(.-)%. (%u.*)$"
	return fault or message, rest
end

---Returns how to start etcd on this node. Nothing shows whether a unit has tried to, so it covers both cases.
---@param host Host
---@return string
function advice.start_here(host)
	local text = "start the service (etcd-bootstrap run or supervise). If it has been started, read its log and etcd's to "
		.. "see why etcd is not running"
	if not host.root_only then return text end
	return ("%s. Only root can write to %s: if the service runs as another user, as the packaged unit does, make that "
		.. "user the owner"):format(text, table.concat(host.root_only, ", "))
end

return advice
