-- What the commands say about a cluster that works, but may surprise its clients. None of it is a problem.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local busted = require "busted"
local history = require "spec.integration.history"
local http = require "core.http"
local json = require "core.json"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local command = history.command
local V2 = '{ ETCD_ENABLE_V2 = "true" }'
local LACKS, DROPS = "warn: backup %S+ lacks any keys of the v2 API", "warn: etcd serves the v2 API.*ETCD_ENABLE_V2"

local function assert_no_problem(w, name)
	assert.same({}, json.decode(command(w, name, 0, "status", "--json"):match "^[^\n]*").problems)
end

local function require_v2()
	if not world.etcd_version():find "^3%.[45]%." then busted.pending "etcd 3.6 has no v2 API" end
end

local function plan(w, o)
	local run = w:beside("a", "plan", o)
	assert.equal(0, run:exit(), run:log())
	assert.not_matches("v2 API", run:stdout())
	return run:log()
end

describe("the v2 API", function()
	world.it("is missing from a backup, which says so only while a member serves it", function(w)
		require_v2()
		history.configure(w)
		w.etcd.extra = V2
		kept.founded(w, "a")
		assert.equal(201, http.request { url = w:client "a" .. "/v2/keys/old", method = "PUT", body = "value=1",
			headers = { ["content-type"] = "application/x-www-form-urlencoded" }, timeout = 20 }.status)
		world.await_match(LACKS, function() return w.machines.a.run:log() end)
		assert.matches(LACKS, command(w, "a", 0, "backup"))
		assert_no_problem(w, "a")
		w:stop "a"
		w.etcd.extra = nil
		kept.keep(w, "a")
		w:must_work "a"
		assert.not_matches("v2", command(w, "a", 0, "backup"))
		assert.not_matches("v2", plan(w))
	end)

	world.it("of an adopted etcd makes `plan` warn, unless the policy sets it in any way", function(w)
		require_v2()
		w:list { "a" }
		w:process("a", { world.etcd, "--name=a", "--data-dir", w:machine("a").data, "--listen-peer-urls", w:peer "a",
			"--initial-advertise-peer-urls", w:peer "a", "--initial-cluster", "a=" .. w:peer "a",
			"--listen-client-urls", w:client "a", "--advertise-client-urls", w:client "a", env = { ETCD_ENABLE_V2 = "true" } })
		w:must_work "a"
		for _, o in ipairs { {}, { "--json" }, { policy = { exec = false } } } do
			assert.matches(DROPS, plan(w, o))
		end
		local argv = ("{ %q, '--enable-v2' }"):format(world.etcd)
		for _, o in ipairs { { etcd = { extra = V2 } }, { env = { ETCD_ENABLE_V2 = "true" } }, { policy = { exec = argv } },
			{ policy = { exec = "function() return " .. argv .. " end" } }, { etcd = { extra = '{ ETCD_ENABLE_V2 = "false" }' } },
			{ policy = { exec = ("{ 'env', 'ETCD_ENABLE_V2=true', %q }"):format(world.etcd) } } } do
			assert.not_matches("v2", plan(w, o))
		end
	end)

	world.it("of the other members makes `plan` warn while this one is stopped", function(w)
		require_v2()
		w.etcd.extra, w.policy.finish = V2, "true"
		w:founded "a b c"
		command(w, "a", 0, "finish")
		w:stop "a"
		w:must_work "b"
		w.etcd.extra = nil
		assert.matches(DROPS, plan(w))
	end)
end)

world.it("says that four voters tolerate no more failures than three, and the gate still passes", function(w)
	local note = "4 voters tolerate no more failures than 3"
	kept.founded(w, "a b c d")
	assert.equal(1, select(2, w.machines.a.run:log():gsub("info: " .. note, "")))
	assert.matches(note, command(w, "a", 0, "status"))
	assert.matches(note, command(w, "a", 0, "diagnose"))
	assert_no_problem(w, "a")
	assert.matches("all 4 voters are healthy\n$", command(w, "a", 0, "finish", "--gate"))
end)
