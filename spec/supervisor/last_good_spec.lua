-- Which policy keys and jobs are saved with the last good launch, for a start with an invalid policy.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local fresh = require "spec.support.fresh"
local jobs = require "supervisor.jobs"
local json = require "core.json"
local schema = require "config.schema"
local supervisor = require "spec.support.supervisor"
local tables = require "util.tables"

local DATA = { state = "member", cluster_id = "1", member_id = "2" }
local FACTS = { data_dir = DATA, me = { name = "a", address = "127.0.0.1", peer_urls = { "url" } }, probes = {} }
local LAUNCH = { argv = { "etcd" }, env = {}, programs = {}, ca = {} }

-- Saves a launch under a policy. Returns the policy that replaces an invalid one at the next start, and the record.
local function restart(policy)
	local services = supervisor.services(policy)
	local store = services.state_dir.store
	local last_good = fresh("supervisor.last_good", {
		["etcd.storage.state"] = { open = function() return store end },
		["etcd.storage.datadir"] = { of = function() end, read = function() return DATA end },
	})
	local record = json.decode(json.encode(last_good.describe(services.policy, FACTS, LAUNCH, {}, store)))
	store:remember("last_good", record)
	return assert(last_good.policy("policy.lua", { state_dir = "/nonexistent" })), record
end

local function names(set)
	return table.concat(tables.sorted(set), " ")
end

describe("under an invalid policy,", function()
	setup(function() schema.defaults "keep" end) -- script.check caches the names of a table's keys at their first use
	after_each(function() schema.tables.keep.novel = nil end)

	for _, value in ipairs { 7, 0 } do
		it(("a key that was added to `keep` still has its value %d"):format(value), function()
			schema.tables.keep.novel = { check.whole(0, 9), default = 3 }
			assert.equal(value, restart { keep = { novel = value } }.keep.novel)
		end)
	end

	for what, case in pairs {
		["is declared secret"] = { { check.text, secret = true }, "hunter2" },
		["has a field that is named like a secret"] = { check.table, { password = "hunter2" } },
		["is a URL with a password"] = { check.text, "https://user:hunter2@example.com/" },
		["is a function"] = { check.func, print },
	} do
		it("a key that was added to `keep` has no saved value if it " .. what, function()
			schema.tables.keep.novel = case[1]
			local _, record = restart { keep = { novel = case[2] } }
			assert.is_nil(record.settings.keep.novel)
		end)
	end

	it("the settings of probes stay, and the keys that enable maintenance are off", function()
		local policy, record = restart {
			keep = { defrag = {}, rollout = {}, restart_hung = 1, resize = true, repair = true, verify = 1 },
			etcd = { user = "root", password_file = "password", tls = { probe_cert = "c", probe_key = "k", key = "k" } },
		}
		assert.equal("connect_timeout password_file probe_timeout user", names(record.settings.etcd))
		assert.equal("probe_cert probe_key verify", names(record.settings.tls))
		for key in ("house defrag rollout restart_hung resize repair verify"):gmatch "%S+" do
			assert.is_falsy(policy.keep[key], key)
		end
		assert.equal("defrag hung membership repair resize rollout verify", names(record.jobs))
	end)

	it("the jobs that the last valid policy had enabled are the suspended ones", function()
		assert.equal("membership", names(jobs.needing(supervisor.services().policy, FACTS)))
		local policy = supervisor.services { backup = { to = {}, continuous = 1, test_restore = 1 }, marker = {},
			register = {}, upgrade = {}, notice = print, etcd = { tls = { issue = {} } } }.policy
		assert.equal("archive backup marker membership registration renewal restore_test termination upgrade",
			names(jobs.needing(policy, FACTS)))
	end)
end)
