-- Who is left of a cluster that has lost its quorum, and who has come furthest.
-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local build = require "spec.support.build"
local fresh = require "spec.support.fresh"
local survivors = require "restore.recovery.survivors"

local function cluster(id, quorum) return { id = id, quorum = quorum or false, members = {}, lists = {}, alarms = {} } end

local function member(name) return build.etcd(name, "no-quorum", build.members "abcd", "255") end

-- Machine c, whose disk is of cluster 255; a and b answer without quorum.
local function left(more)
	local f = build.facts("c", "abc")
	f.data_dir = { state = "member", cluster_id = "255", member_id = build.id "c", unused = false }
	f.probes = { a = member "a", b = member "b" }
	f.clusters = { cluster "255" }
	return build.with(f, more)
end

describe("survivors", function()
	local EMPTY <const> = { state = "empty" }
	for what, case in pairs {
		["of this disk's cluster"] = { left(), "255" },
		["of this disk's cluster, of which nobody answers"] = { left { probes = {}, clusters = {} }, "255" },
		["of the cluster that answers, where this disk is empty"] = { left { data_dir = EMPTY }, "255" },
		["of none where one is founded only"] = { left { data_dir = EMPTY, probes = { build.etcd("a", "founding", {}, "255") } } },
		["of none where a cluster works"] = { left { cluster = cluster("16", true) } },
		["of none where two clusters work"] = { left { clusters = { cluster("16", true), cluster("17", true) } } },
		["of none that may work out of sight"] = { left { probes = { a = { cluster_id = "255", verdict = "unknown", login = true } } } },
	} do
		it("are " .. what, function()
			local lost = survivors.lost(case[1])
			assert.equal(case[2], lost and lost.id)
		end)
	end

	-- Who is left as far as the facts tell; what each says of itself is in `said`, by its name.
	local function rank(said, f)
		return fresh("restore.recovery.survivors", {
			["core.http"] = { request = function(o)
				if o.url:find "/members/hashkv$" then return nil, "refused" end
				assert.same({ "bearer", "/ca" }, { o.headers.authorization, o.tls.ca })
				for name, body in pairs(said) do
					if o.url:find(build.client(name), 1, true) then return { status = 200, body = body } end
				end
				return nil, "refused"
			end },
			["etcd.storage.datadir"] = { extent = function() return { index = 30 } end },
		}).rank({ policy = { etcd = { tls = { ca = "/ca" } } }, memory = { login = { token = "bearer" } } }, f, cluster "255")
	end

	local function status(revision, applied)
		return ('{"header":{"revision":"%d"},"raftAppliedIndex":"%d","raftTerm":"2"}'):format(revision, applied)
	end

	it("are ranked by what they have, and this machine's log counts though its etcd is stopped", function()
		assert.same({
			{ name = "b", client_url = build.client "b", member_id = build.id "b", mine = false, revision = 9, applied = 3, term = 2 },
			{ name = "a", client_url = build.client "a", member_id = build.id "a", mine = false, revision = 7, applied = 20, term = 2 },
			{ name = "c", member_id = build.id "c", mine = true, log = { index = 30 }, why = "etcd is not running" },
		}, rank({ a = status(7, 20), b = status(9, 3) }, left()))
	end)

	local function names(list)
		local text = ""
		for _, one in ipairs(list) do text = text .. one.name end
		return text
	end

	it("are ranked by entries where they have the same revision, and then by name", function()
		local f = left { data_dir = EMPTY }
		f.probes.d = member "d"
		assert.equal("bad", names(rank({ a = status(7, 20), b = status(7, 21), d = status(7, 20) }, f)))
	end)

	it("have this machine among them once where its etcd answers", function()
		local f = left()
		f.probes.c = member "c"
		assert.equal("abc", names(rank({}, f)))
	end)

	it("do not include a joiner that has received nothing", function()
		local f = left()
		f.probes.b.members = {}
		assert.equal("ac", names(rank({}, f)))
		f.data_dir.blank = true
		assert.equal("a", names(rank({}, f)))
	end)

	it("are no machines of another cluster, this one included", function()
		local f = left { probes = { a = member "a", b = build.etcd("b", "founding", {}, "16") } }
		f.data_dir.cluster_id = "16"
		assert.equal("a", names(rank({}, f)))
	end)
end)

describe("a survivor of a restored cluster", function()
	it("is on one side of a fork once the cluster that it replaced has archived further writes", function()
		local store = archive_store.new()
		local old = store:snapshot(0)
		store:chunks(1, 150)
		store:snapshot(5, { cluster = "bb", revision = 1000000121, at = 200, timeline = { cluster_id = "bb", parent = "ff",
			kind = "restore", first_revision = 1000000120, began = archive_store.START + 200, replaces = { ff = { revision = 150 } } } })
		local function forked()
			local module = fresh("restore.recovery.survivors", { ["standing.origin"] = { records = function() return {} end } })
			return (select(2, module.backup({ policy = { path = "/p.lua", backup = { to = store } } }, "187")))
		end
		assert.is_nil(forked())
		store:chunk(151, 160, { at = 210 })
		assert.equal(old .. " --to-index 160", forked())
	end)
end)
