-- Calls a policy's `decide` on sample facts, and its own `discover` as far as that needs no network.
--
-- A failure is a warning only if it would also occur on a real node. If the script has read something that this host or
-- the sample lacks, such as a file or a tag, it is a note.
-- SPDX-License-Identifier: MIT
local guarded = require "util.guarded"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local lint = require "cli.check.lint"
local paths = require "util.paths"
local proposal = require "config.proposal"
local samples = require "testing.samples"
local seam = require "core.seam"
local source = require "util.source"
local standby = require "util.standby"
local tables = require "util.tables"
local task = require "core.task"

local dry_run = {}

-- The facts whose real values a sample cannot know.
local MADE_UP = tables.set [[address addresses backups client_url client_urls db_size db_size_in_use desired endpoints
	etcd_name etcd_version id instance launched marker marker_configured name path peer_url peer_urls quota raft_index
	region revision self source tags token version zone]]

-- The errors that no file or tag can explain.
local CERTAIN = {
	"cannot assign ", 'unknown name "', " is not allowed in ", " is not available to scripts", " returned nothing",
	"attempt to call a nil value %(method", "attempt to concatenate a [tb]", "a nil value %(field 'cluster'%)",
	"attempt to compare number with string", "attempt to compare string with number", "time limit exceeded",
}

local NOTE = "%s (this is only a note, because %s)"

local function is_users(info)
	return source.texts[info.source:sub(2)] ~= nil
end

-- The search for a module does not count, although a script starts it.
local function called_by_script()
	for level = 3, math.huge do
		local info = debug.getinfo(level, "S")
		if not info or info.source:find "lua/config/modules%.lua$" then return false end
		if is_users(info) then return true end
	end
end

-- The files in the policy's directory are deployed with it.
local function is_deployed(policy, path)
	return paths.resolved(paths.absolute(path) or ""):find(paths.resolved(paths.absolute(policy.path) or ""):match "^.*/",
		1, true) == 1
end

-- Calls `f`. Returns whether a script has `missed` a file or variable, whether other I/O was `blocked`, and as `doubt`
-- the first thing that it has read and a real node may have otherwise.
local function watch(policy, f, ...)
	local seen = {}
	seam.handle(function(name, primitive, subject, ...)
		seen.blocked = seen.blocked or not name:find "^[fo]s%."
		local results = table.pack(primitive(subject, ...))
		if results[1] == nil and called_by_script() then
			local kind = name == "os.getenv" and "environment variable " or ""
			seen.missed, seen.doubt = true, seen.doubt or ("this host has no %s%s"):format(kind, subject)
		elseif (name == "os.getenv" or name:find "^fs%." and not is_deployed(policy, subject)) and called_by_script() then
			seen.doubt = seen.doubt or ("%s may differ on a node"):format(subject)
		end
		return table.unpack(results, 1, results.n)
	end)
	pcall(f, ...)
	seam.handle(nil)
	return seen
end

-- Makes a script's reading of a made-up fact, or its lookup of an unknown node, set `found.fact`.
local function mark_made_up(value, found, name)
	if type(value) ~= "table" or getmetatable(value) then return end
	local hidden = {}
	setmetatable(value, { __index = function(_, key)
		local fact = MADE_UP[key] and key or name == "probes" and name
		if fact and is_users(debug.getinfo(2, "S")) then found.fact = fact end
		return hidden[key]
	end })
	for key, entry in pairs(value) do
		if MADE_UP[key] then hidden[key], value[key] = entry, nil else mark_made_up(entry, found, key) end
	end
end

local function is_certain(message)
	return tables.any(CERTAIN, function(pattern) return message:find(pattern) end)
end

-- What the top level of the policy has read can reach a function only through a variable.
local function doubt_about_host(policy, f, reload)
	if tables.any(source.texts, function(text) return text:find "%f[%w_.]net%.%l" end) then
		return "a node has another network configuration" -- which is not read through the seam
	end
	for i = 1, debug.getinfo(f, "u").nups do
		if debug.getupvalue(f, i) ~= "_ENV" then return watch(policy, reload).doubt end
	end
end

-- Returns what may explain that `decide` fails on these facts.
local function excuse(policy, facts, reload)
	local found = {}
	local seen = watch(policy, guarded.pure, "decide", function(copy)
		mark_made_up(copy, found)
		policy.decide(copy)
	end, facts)
	if found.fact then return ("the sample has no real `%s`"):format(found.fact) end
	return seen.doubt or doubt_about_host(policy, policy.decide, reload)
end

---@param policy Policy
---@param reload function  loads the policy again
---@return string? warning, string? note
function dry_run.decide(policy, reload)
	local note, seen = nil, {}
	local situations = samples.situations(policy)
	-- Steps of 25 hours reach every hour and every weekday.
	for hours = 0, is_users(debug.getinfo(policy.decide, "S")) and 23 * 25 or 0, 25 do
		for _, situation in ipairs(situations) do
			local facts = tables.copy(situation.facts)
			facts.now = facts.now + hours * 3600
			local _, message = guarded.read("decide", policy.decide, proposal.read,
				guarded.pure("decide", policy.decide, facts))
			if message and not seen[message] then
				seen[message] = true
				local doubt = not is_certain(message)
					and (not facts.inventory and "that ends when the provider responds" or excuse(policy, facts, reload))
				local when = hours > 0 and os.date("! on %A at %H:%M UTC", facts.now) or ""
				message = ("in a dry run for %s%s: %s"):format(situation.name, when, message)
				if not doubt then return message, note end
				note = note or NOTE:format(message, doubt)
			end
		end
	end
	return nil, note
end

local function check_list(policy, list)
	local count, size = inventory.count(list.instances), policy.size or list.desired
	if standby.is(policy) then return nil end
	if not list.complete then
		local intended = tables.any(source.texts, function(text) return text:find "complete%s*=" end)
		return not intended and lint.INCOMPLETE or nil
	end
	if not size then return lint.NO_SIZE end
	if count < math.max(size, 1) then
		return ("the provider lists %d instances, but the desired size is %d, so a new cluster would wait")
			:format(count, size)
	end
	list.instances = tables.filter(list.instances, function(instance) return not instance.why end)
	local _, message = identity.derive(policy, list)
	for _, instance in ipairs(list.instances) do
		message = message or instance.state == "live" and not instance.peer_url
			and ("instance %s has no address of the kind that etcd.address selects"):format(instance.id) or nil
	end
	return message
end

---@param policy Policy
---@param reload function  loads the policy again
---@return string? warning, string? note
function dry_run.discover(policy, reload)
	if not is_users(debug.getinfo(policy.discover, "S")) then return nil end
	local list, message, code
	local function discover()
		local _ <close> = standby.discovery { any_self = true } -- this host need not be in the list
		list, message, code = guarded.read("discover", policy.discover, inventory.read,
			guarded.pure("discover", policy.discover, { missing = {}, deadline = task.now() + 1 }))
	end
	local seen = watch(policy, discover)
	if seen.blocked or seen.missed then return nil end
	if not list and (code ~= "usage" and code ~= "parse" or message:find " is not allowed in ") then return nil end
	discover() -- the watch has moved the place of an error
	message = list and check_list(policy, list) or message
	if not message then return nil end
	local doubt = not is_certain(message) and (seen.doubt or doubt_about_host(policy, policy.discover, reload))
	message = "in a dry run of `discover` on this host: " .. message
	if doubt then return nil, NOTE:format(message, doubt) end
	return message
end

return dry_run
