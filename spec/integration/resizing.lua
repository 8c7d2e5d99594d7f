-- resizing.lua - scenarios of keep.resize under continuous writes, shared by resize_spec.lua and the benchmark.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local cluster = require "spec.integration.cluster"
local kept = require "spec.integration.kept"
local task = require "core.task"
local world = require "spec.integration.world"
local writer = require "tools.chaos.writer"

local resizing = {}

---Returns a node's policy keys.
function resizing.keys(w, name)
	return { keep = ("{ resize = true, interval = 0.5, lease = 3, restart = { 0.2, 2 }, listen = '%s:2382' }")
		:format(w:address(name)) }
end

---Starts supervisors with keep.resize.
---@param names string  separated by spaces, as everywhere below
---@param policy table?  further policy keys
function resizing.start(w, names, policy)
	for name in names:gmatch "%S+" do
		local keys = resizing.keys(w, name)
		for key, value in pairs(policy or {}) do keys[key] = value end
		kept.keep(w, name, keys)
	end
end

---Sets the provider's instance list.
---@param desired integer
---@param live string
---@param leaving string?
---@param surplus boolean?  of the leaving ones
function resizing.list(w, desired, live, leaving, surplus)
	local entries = kept.others(live)
	for name in (leaving or ""):gmatch "%S+" do table.insert(entries, { name, state = "leaving", surplus = surplus }) end
	entries.desired = desired
	w:list(entries)
end

local function running(w)
	local urls = {}
	for name, node in pairs(w.machines) do
		if node.run and not node.run.done and w:has_log(name) then table.insert(urls, w:client(name)) end
	end
	table.sort(urls)
	return urls
end

-- Returns the number of members and the URLs of the voters that respond, or nil if the membership changed meanwhile.
local function census(w, url)
	local before, up = cluster.members(url), {}
	for _, member in ipairs(before and before.all or {}) do
		local client = member.started and not member.learner and w:client(member.name)
		if client and cluster.status(client) then table.insert(up, client) end
	end
	local after = before and cluster.members(url)
	if before and after and before.ids == after.ids and before.waiting == after.waiting then return #before.all, up end
end

---@class ResizeRecord
---@field fewest_voters number  that were running at one time
---@field most_members integer
---@field pause number  the longest time without an acknowledged write, in seconds

---Runs `change` while writing and watching the membership, and asserts that no acknowledged write is lost.
---Stops the cluster afterwards.
---@param change fun(): string  returns the final members
---@return ResizeRecord
function resizing.observe(w, change)
	local record = { fewest_voters = math.huge, most_members = 0, pause = 0 }
	local voters = running(w) -- like an etcd client, the writer skips learners
	local writes = writer.start(function() return voters end)
	local watcher = task.spawn(function()
		while not writes.stopped do
			local members, up = census(w, voters[math.random(#voters)])
			voters = up or voters
			record.fewest_voters = math.min(record.fewest_voters, #voters)
			record.most_members = math.max(record.most_members, members or 0)
			task.sleep(0.1)
		end
		return true
	end)
	local function written()
		local before = writes.count
		world.wait(function() return writes.count > before + 3 end, 20, "writes are acknowledged")
	end
	local _ <close> = setmetatable({}, { __close = function() writes.stopped = true end })
	written()
	local names = change()
	written()
	writes:stop()
	assert(watcher:join())
	world.invariant(assert.is_nil, writes:rivals())
	for name in names:gmatch "%S+" do
		world.invariant(assert.same, {}, world.wait(function() return writes:missing(w:client(name)) end, 20, name .. " serves reads"))
	end
	kept.stop_all(w, names)
	record.pause = writes:longest_pause()
	return record
end

local function retired(w, names)
	for name in names:gmatch "%S+" do assert.equal(0, w.machines[name].run:exit(40), name) end
end

---Bootstraps a cluster with keep.resize.
---@param names string
---@param policy table?
function resizing.bootstrap(w, names, policy)
	resizing.list(w, #kept.others(names), names)
	resizing.start(w, names, policy)
	w:converge(names)
end

---Takes the cluster "a b c d e" to three members, to one, and back to three.  The leader leaves both times.
---@return string members
function resizing.shrink_and_grow(w)
	local names = "a b c d e"
	for _, size in ipairs { 3, 1 } do
		local leader = w:leader(names)
		local rest = kept.others(names, leader)
		local leaving = leader .. " " .. table.remove(rest)
		names = table.concat(rest, " ")
		resizing.list(w, size, names, leaving)
		retired(w, leaving)
		w:converge(names)
	end
	names = names .. " f g"
	resizing.list(w, 3, names)
	resizing.start(w, "f g")
	w:converge(names)
	return names
end

---Reports all of "a b c" as leaving at once, and starts their three successors at once.
---@return string members
function resizing.replace_all(w)
	resizing.list(w, 3, "d e f", "a b c")
	resizing.start(w, "d e f")
	retired(w, "a b c")
	w:converge "d e f"
	return "d e f"
end

return resizing
