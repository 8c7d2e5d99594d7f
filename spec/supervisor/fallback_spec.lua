-- When a node returns to etcd's previous command, and what counts as a change.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local fallback = require "supervisor.fallback"
local fs = require "core.fs"
local json = require "core.json"
local pending = require "launch.pending"
local scratch = require "spec.support.scratch"
local supervisor = require "spec.support.supervisor"

local FLAG = { class = "flag", answer = "person", why = "a bad flag" }
local CRASH = { class = "crash", answer = "again", why = "a panic" }

describe("the fallback", function()
	local here, services, way, f

	local function command(flag, env)
		return { argv = { here:path "etcd", flag }, env = build.with({ ETCD_NAME = "a" }, env) }
	end

	-- Returns the flag and the text of the program that etcd is started with.
	local function start(wanted)
		local _, chosen = scratch.logged(way.prepare, way, wanted, f)
		services.etcd.command = chosen
		way:started(chosen)
		return chosen.argv[2], fs.read(chosen.argv[1])
	end

	before_each(function()
		here = scratch.new()
		here:write("etcd", "old", "0755")
		services = supervisor.services { state_dir = here.dir }
		way, f = fallback.new(services), { data_dir = { state = "member" }, cluster = { version = "3.5.0" } }
		start(command "--good")
		way:healthy("3.5.32", true)
	end)
	after_each(function() here:remove() end)

	it("returns to the previous command until the policy changes, also in the next supervisor", function()
		start(command "--bad")
		assert.is_true(way:exited(FLAG))
		way = fallback.new(services)
		assert.equal("--good", (start(command "--bad")))
		way:healthy("3.5.32", true)
		assert.equal("a bad flag", way:rejection(pending.describe(command "--bad")))
		assert.is_nil(way:rejection(pending.describe(command "--fixed")))
		assert.equal("--fixed", (start(command "--fixed")))
	end)

	it("returns to a binary that was replaced, and deletes the copy once another is healthy", function()
		here:write("etcd", "broken", "0755")
		way:healthy("3.5.32", true)
		start(command "--good")
		way:exited(FLAG)
		assert.same({ "--good", "old" }, { start(command "--good") })
		here:write("etcd", "fixed", "0755")
		assert.same({ "--good", "fixed" }, { start(command "--good") })
		way:healthy("3.5.33", true)
		assert.is_nil((fs.stat(here:path "etcd.previous")))
	end)

	it("keeps the previous binary if that is replaced after the return to it", function()
		start(command "--bad")
		way:exited(FLAG)
		start(command "--bad")
		here:write("etcd", "broken", "0755")
		way:healthy("3.5.32", true)
		start(command "--fixed")
		way:exited(FLAG)
		assert.same({ "--good", "old" }, { start(command "--fixed") })
	end)

	it("returns to the previous flags with the installed binary if the old one cannot be saved", function()
		here:write("etcd.previous/blocker", "")
		here:write("etcd", "newer", "0755")
		assert.matches("cannot save the previous etcd binary", scratch.logged(way.healthy, way, "3.5.32", true)[1])
		start(command "--bad")
		way:exited(FLAG)
		assert.same({ "--good", "newer" }, { start(command "--bad") })
	end)

	it("needs two exits if they may be transient", function()
		start(command "--new")
		assert.is_false(way:exited(CRASH))
		start(command "--new")
		assert.is_true(way:exited(CRASH))
	end)

	it("is no remedy for an unchanged command, damaged data, a new name, or an etcd that has been healthy", function()
		start(command "--good")
		assert.is_false(way:exited(FLAG))
		start(command "--new")
		assert.is_false(way:exited { class = "data", answer = "person" })
		start(command("--new", { ETCD_NAME = "b" }))
		assert.is_false(way:exited(FLAG))
		start(command "--new")
		way:healthy("3.5.32", true)
		assert.is_false(way:exited(FLAG))
	end)

	describe("on a node without data", function()
		local BOOTSTRAP = { ETCD_INITIAL_CLUSTER = "a=url", ETCD_INITIAL_CLUSTER_STATE = "new" }
		local JOIN = { ETCD_INITIAL_CLUSTER = "a=url,d=url", ETCD_INITIAL_CLUSTER_STATE = "existing" }

		local function join_after(flag)
			start(command(flag, BOOTSTRAP))
			way:healthy("3.5.32", true)
			f.data_dir.state = "empty"
			start(command("--bad", JOIN))
			return way:exited(FLAG)
		end

		it("joins with the previous command and the current member list", function()
			assert.is_true(join_after "--previous")
			assert.equal("--previous", (start(command("--bad", JOIN))))
			assert.same(command("", JOIN).env, services.etcd.command.env)
			assert.equal("--bad", (start(command("--bad", BOOTSTRAP))))
		end)

		it("lets a join begin despite a failing command only if the previous one can still be started", function()
			assert.is_true(way:can_replace(command("--bad", JOIN), f))
			assert.is_false(way:can_replace(command("--bad", BOOTSTRAP), f))
			assert.is_false(way:can_replace(command("--bad", JOIN), { cluster = { version = "3.6.0" } }))
			here:write("etcd", "", "0755")
			assert.is_false(way:can_replace(command("--bad", JOIN), f))
		end)

		for _, flag in ipairs { "--initial-cluster-state=new", "--members=a=url", "--config-file=/no/such/etcd.yaml" } do
			it("never returns to a command that may have an old member list: " .. flag, function()
				assert.is_false(join_after(flag))
				assert.equal("--bad", (start(command("--bad", JOIN))))
			end)
		end
	end)

	for what, facts in pairs {
		["below the cluster's version"] = { cluster = { version = "3.6.0" } }, ["for a bootstrap"] = { data_dir = { state = "empty" } },
	} do
		it("never starts the previous etcd " .. what, function()
			start(command "--bad")
			way:exited(FLAG)
			build.with(f, facts)
			assert.equal("--bad", (start(command "--bad")))
		end)
	end

	it("gives up a previous command that fails too", function()
		start(command "--bad")
		way:exited(FLAG)
		start(command "--bad")
		assert.is_false(way:exited(FLAG))
		assert.equal("--bad", (start(command "--bad")))
	end)

	it("keeps the previous command if that fails on damaged data or a full disk", function()
		start(command "--bad")
		way:exited(FLAG)
		for _, class in ipairs { "data", "disk-full" } do
			start(command "--bad")
			assert.is_false(way:exited { class = class, answer = "person" })
			assert.equal("--good", (start(command "--bad")))
		end
	end)

	it("saves no secret, and takes that from the current command when it returns to the previous one", function()
		start(command("--good", { ETCD_PASSWORD = "first-secret" }))
		way:healthy("3.5.32", true)
		start(command("--bad", { ETCD_PASSWORD = "second-secret" }))
		way:exited(FLAG)
		assert.not_matches("%-secret", json.encode(services.state_dir.store.memory))
		assert.equal("--good", (start(command("--bad", { ETCD_PASSWORD = "second-secret" }))))
		assert.equal("second-secret", services.etcd.command.env.ETCD_PASSWORD)
	end)

	it("never returns to another data directory", function()
		start(command("--bad", { ETCD_DATA_DIR = "/moved" }))
		assert.is_false(way:exited(FLAG))
	end)

	describe("without keep.rollout, after the binary was replaced", function()
		local function review(installed, cluster_version)
			f.me, f.cluster = { etcd_version = installed }, cluster_version and { version = cluster_version }
			services.history.facts = f
			return way:review_version(f)
		end

		before_each(function()
			way:healthy("3.5.32", false)
			services.policy.output = {}
			start(command "--good")
			f = { data_dir = { state = "member", cluster_id = "1", member_id = "2" }, cluster = { version = "3.5.0" },
				me = { name = "a", address = "127.0.0.1", peer_urls = { "url" } }, probes = { { peer_url = "url", version = "3.5.32" } } }
			way:record(f)
			here:write("etcd", "new", "0755")
			way:exited(CRASH)
		end)

		for _, row in ipairs {
			{ "3.7.3", "3.5.0", "old" }, { "3.7.3", nil, "old" }, { "3.4.23", "3.5.0", "old" }, { "3.7.3", "3.6.0", "new" },
			{ "3.6.4", "3.5.0", "new" }, { "3.6.4", nil, "new" }, { "3.5.33", "3.0.0", "new" }, { "3.4.23", nil, "new" },
		} do
			it(("starts the %s one if %s is installed and the cluster has %s"):format(row[3], row[1], row[2]), function()
				assert.is_nil(review(row[1], row[2]))
				assert.equal(row[3] == "old" and "3.5.32" or row[1], f.me.etcd_version)
				assert.same({ "--good", row[3] }, { start(command "--good") })
				f.me.etcd_version = row[1] -- as the next pass finds it
				assert.equal(row[3] == "old", way:rejection(pending.describe(command "--good")) ~= nil)
			end)
		end

		it("does not blame a binary that was installed between the check of the version and the start", function()
			review("3.4.23", "3.5.0")
			here:write("etcd", "corrected", "0755")
			assert.same({ "--good", "old" }, { start(command "--good") })
			f.me.etcd_version = "3.5.33"
			assert.is_nil(way:rejection(pending.describe(command "--good")))
		end)

		it("starts the old one after the new one has refused the data", function()
			review "3.4.23"
			start(command "--good")
			assert.is_true(way:exited { class = "version", answer = "person" })
			review "3.4.23"
			assert.same({ "--good", "old" }, { start(command "--good") })
		end)

		it("does not try one that is two versions older than the data", function()
			f.cluster.version, f.probes[1].version = "3.7.0", "3.7.3"
			way:record(f)
			assert.is_nil(review "3.4.23")
			assert.same({ "--good", "old" }, { start(command "--good") })
		end)

		it("blames no version on a command that is the previous one already", function()
			review "3.7.3"
			local previous = { argv = way:previous_program(), env = command "--good".env }
			start(previous)
			assert.is_nil(way:rejection(pending.describe(previous)))
		end)

		it("holds back one that skips a version if there is no copy and no cluster to ask", function()
			assert(fs.remove(here:path "etcd.previous"))
			assert.matches("etcd 3.7.3 is installed", review "3.7.3")
		end)

		it("keeps the previous command, also without keep.rollout, while the new quota is too small for the data", function()
			services.run.place.database = here:path "db"
			for _ = 1, 2 do
				assert.equal("--good", (start(command "--quota-backend-bytes=8192")))
				way:healthy("3.5.32", false)
				way:record(f)
			end
			assert.matches("too small", way:rejection(pending.describe(command "--quota-backend-bytes=8192")))
			assert.equal("--quota-backend-bytes=81920000", (start(command "--quota-backend-bytes=81920000")))
		end)

		it("forgets the last good launch of a removed member", function()
			way:exited { class = "removed", answer = "again" }
			assert.is_nil(way:previous_program())
		end)
	end)

	it("keeps nothing unless it is wanted, and ignores a damaged record", function()
		way:healthy("3.5.32", false)
		assert.is_nil(services.state_dir.store:recall "fallback")
		services.state_dir.store:remember("fallback", { good = { argv = 7 }, rejected = true })
		assert.equal("--bad", (start(command "--bad")))
		assert.is_false(way:exited(FLAG))
	end)

	it("sees a change of the configuration file under any spelling of its path, and none while the name is unknown", function()
		local run = services.run
		local facts = { me = { name = "a", address = "127.0.0.1", peer_urls = {}, client_urls = {} } }
		run.policy.exec = { "etcd", "--config-file", here.dir .. "/./etcd.yaml" }
		run.policy.output = { { path = here:write("etcd.yaml", "old"), template = function() return "new" end } }
		build.with(run.policy.etcd, { scheme = "http", peer_scheme = "http", client_port = 2379, peer_port = 2380 })
		run.state:remember("config", { role = "member", state = "existing", env = {}, initial_cluster = {} })
		assert.equal("new", assert(pending.wanted(run, facts)).file.text)
		facts.me.name = nil
		assert.is_nil((pending.wanted(run, facts)))
	end)

	it("takes a variable, a flag, a CA file and the binary for changes, but not the member list", function()
		local env = { ETCD_TRUSTED_CA_FILE = here:write("ca.crt", "one"), ETCD_INITIAL_CLUSTER = "a" }
		local before = pending.describe(command("-x", env))
		env.ETCD_INITIAL_CLUSTER, env.http_proxy = "a,b", ""
		here:write("ca.crt", "one")
		assert.same({}, pending.changes(before, pending.describe(command("-x", env))).list)
		env.ETCD_LOG_LEVEL = "warn"
		here:write("ca.crt", "two")
		here:write("etcd", "newer", "0755")
		assert.same({ "CA file " .. env.ETCD_TRUSTED_CA_FILE, "ETCD_LOG_LEVEL", "command line", "etcd binary" },
			pending.changes(before, pending.describe(command("-y", env))).list)
	end)
end)
