-- Calls a policy's `decide` on sample facts, and its own `discover` as far as that needs no network.
--
-- A failure is a warning only if it would also occur on a real node. If the script has read something that this host or
-- the sample lacks, such as a file, a --set option or a tag, it is a guess.
-- SPDX-License-Identifier: MIT
local guarded = require "script.guarded"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local lint = require "lint.lint"
local paths = require "util.paths"
local proposal = require "config.proposal"
local samples = require "testing.samples"
local sandbox = require "config.sandbox"
local sealed = require "script.sealed"
local seam = require "core.seam"
local source = require "script.source"
local standby = require "script.standby"
local tables = require "util.tables"
local task = require "core.task"

local dry_run = {}

-- The facts whose real values a sample cannot know.
local MADE_UP = [[address addresses api applied backups by_hostname client_url client_urls cluster_id cluster_version
	complete db_size db_size_in_use desired endpoints etcd_name etcd_version gone id instance key lag launched leader
	marker marker_tag member member_id name own path peer_url peer_urls quota raft_index region revision self since source
	tags token version why witnesses zone]]

-- Lua's errors about a value of the wrong type, which no missing file or tag explains.
local TYPE_ERRORS = {
	"attempt to call a nil value %(method", "attempt to concatenate a table", "attempt to compare number with string",
	"attempt to compare string with number",
}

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

-- The files in the policy's directory are deployed with it, except an empty one that is filled in later.
local function is_deployed(policy, path, content)
	if type(content) == "string" and not content:find "%w" then return false end
	return paths.resolved(paths.absolute(path) or ""):find(paths.resolved(paths.absolute(policy.path) or ""):match "^.*/",
		1, true) == 1
end

-- Calls `f`. Returns whether a script has `missed` a file or variable, whether other I/O was `blocked`, whether it has
-- read any `input`, and as `doubt` the first thing that it has read and a real node may have otherwise.
local function watch(policy, f, ...)
	local seen = {}
	for key in pairs(sandbox.asked) do sandbox.asked[key] = nil end
	seam.handle(function(name, primitive, subject, ...)
		seen.blocked = seen.blocked or not name:find "^[fo]s%."
		local results = table.pack(primitive(subject, ...))
		if not called_by_script() then return table.unpack(results, 1, results.n) end
		seen.input = true
		if results[1] == nil then
			local kind = name == "os.getenv" and "environment variable " or ""
			seen.missed, seen.doubt = true, seen.doubt or ("this host has no %s%s"):format(kind, subject)
		elseif name == "os.getenv" or name:find "^fs%." and not is_deployed(policy, subject, results[1]) then
			seen.doubt = seen.doubt or ("%s may differ on a node"):format(subject)
		end
		return table.unpack(results, 1, results.n)
	end)
	pcall(f, ...)
	seam.handle(nil)
	for _, key in ipairs(tables.sorted(sandbox.asked)) do
		seen.input, seen.doubt = true, seen.doubt or not sandbox.args[key] and "a node may have --set " .. key or nil
	end
	return seen
end

-- Calls `on_read` with the name of each of these facts that a script reads, also if it looks up an unknown node.
local function trace(value, names, on_read, name)
	if type(value) ~= "table" or getmetatable(value) then return end
	local hidden = {}
	setmetatable(value, { __index = function(_, key)
		local fact = (names[key] or key == "cluster" and not name) and key or name == "probes" and name
		if fact and is_users(debug.getinfo(2, "S")) then on_read(fact) end
		return hidden[key]
	end })
	for key, entry in pairs(value) do
		if names[key] then hidden[key], value[key] = entry, nil end
		trace(entry, names, on_read, key)
	end
end

local function is_type_error(message)
	return tables.any(TYPE_ERRORS, function(pattern) return message:find(pattern) end) -- external text: Lua
end

-- What the top level of the policy has read can reach a function only through a variable.
local function has_variables(f, visited)
	if visited[f] or not is_users(debug.getinfo(f, "S")) then return false end
	visited[f] = true
	for i = 1, debug.getinfo(f, "u").nups do
		local name, value = debug.getupvalue(f, i)
		if type(value) == "function" then
			if has_variables(value, visited) then return true end
		elseif name ~= "_ENV" and not sealed.is(value) then
			return true
		end
	end
end

-- The inputs that `watch` does not see.
local UNWATCHED = {
	{ "%f[%w_.]net%.%l", "a node has another network configuration" },
	{ "%f[%w_.]args%f[^%w_.]%s*[^%s=]", "a node may have other arguments" },
}

