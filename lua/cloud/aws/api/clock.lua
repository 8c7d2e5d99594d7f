-- clock.lua - the time as AWS sees it.  A machine that boots may not have set its clock yet, and a
-- signature more than five minutes off is refused; so what a server's Date says is kept for the
-- process, and everything of AWS asks here what time it is.
-- SPDX-License-Identifier: MIT
local date = require "util.date"
local task = require "core.task"

local clock = {
	offset = 0, -- seconds to add to this machine's own
}

local NEGLIGIBLE = 240 -- seconds; the strictest services allow 300

-- Unix time, corrected.
---@return number
function clock.now()
	return task.time() + clock.offset
end

-- Learn the time from a response that rejected a request for its time -> whether the time used was so far off that
-- another attempt makes sense.  o: {sent, received = task.time() around the exchange, offset = the one used}. A
-- response from a cache is ignored, since its Date is old.
---@param response {headers: table<string, string>}
---@param o {sent: number, received: number, offset: number}
---@return boolean
function clock.correct(response, o)
	local said = response.headers.date
	local at = said and not response.headers.age and date.http(said)
	local offset = at and at - (o.sent + o.received) / 2
	if not offset or math.abs(offset - o.offset) <= NEGLIGIBLE then return false end
	clock.offset = offset
	return true
end

return clock
