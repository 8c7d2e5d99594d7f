-- Holds back the expected problems, which every bootstrap, rollout and replacement passes through, until they have
-- lasted for a grace period in which the cluster made no progress. Pure.
-- SPDX-License-Identifier: MIT
local clusters = require "facts.clusters"
local tables = require "util.tables"

local grace = {}

grace.PERIOD = 15 -- seconds

---@alias Grace fun(list: Problem[], f: Facts?, now: number): Problem[]  returns the problems to report

-- Returns a string that changes with each step of a membership change, and with each maintenance operation.
local function progress(f)
	local steps = { f.maintenance }
	for _, member in ipairs(f.cluster.members) do
		table.insert(steps, ("%s %s %s"):format(member.id, member.started, member.learner))
	end
	table.sort(steps)
	return table.concat(steps, "\n")
end

-- Returns a number that rises as the nodes answer the roll call, and again as they start etcd.
local function turnout(f)
	local sum = 0
	for _, probe in pairs(f and f.probes or {}) do
		sum = sum + (clusters.is_etcd(probe) and 2 or probe.verdict == "waiting" and 1 or 0)
	end
	return sum
end

local function key_of(problem) return problem.subject .. " " .. problem.cause end

-- Returns a function that tells whether a transient problem has persisted, or kept recurring, for a whole period.
local function transient_timer()
	local first, last, present = 0, -math.huge, false
	return function(list, now)
		if not present and now > last + grace.PERIOD then first = now end
		present = tables.find(list, "transient", true) ~= nil
		if present then last = now end
		return now >= first + grace.PERIOD
	end
end

-- Returns a function that tells whether these are the first facts with quorum after some without. Their probes may have
-- waited for that quorum, so a voter that refused the connection at once may be running by now.
local function quorum_watch()
	local last, appeared
	return function(f)
		if f and f ~= last then appeared, last = last and not last.cluster and f.cluster, f end
		return f and appeared
	end
end

---Returns a filter for successive lists of problems. They share one timer, because a lasting fault may show as a
---different problem in each pass. A problem that has been reported stays so until it is gone. What appears beside it is
---another fault, and gets its own grace period, as does a transient problem.
---@return Grace
function grace.new()
	local since, new_since ---@type number?, number?  when there began to be expected problems, and unreported ones
	local last_step, highest, reported, has_persisted = "", 0, {}, transient_timer()
	local has_new_quorum = quorum_watch()
	return function(list, f, now)
		local outdated = has_new_quorum(f) and tables.find(list, "cause", "member-down")
		local step = f and f.cluster and progress(f) or last_step
		if not since or step ~= last_step or turnout(f) > highest then since, highest = now, turnout(f) end
		local expected = tables.filter(list, function(problem) return problem.expected end)
		local lasting = tables.filter(expected, function(problem) return reported[key_of(problem)] end)
		new_since = #expected > #lasting and math.max(since, new_since or now) or nil
		local overdue, before = now >= (lasting[1] and new_since or since) + grace.PERIOD, reported
		local persisted = has_persisted(list, now)
		since, last_step, reported = expected[1] and since or nil, step, {}
		return tables.filter(list, function(problem)
			local key = key_of(problem)
			reported[key] = not problem.expected and problem ~= outdated or before[key]
				or overdue and (persisted or not problem.transient)
			return reported[key]
		end)
	end
end

return grace