-- Returns what may differ on a node for a function that was `seen`, and whether it has any input.
local function doubt_about_host(policy, f, seen, reload)
	for _, input in ipairs(UNWATCHED) do
		if tables.any(source.texts, function(text) return text:find(input[1]) end) then return seen.doubt or input[2] end
	end
	local asked = sandbox.asked
	local loading = has_variables(f, {}) and watch(policy, reload) or {}
	sandbox.asked = asked -- `f` still belongs to the first load
	return seen.doubt or loading.doubt, seen.input or loading.input
end

-- Returns what may explain that `decide` fails on these facts.
local function excuse(policy, facts, message, reload)
	if is_type_error(message) then return nil end
	if not facts.inventory then return "that ends when the provider responds" end
	local names = tables.set(MADE_UP .. (select(2, samples.size(policy)) and "" or " instances list members probes"))
	if policy.etcd.data_dir == false then names.data_dir = true end
	local made_up, last, results
	local seen = watch(policy, guarded.pure, "decide", function(copy)
		trace(copy, names, function(fact) last, made_up = fact, fact ~= "cluster" and fact or made_up end)
		results = { policy.decide(copy) }
	end, facts)
	if results and results[1] == nil then return results[2] and "`decide` may return that error on purpose" end
	if last == "cluster" and message:find "a nil value %(field 'cluster'%)" then return nil end -- external text: Lua
	return made_up and ("the sample has no real `%s`"):format(made_up)
		or doubt_about_host(policy, policy.decide, seen, reload)
end

---Returns the first certain failure, or else the first one, and why that is a guess.
---@param policy Policy
---@param reload function  loads the policy again
---@return string? finding, string? doubt
function dry_run.decide(policy, reload)
	local guess, seen = {}, {}
	local situations = samples.situations(policy)
	-- Steps of 25 hours reach every hour and every weekday.
	for hours = 0, is_users(debug.getinfo(policy.decide, "S")) and 23 * 25 or 0, 25 do
		for _, situation in ipairs(situations) do
			local facts, began = tables.copy(situation.facts), os.clock()
			facts.now = facts.now + hours * 3600
			local _, message = guarded.read("decide", policy.decide, proposal.read,
				guarded.pure("decide", policy.decide, facts))
			if message and not seen[message] then
				seen[message] = true
				local doubt = os.clock() - began < guarded.CPU_LIMIT and excuse(policy, facts, message, reload)
				local when = hours > 0 and os.date("! on %A at %H:%M UTC", facts.now) or ""
				message = ("in a dry run for %s%s: %s"):format(situation.name, when, message)
				if not doubt then return message end
				if not guess[1] then guess = { message, doubt } end
			end
		end
	end
	return guess[1], guess[2]
end

local function check_list(policy, list, has_input)
	local count, size = inventory.count(list.instances), policy.size or list.desired
	if standby.is(policy) then return nil end
	if not list.complete then
		local intended = tables.any(source.texts, function(text) return text:find "complete%s*=" end)
		return not intended and lint.INCOMPLETE or nil, list.gone ~= "dead" and lint.JOINS_ONLY or nil
	end
	if not size then return lint.NO_SIZE, lint.JOINS_ONLY end
	if count < math.max(size, 1) then
		return ("the provider lists %d instances, but the desired size is %d, so a new cluster would wait")
			:format(count, size), has_input and "the provider's input may list more by then" or nil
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
---@return string? finding, string? doubt
function dry_run.discover(policy, reload)
	if not is_users(debug.getinfo(policy.discover, "S")) then return nil end
	local list, message, code
	local function discover()
		local _ <close> = standby.discovery { any_self = true } -- this host need not be in the list
		list, message, code = guarded.read("discover", policy.discover, inventory.read,
			guarded.pure("discover", policy.discover, { missing = {}, deadline = task.now() + 1 }))
	end
	local refusals = seam.refusals()
	local seen = watch(policy, discover)
	if seen.blocked or seen.missed then return nil end
	if not list and (code ~= "usage" and code ~= "parse" or seam.refusals() > refusals) then return nil end
	discover() -- the watch has moved the place of an error
	local doubt, has_input = doubt_about_host(policy, policy.discover, seen, reload)
	local list_doubt
	if list then message, list_doubt = check_list(policy, list, has_input) end
	if not message then return nil end
	return "in a dry run of `discover` on this host: " .. message,
		not is_type_error(message) and (doubt or list_doubt) or nil
end

return dry_run
