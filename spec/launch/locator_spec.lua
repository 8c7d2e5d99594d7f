-- Finding a node's directories from the path of its policy.
-- SPDX-License-Identifier: MIT
local datadir = require "etcd.storage.datadir"
local fresh = require "spec.support.fresh"
local fs = require "core.fs"
local locator = require "launch.locator"
local once = require "util.once"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

describe("the locator", function()
	local here, path

	-- Returns the file of the entry.
	local function record(dir, url, member, args)
		assert(fs.mkdir(here:path(dir .. ".state")))
		local policy = { path = path, state_dir = here:path(dir .. ".state"), args = args }
		locator.record({ policy = policy, place = datadir.at(here:path(dir)), once = once.new() }, url, member)
		return (locator.find(path, args) or {}).file
	end

	local function found(args)
		local entry = locator.find(path, args)
		return entry and entry.data_dir:match "[^/]*$"
	end

	before_each(function()
		here = scratch.new()
		path = here:write("policy.lua", "")
	end)
	after_each(function() here:remove() end)

	it("tells the nodes of one policy file apart by their arguments, and saves none of those", function()
		local file = record("a", "url-a", "1", { me = "first" })
		record("b", "url-b", "2", { me = "second" })
		assert.same({ "a", "b" }, { found { me = "first" }, found { me = "second" }, (found { me = "third" }) })
		assert.not_matches("first", assert(fs.read(file)))
		assert.is_nil(locator.find(here:path "other.lua", { me = "first" }))
	end)

	it("finds none of two nodes that it cannot tell apart", function()
		record("a", "url-a", "1")
		record("b", "url-b", "2")
		assert.is_nil(found())
	end)

	it("follows a node to a new directory, also if its address changes with it", function()
		record("a", "url-a", "1")
		record("moved", "url-a", "2")
		assert.equal("moved", found())
		record("moved-again", "url-b", "2")
		assert.equal("moved-again", found())
	end)

	it("ignores an entry that has a newer format, and with a warning one that is damaged", function()
		local file = record("a", "url-a", "1")
		local text = assert(fs.read(file))
		for _, other in ipairs { "{", "[]", (text:gsub('"data_dir"', '"other"')), (text:gsub("^{", '{"format":2,')) } do
			assert(fs.write(file, other))
			local logged = scratch.logged(function() assert.is_nil(found()) end)
			assert.equal(other:find "format" and 0 or 1, #logged)
		end
	end)

	describe("as a guard", function()
		local function member(id, applied, cluster)
			return { state = "member", cluster_id = cluster or "7", member_id = id, applied = applied }
		end
		local EMPTY, HIDDEN, QUORUM = { state = "empty" }, { state = "hidden" }, { id = "7", strong = true }
		local guard = fresh("launch.locator", {
			["etcd.storage.datadir"] = setmetatable({ read = function() return member("1", 100) end }, { __index = datadir }),
		})
		local run

		before_each(function()
			record("old", "http://a:2380", "1")
			run = { policy = { path = path, etcd = { extra = {} } } }
		end)

		-- Returns the facts of a pass that finds `data` in the policy's directory.
		local function pass(data, f)
			run.policy.etcd.data_dir = data ~= HIDDEN and here:path "new"
			run.place, f.data_dir, f.me = datadir.of(run.policy), data, { peer_urls = { "http://a:2380" } }
			f.data_dir = guard.review(run, guard.guard(run, f, data), f.cluster)
			return f
		end

		for name, case in pairs { -- the data, and its state without and with quorum
			["an empty directory"] = { EMPTY, "unknown", "empty" },
			["etcd.data_dir = false"] = { HIDDEN, "unknown", "hidden" },
			["an outdated copy of the member"] = { member("1", 99), "unknown", "unknown" },
			["the data of the node's previous member"] = { member("2", 99), "unknown", "member" },
			["damaged data"] = { { state = "damaged" }, "unknown", "unknown" },
			["a current copy"] = { member("1", 100), "member", "member" },
			["a restored cluster"] = { member("2", 3, "8"), "member", "member" },
		} do
			it(("takes %s for %s, and for %s while the others have quorum"):format(name, case[2], case[3]), function()
				for _, cluster in ipairs { false, QUORUM, QUORUM, { id = "7", strong = false }, QUORUM, false } do
					assert.equal(case[cluster == QUORUM and 3 or 2], pass(case[1], { cluster = cluster or nil }).data_dir.state)
				end
			end)
		end

		it("permits an empty cluster if the operator has disabled the rule previous-cluster", function()
			assert.equal("empty", pass(EMPTY, { rebootstrap = true }).data_dir.state)
			assert.equal("unknown", pass(member("1", 99), { rebootstrap = true }).data_dir.state)
		end)

		it("names both ways to give the data up, but the override only if it would help", function()
			local why = pass(EMPTY, {}).data_dir.why
			assert.matches("Correct that key.*move [^ ]*/old/member away, or .*`%-%-override previous%-cluster`", why)
			assert.not_matches("--override", pass(member("1", 99), {}).data_dir.why, 1, true)
		end)

		it("does not apply once the old directory has no data", function()
			local policy = { path = path, etcd = { extra = {}, data_dir = here:path "new" } }
			assert.same({}, locator.misplaced(policy, EMPTY))
			assert(fs.mkdir(here:path "old"))
			assert.same({}, locator.misplaced(policy, EMPTY))
		end)

		it("permits etcd.data_dir = false if a flag names the directory, and forgets the entry at the start", function()
			run.policy.exec = { "etcd", "--data-dir=" .. here:path "old" }
			assert.equal("hidden", pass(HIDDEN, {}).data_dir.state)
			guard.record(run, "http://a:2380")
			assert.is_nil(found())
		end)

		it("deletes no file that an entry merely names", function()
			local file, other = record("old", "http://a:2380", "1"), here:write("other", "")
			assert(fs.write(file, (assert(fs.read(file)):gsub("^{", ('{"copies":[%q],"file":%q,'):format(other, other)))))
			scratch.logged(guard.waive(run, pass(EMPTY, {})))
			assert.same({ true, false }, { fs.stat(other) ~= nil, fs.stat(file) ~= nil })
		end)

		it("gives way to a restore, and forgets the old data only when that has succeeded", function()
			local f = pass(EMPTY, {})
			local restored = guard.waive(run, f)
			assert.same({ "empty", "old" }, { f.data_dir.state, found() })
			scratch.logged(restored)
			assert.is_nil(found())
		end)
	end)

	if proc.uid() == 0 then
		it("ignores an entry that another user has put beside the policy", function()
			local file = record("a", "url-a", "1")
			assert(fs.write(file, assert(fs.read(file)), { owner = { uid = 65534, gid = 65534 } }))
			assert.is_nil(found())
		end)
	end
end)
