-- zone.lua - what the registrars of DNS zones share: records of the members are read, compared with what is
-- wanted, and what differs is written at once; again where others have changed the zone meanwhile.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local records = require "cloud.dns.records"
local task = require "core.task"

local zone = {}

local TRIES = 3 -- of a change, others being at it as well

-- The checks of options that registrars of names have.

function zone.name(value)
	if type(value) ~= "string" or not records.valid(records.name(value)) then
		return 'a host name such as "etcd.example.com"'
	end
end

function zone.members(value)
	if type(value) ~= "boolean" and type(value) ~= "function" then
		return "true, or a function that returns a member's DNS label"
	end
end

function zone.srv(value)
	local words = "true or a list of service names such as { \"etcd\" }"
	if type(value) == "boolean" then return end
	if type(value) == "table" and check.dense(value) then return check.dense(value) end
	if check.texts(value) then return words end
	for _, name in ipairs(value) do
		if not name:find "^%w[%w-]*$" then return words end
	end
end

-- Those of a zone's registrar: what all of them take, and its own.
---@param own table<string, function|table>
---@return table<string, function|table>
function zone.options(own)
	own.name, own.members = { zone.name, needed = true }, zone.members
	own.ttl = { check.whole_seconds(0, (1 << 31) - 1), default = 60 }
	own.srv, own.adopt = zone.srv, check.boolean
	return own
end

-- What is there of what is wanted, and of what was ours before.
local function seen_by(keeper, o, wanted)
	local names, asked = {}, {}
	local function add(name)
		if not asked[name] then table.insert(names, name) end
		asked[name] = true
	end
	add(o.name)
	add(records.owner_name(o))
	for _, set in ipairs(wanted) do add(set.name) end
	local seen, why, code = keeper.read(names)
	if not seen then return nil, why, code end
	names = {}
	for _, name in ipairs(records.kept_names(o, wanted, seen)) do add(name) end
	local rest
	rest, why, code = keeper.read(names)
	if not rest then return nil, why, code end
	return table.move(rest, 1, #rest, #seen + 1, seen)
end

-- One reading, and the change that it asks for -> Registration | nil, message, code, whether to do it again: "read", to
-- see whether the reading was whole.  The names are read one after the other, and another machine that registers the
-- same members may write in between: then its records are seen without the mark that says whose they are.
local function once(keeper, what, o, want, wanted)
	local seen, why, code = seen_by(keeper, o, wanted)
	if not seen then return nil, why, code end
	local plan
	plan, why, code = records.compare(o, want, wanted, seen)
	if not plan then return nil, why, code, code == "conflict" and "read" end
	local changed = plan.changes[1] ~= nil
	if changed and not want.dry then
		local done, again
		done, why, code, again = keeper.write(plan.changes, seen)
		if not done then return nil, why, code, again end
		plan.values = plan.wanted
	end
	return { what = what, values = plan.values, wanted = plan.wanted, changed = changed }
end

-- (waits) Make the zone tell of the members, or with want.dry say what would change.
---@param keeper ZoneKeeper
---@param what string  the registration's name
---@param o {name: string, ttl: integer, srv: boolean|string[]|nil, members: boolean|function|nil, adopt: boolean?}
---@param want Want
---@return Registration|nil, string?, Code?
function zone.settle(keeper, what, o, want)
	local wanted, why, code = records.wanted(o, want)
	if not wanted then return nil, why, code end
	local before
	for try = 1, TRIES do
		local done, again
		done, why, code, again = once(keeper, what, o, want, wanted)
		if done then return done end
		if not again or try == TRIES or again == "read" and why == before then return nil, why, code end
		before = why
		task.sleep(math.random())
	end
end

return zone
