-- The backups of a kept cluster: of whom they are taken, when, and which of them stay.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local crypto = require "core.crypto"
local fresh = require "spec.support.fresh"
local json = require "core.json"
local scratch = require "spec.support.scratch"
local stored = require "spec.support.stored"

describe("a backup", function()
	local backup, to, via, status, asked, f, pause

	before_each(function()
		to, asked = stored.place {}, {}
		via = { endpoints = { "leader", "follower" }, api = "/v3" }
		status = { leader = { leader = "1", header = { revision = "9" } }, follower = { leader = "1", header = { revision = "8" }, version = "3.5.21" } }
		backup = fresh("backup.take", {
			["etcd.gateway"] = { via = function() return via end, call = function(one)
				local name = one.endpoints[1]
				asked[#asked + 1] = name
				if status[name] then return status[name] end
				return nil, name .. " does not answer", "timeout"
			end },
			["etcd.snapshot"] = { open = function()
				local parts = { "a snap", "shot" }
				return setmetatable({ size = #stored.TEXT, sha256 = "5ha", read = function() return table.remove(parts, 1) end },
					{ __close = function() end })
			end },
			["util.task"] = setmetatable({ sleep = function(seconds) pause(seconds) end }, { __index = require "util.task" }),
		})
		f = { cluster = { id = "255", members = build.members "ab" } }
	end)

	local function quietly(name, ...) return select(2, scratch.logged(backup[name], ...)) end
	local function names()
		local list = {}
		for _, one in ipairs(require "cluster.backups".list(to)) do list[#list + 1] = one.cluster_id .. " " .. one.revision .. (one.whole and "" or " cut") end
		return list
	end

	it("is taken of a member that does not lead, and says what it is", function()
		local name, made = quietly("take", { to = to, keep = 2 }, via, f.cluster)
		assert.matches("^ff%-00000000000000000008%-%d+T%d+Z$", name)
		assert.equal(stored.TEXT, to.files[name .. ".db"])
		local said = json.decode(to.files[name .. ".json"])
		assert.same({ "ff", 8, 10, "5ha", "3.5.21", "65" }, { said.cluster_id, said.revision, said.size, said.sha256, said.version, said.members[1].id })
		assert.equal(made.taken, said.taken)
		assert.same({ "follower" }, asked)
	end)

	it("is taken once more where another machine was faster within the same second", function()
		local put, tries, slept = to.put, 0, 0
		to.put = function(...)
			tries = tries + 1
			if tries == 1 then return nil, "File exists", "conflict" end
			return put(...)
		end
		pause = function(seconds) slept = slept + seconds end
		assert.matches("^ff%-", (quietly("take", { to = to, keep = 2 }, via, f.cluster)))
		assert.same({ 1, { "follower", "follower" }, { "ff 8" } }, { slept, asked, names() })
	end)

	it("is taken of the next member where one is silent or has no leader, and of none that may be behind", function()
		for _, leader in ipairs { "0", false } do -- etcd leaves a 0 out
			status.follower.leader = leader or nil
			assert.matches("^ff%-00000000000000000009", (quietly("take", { to = to, keep = 2 }, via, f.cluster)))
		end
		status.leader = nil
		local name, why, code = quietly("take", { to = to, keep = 2 }, via, f.cluster)
		assert.same({ nil, "no backup was taken to /backups: leader does not answer", "timeout" }, { name, why, code })
	end)

	it("makes room for itself: the newest stay, the fullest, and those of other clusters", function()
		for name, text in pairs(stored.place { "ff 3 1", "ff 7 2", "ff 4 3", "ff 5 4", "ff 6 5", "ee 99 7" }.files) do to.files[name] = text end
		to.files[stored.name "ff 3 1" .. ".json"] = nil
		quietly("take", { to = to, keep = 2 }, via, f.cluster)
		assert.same({ "ff 6", "ee 99", "ff 8" }, names())
		to.files[stored.name "ff 90 6" .. ".db"], to.files[stored.name "ff 90 6" .. ".json"] = "", ""
		quietly("take", { to = to, keep = 1 }, via, f.cluster)
		assert.equal("ff 90", names()[1])
	end)

	it("leaves none of those that nobody wrote between, but the newest", function()
		for name, text in pairs(stored.place { "ff 8 1", "ff 8 2" }.files) do to.files[name] = text end
		quietly("take", { to = to, keep = 1 }, via, f.cluster)
		assert.same({ "ff 8" }, names())
	end)

	it("stays whole where what says what it is cannot be removed", function()
		for name, text in pairs(stored.place { "ff 3 1" }.files) do to.files[name] = text end
		local tried = {}
		to.remove = function(name)
			tried[#tried + 1] = name
			return nil, "denied"
		end
		local said = scratch.logged(backup.take, { to = to, keep = 1 }, via, f.cluster)
		assert.same({ stored.name "ff 3 1" .. ".json" }, tried)
		assert.matches("^info: the backup ff%-%g+ was taken to /backups: 10 bytes$", said[1])
		assert.equal("warn: old backups could not be removed: denied", said[2])
	end)

	it("is listed by its time, and by its revision where two are of one second", function()
		local there = stored.place { "ff 9 1", "ff 10 1", "ff 8 2", "ff 7 2" }
		to.files = there.files
		to.list = function()
			local files = there.list()
			table.sort(files, function(a, b) return a > b end)
			return files
		end
		assert.same({ "ff 9", "ff 10", "ff 7", "ff 8" }, names())
	end)

	it("is none that only looks like one", function()
		local name = stored.name "ff 9 1"
		for _, file in ipairs { name, name .. ".txt", "x.db", name:gsub("ff%-0", "ff-") .. ".db", name:gsub("0101T", "1301T") .. ".db" } do to.files[file] = "" end
		assert.same({}, names())
		to.files[name .. ".db"] = crypto.hex "x"
		assert.same({ "ff 9 cut" }, names())
	end)
end)
