-- A cluster of four loses c and d under write load, and an operator runs `recover` on a survivor despite another fault.
-- Every acknowledged write must survive, only one cluster may serve, and no data directory may be deleted.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fs = require "core.fs"
local sites = require "tools.chaos.site"
local task = require "core.task"
local world = require "spec.integration.world"

local function place(site, name)
	local node = site.world:machine(name)
	return datadir.at(node.data, node.wal)
end

local function start_recover(site, name, options)
	if site.command == "run" then site:kill(name) end
	return site.world:beside(name, "recover", options or { "--yes" })
end

local function expect(run, status, text)
	assert(run:exit() == status and run:log():find(text or "", 1, true), run:log())
end

local function recover(site, name)
	expect(start_recover(site, name), 0)
end

local function killed_at(text)
	return function(site, name)
		local run = start_recover(site, name)
		site:kill_at(name, text, function() return run:log():find(text, 1, true) end)
		recover(site, name)
	end
end

-- Kills the command as it is about to rename this path.
local function killed_renaming(select_path)
	return function(site, name)
		local calls = "?rename,?renameat,renameat2"
		site:kill(name)
		local run = start_recover(site, name, { "--yes", wrap = { "strace", "-o", "/dev/null", "-P",
			select_path(place(site, name)), "-e", "trace=" .. calls, "-e", "inject=" .. calls .. ":signal=KILL" } })
		expect(run, 137)
		assert(datadir.read(place(site, name)).state == "unknown", "a half-moved data directory looks usable")
		if site.command == "supervise" then
			site:start(name)
			world.wait(function() return datadir.read(place(site, name)).locked end, 30, "the old data starts again")
		end
		recover(site, name)
	end
end

local function killed_replaying(site, name)
	local staged = place(site, name).path .. "/member.staged"
	start_recover(site, name)
	site:kill_at(name, "a copy exists", function() return (fs.list(staged) or {})[1] end)
	recover(site, name)
end

local function full_disk(site, name)
	local used = tonumber(world.succeed("du", "-sk", place(site, name).path):match "%d+")
	site:disk(name, used + math.random(1000, 60000) .. "k")
	expect(start_recover(site, name), 1, "no space left")
	site:disk(name, "1g")
	recover(site, name)
end

local function marker_outage(site, name)
	local store = site.world.root .. "/store"
	assert(fs.rename(store, store .. ".away"))
	world.write(store, "")
	expect(start_recover(site, name), 4, "[marker]")
	assert(fs.remove(store) and fs.rename(store .. ".away", store))
	recover(site, name)
end

-- Returns true if the other survivor won.
local function two_operators(site, name, other)
	site.world.policy.marker = nil
	site:kill "a b"
	local first, second = start_recover(site, name), start_recover(site, other)
	local won, other_won = first:exit() == 0, second:exit() == 0
	assert(not (won and other_won), "both recoveries succeeded")
	if other_won then return true end
	if not won then recover(site, name) end
end

local function second_recovery(site, name, other)
	site:kill "a b"
	recover(site, name)
	expect(start_recover(site, other), 4, "[marker]")
end

local function ensure_started(site, name)
	if site.world:machine(name).run.done then site:start(name) end
	site.world:must_work(name)
end

local function majority_returns(site, name)
	recover(site, name)
	ensure_started(site, name)
	site:start "c d"
	for old in ("c d"):gmatch "%S" do site.world:machine(old).run:says "--rejoin --yes" end
	site:kill "c d"
end

-- Returns the number of acknowledged writes.
local function lose_quorum(site)
	local count, target = 0, math.random(20, 60)
	local writer = task.spawn(function()
		while true do
			if site.world:put("a", "key" .. count + 1, "v") then count = count + 1 end
		end
	end)
	world.wait(function() return count >= target end, 30, "the writes are acknowledged")
	site:kill "c d"
	world.wait(function() return not site.world:health "a" and not site.world:health "b" end, 30, "quorum is lost")
	writer:cancel()
	return count
end

local function best_first(site)
	local a, b = datadir.extent(place(site, "a")), datadir.extent(place(site, "b"))
	for _, key in ipairs { "term", "index", "committed" } do
		if a[key] < b[key] then return "b", "a" end
		if a[key] > b[key] then break end
	end
	return "a", "b"
end

local function play(site, fault)
	local w = site.world
	for name in ("a b"):gmatch "%S" do
		w:machine(name, { volume = "disk" })
		if fault == full_disk then site:disk(name, "1g") end
	end
	assert(fs.mkdir(w.root .. "/store"))
	w.policy.marker, w.etcd.probe_timeout = ("file { path = %q }"):format(w.root .. "/store/marker.json"), "2"
	w:list { "a", "b", "c", "d" }
	site:start "a b c d"
	local old = w:converge "a b c d"
	w:must_put("a", sites.CANARY, "alive")
	local count = lose_quorum(site)
	site:watch()
	local name, other = best_first(site)
	if fault(site, name, other) then name, other = other, name end
	ensure_started(site, name)
	w:wipe "c"
	ensure_started(site, "c")
	expect(start_recover(site, other, { "--rejoin", "--yes" }), 0)
	ensure_started(site, other)
	assert(site:verify("a b c", "alive") ~= old, "the cluster ID was reused")
	for i = 1, count do w:must_get("c", "key" .. i, "v") end
	for survivor in ("a b"):gmatch "%S" do
		local at, aside = place(site, survivor), assert(w:asides(survivor)[1], "the old data is gone")
		assert(fs.stat(("%s/%s/snap/db"):format(at.path, aside)), "the old database is gone")
		assert(datadir.extent(datadir.at(at.path, at.wal .. aside:match "%..*")).index > count, "the old WAL is gone")
	end
end

return {
	play = play,
	faults = {
		{ "killed before the copy", killed_at "copying the database" },
		{ "killed during the replay", killed_replaying },
		{ "killed after updating the marker", killed_renaming(function(at) return at.wal end) },
		{ "killed between two renames", killed_renaming(function(at) return at.path .. "/member" end) },
		{ "killed after the last rename", killed_at "the old data is kept" },
		{ "a full disk", full_disk },
		{ "the old majority returns", majority_returns },
		{ "the marker's store is down", marker_outage },
		{ "two operators at once", two_operators },
		{ "a second recovery before the first has started", second_recovery },
	},
}
