-- Combines several providers, for a cluster that spans groups or clouds.
--
--	all_of { gcp.mig { name = "etcd", region = "europe-west1" }, hetzner.labels { role = "etcd" } }
--
-- The inventory is complete only if every provider's is. An instance counts as deleted only if all of them confirm it.
-- SPDX-License-Identifier: MIT
local inventory = require "sdk.inventory"
local options = require "sdk.options"
local task = require "task"

local function has(list, name)
	for _, one in ipairs(list or {}) do
		if one == name then return true end
	end
	return false
end

local function lists(part, name)
	for _, one in ipairs(part.instances) do
		if one.name == name or one.id == name then return true end
	end
	return false
end

-- Names that no provider knows any more.
local function forgotten(parts, missing)
	local names = {}
	for _, member in ipairs(missing or {}) do
		local all = member.name ~= "" and not has(names, member.name)
		for _, part in ipairs(parts) do
			local lost = has(part.forgotten, member.name) or part.gone == "dead"
			all = all and lost and not lists(part, member.name)
		end
		if all then table.insert(names, member.name) end
	end
	return names
end

-- The size of all together; nil where one does not say.
local function total(list, size_of)
	local sum = 0
	for _, one in ipairs(list) do
		if not size_of(one) then return nil end
		sum = sum + size_of(one)
	end
	return sum
end

-- Returns the parts' lists of one key as one list, or nil if no part has that key.
local function joined(parts, key)
	local all
	for _, part in ipairs(parts) do
		if part[key] then all = table.move(part[key], 1, #part[key], #(all or {}) + 1, all or {}) end
	end
	return all
end

-- The machines of all, each once.  Of two groups of one cloud both may tell of a member's machine, or of this one: the
-- group that it is not in calls it leaving, and the other knows better.
local function machines(parts)
	local list, places = {}, {}
	for _, part in ipairs(parts) do
		for _, one in ipairs(part.instances) do
			local place = places[one.id]
			local known = place and list[place].state
			if known == "leaving" then
				list[place] = one
			elseif not known or one.state ~= "leaving" and not (one.state == "dead" and known == "dead") then
				table.insert(list, one)
				places[one.id] = #list
			end
		end
	end
	return list
end

local function union(parts, ask)
	local desired = total(parts, function(part) return part.desired end)
	local all = { instances = machines(parts), complete = true, gone = "dead", lag = 0, desired = desired }
	local sources = {} -- this machine's own first: by that one it is known who tells of its end
	for _, part in ipairs(parts) do
		all.self = all.self or part.self
		all.complete, all.why = all.complete and part.complete, all.why or part.why
		all.gone = part.gone == "dead" and all.gone or "unknown"
		all.lag = math.max(all.lag, part.lag)
		all.size_setting = all.size_setting or part.size_setting
		table.insert(sources, part.self and 1 or #sources + 1, part.source)
	end
	all.self = all.self or ask.standby and inventory.own(nil, { standby = true }) or nil
	all.forgotten = forgotten(parts, ask.missing)
	all.former_volumes, all.scaled_away = joined(parts, "former_volumes"), joined(parts, "scaled_away")
	all.source = table.concat(sources, ", ")
	return inventory.make(all)
end

local function discover(providers, ask)
	local parts, why, code = task.map(providers, function(provider)
		local part, problem, kind = provider {
			missing = ask.missing or {}, deadline = ask.deadline, acts = ask.acts, standby = ask.standby, part = true,
			address = ask.address,
		}
		if not part then return nil, problem, kind end
		return inventory.make { -- a function of the policy's may have returned anything
			self = part.self or false, instances = part.instances, desired = part.desired, complete = part.complete,
			gone = part.gone, lag = part.lag, source = part.source, forgotten = part.forgotten, why = part.why,
			size_setting = part.size_setting, former_volumes = part.former_volumes, scaled_away = part.scaled_away,
		}
	end)
	if not parts then return nil, why, code end
	return union(parts, ask)
end

return setmetatable({}, { __call = function(_, providers)
	for key, one in pairs(type(providers) == "table" and providers or {}) do
		if math.type(key) ~= "integer" or options.func(one) then
			error(("all_of: expected a list of providers, such as gcp.mig(), but entry %s is %s")
				:format(tostring(key), options.shown(one)), 2)
		end
	end
	if type(providers) ~= "table" or not options.read("all_of", providers, { options.func })[1] then
		error('all_of: expected a list of providers, as in all_of { gcp.mig(), static { "10.0.0.11" } }', 2)
	end
	return inventory.fixed(function(ask) return discover(providers, ask or {}) end, total(providers, inventory.fixed_size))
end })
