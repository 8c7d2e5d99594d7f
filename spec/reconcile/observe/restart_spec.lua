-- When one read of etcd is enough for a machine with intact data, and when everybody has to be asked.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local fresh = require "spec.support.fresh"
local etcd = require "core.etcd"
local task = require "core.task"

describe("restart.look", function()
	local answers, remembered, run, f, asked, version, last, waited, unreadable

	local restart = fresh("reconcile.observe.restart", {
		["core.etcd"] = setmetatable({ lists = function(o)
			asked = o
			return answers
		end }, { __index = etcd }),
		["etcd.storage.datadir"] = { unreadable = function(_, minor) return minor == 5 and unreadable or nil end },
		["reconcile.observe.discovery"] = { PATIENCE = 10, last = function(r) return r.listed end, await = function(r)
			waited = waited + 1
			r.listed = last
		end },
		["reconcile.observe.hostnames"] = {
			resolve = function() return { ["a.test"] = { "127.0.7.1" }, ["x.test"] = { "127.0.7.9" } } end,
			of = function() return {} end,
			mine = function(me) return { me.address } end,
		},
	})

	local function got(name, more)
		return build.with({ key = "i-" .. name, peer_url = build.url(name), cluster_id = build.CLUSTER, healthy = true,
			members = build.members "abc" }, more)
	end

	-- Machine a, whose data is of a member of abc; b and c answer.
	local function prepare()
		answers, last, asked, waited, unreadable = { got "b", got "c" }, nil, nil, 0, nil
		remembered = {
			me = { id = "i-a", name = "a", address = "127.0.7.1", on_interface = true, trails = true, peer_urls = { build.url "a" },
				client_urls = { build.client "a" } },
			members = { cluster_id = build.CLUSTER, addresses = { { name = "b", peer_url = build.url "b" }, { name = "c", peer_url = build.url "c" } } },
			config = { version = "3.5.16" },
		}
		run = {
			policy = { etcd = { tls = {}, extra = {}, connect_timeout = 2, probe_timeout = 5, address = "private_v4", scheme = "http",
				peer_scheme = "http", client_port = 2379, peer_port = 2380, token = "t" } },
			state = { recall = function(_, key) return remembered[key] end },
			memory = { login = {} },
		}
		f = { clock = 100, probes = {}, clusters = {}, data_dir = { state = "member", cluster_id = build.CLUSTER, member_id = build.id "a", unused = false } }
		version = "3.5.16"
	end
	before_each(prepare)

	local function look()
		local seen = restart.look(run, f, nil, task.spawn(function() return version end))
		if seen then conclude.restart(f, seen) end
		return seen ~= nil
	end

	it("is enough where every list is of this data's cluster and has this member at its address", function()
		assert.is_true(look())
		assert.is_true(f.quick)
		assert.same({ build.CLUSTER, false }, { f.clusters[1].id, f.clusters[1].quorum })
		assert.equal("a", f.me.name)
		assert.is_nil(f.me.running)
		assert.equal(2, asked.timeout)
		assert.equal(3, #asked.targets) -- this machine's own port as well
		assert.equal(0, waited)
		assert.equal("unknown", f.probes["i-b"].verdict)
	end)

	it("takes a record without the policy's checksum for an unchanged policy", function()
		run.policy.checksum = "new"
		assert.same({ true, true, 0 }, { restart.likely(run, f), look(), waited })
		remembered.me.policy = "old"
		assert.same({ false, false }, { restart.likely(run, f), look() })
	end)

	it("sees that etcd is already running on this node", function()
		f.data_dir.locked, unreadable = true, 7
		table.insert(answers, got "a")
		assert.is_true(look())
		assert.same({ cluster_id = build.CLUSTER, member_id = build.id "a" }, f.me.running)
	end)

	it("takes a port of its own that refuses for an etcd that is stopped, and no other answer", function()
		table.insert(answers, { key = "i-a", peer_url = build.url "a", code = "refused" })
		assert.is_true(look())
		answers[3].code = "timeout"
		assert.is_false(look())
	end)

	it("takes a silent machine for nothing", function()
		answers[2] = { key = "i-c", peer_url = build.url "c", code = "timeout" }
		assert.is_true(look())
	end)

	it("waits for the provider where the address is on no interface, and believes it", function()
		remembered.me.on_interface = false
		last = build.inventory("a", "abc")
		assert.is_true(look())
		assert.is_true(waited > 0)
		last.instances[1].addresses.private_v4 = "127.0.7.8"
		assert.is_false(look())
	end)

	it("takes a name that leads here for this machine's address, and one that leads elsewhere not", function()
		for host, enough in pairs { ["a.test"] = true, ["x.test"] = false } do
			local members = build.members("abc", { a = { peer_urls = { ("http://%s:2380"):format(host) } } })
			answers = { got("b", { members = members }) }
			assert.equal(enough, look())
		end
	end)

	local cases = {
		["another cluster answers"] = function() answers[2].cluster_id = "255" end,
		["the member is not listed"] = function() answers[2].members = build.members "bc" end,
		["nobody has quorum"] = function() answers[1].healthy, answers[2].healthy = false, false end,
		["nobody answers"] = function() answers = {} end,
		["the founding was never used"] = function() f.data_dir.unused = true end,
		["the disk is empty"] = function() f.data_dir.state = "empty" end,
		["another cluster is remembered"] = function() remembered.members.cluster_id = "255" end,
		["nothing is remembered"] = function() remembered.members = nil end,
		["this machine is not remembered"] = function() remembered.me = nil end,
		["the disk was copied here"] = function() remembered.me.address = "192.0.2.1" end,
		["etcd cannot read the log"] = function() unreadable = 7 end,
		["etcd is another version now"] = function() version = "3.6.1" end,
		["the policy wants another of its addresses now"] = function() remembered.me.wanted = "public_v4" end,
		["peers use another port now"] = function() run.policy.etcd.peer_port = 2480 end,
		["peers use TLS now"] = function() run.policy.etcd.peer_scheme = "https" end,
		["everybody is to be asked"] = function() run.thorough = true end,
		["the provider calls this machine otherwise"] = function()
			run.listed = build.inventory("a", "abc")
			run.listed.instances[1].name = "z"
		end,
	}
	for what, change in pairs(cases) do
		it("is not enough where " .. what, function()
			change()
			assert.is_false(look())
			assert.is_nil(f.quick)
		end)
	end

	it("waits for a list that a person keeps, which may give this machine another address", function()
		remembered.me.trails, last = false, build.inventory("a", "abc")
		assert.is_true(look())
		assert.is_true(waited > 0)
		last.instances[1].addresses.private_v4 = "127.0.7.9"
		assert.is_false(look())
	end)

	it("is likely to be enough for remembered data, where a cloud's list told this machine's own address", function()
		remembered.me.trails = nil
		assert.is_false(restart.likely(run, f))
		remembered.me.trails = true
		assert.is_true(restart.likely(run, f))
		for _, change in ipairs {
			function() remembered.me.on_interface = false end, function() remembered.me = nil end,
			function() remembered.members.cluster_id = "255" end, function() remembered.members = nil end,
			function() f.data_dir.unused = true end, function() f.data_dir.state = "empty" end,
			function() run.thorough = true end,
		} do
			prepare()
			remembered.me.trails = true
			change()
			assert.is_false(restart.likely(run, f))
		end
	end)

	it("is enough where the version is not known, or none was configured", function()
		version = nil
		assert.is_true(look())
		version, remembered.config = "3.6.1", nil
		assert.is_true(look())
	end)

	it("does without the provider only where that is a cloud and the address is this machine's own", function()
		remembered.me.trails = nil
		assert.is_false(restart.likely(run, f))
		remembered.me.trails = true
		assert.is_true(restart.likely(run, f))
		for _, change in ipairs {
			function() remembered.me.on_interface = false end,
			function() f.data_dir.state = "empty" end,
			function() f.data_dir.unused = true end,
			function() f.data_dir.cluster_id = "1" end,
			function() run.thorough = true end,
		} do
			local data, on, thorough = build.with({}, f.data_dir), remembered.me.on_interface, run.thorough
			change()
			assert.is_false(restart.likely(run, f))
			f.data_dir, remembered.me.on_interface, run.thorough = data, on, thorough
		end
		remembered.members = nil
		assert.is_false(restart.likely(run, f))
	end)
end)
