-- A node that would join a cluster which it lists only in part.
-- SPDX-License-Identifier: MIT
local build = require "spec.support.build"
local conclude = require "facts.conclude"
local fresh = require "spec.support.fresh"
local plan = require "sdk.plan"
local reconcile = require "reconcile.reconcile"
local steady = require "policies.steady"

describe("a node whose list lacks a running voter", function()
	local response
	local token_record = fresh("etcd.token_record",
		{ ["etcd.lease"] = { key = function() end, read = function() return table.unpack(response, 1, 3) end } })
	local partial_list = fresh("reconcile.observe.partial_list",
		{ ["etcd.token_record"] = token_record, ["etcd.gateway"] = { via = function() end } })

	local function record(token, cluster_id)
		return { sha256 = token_record.digest { token = token }, cluster_id = cluster_id or plan.hex(build.CLUSTER) }
	end

	local function judge(listed, desired, change, module)
		local f = build.facts("d", listed)
		f.probes, f.desired = build.voters("ac", "ac"), desired
		if change then change(f) end
		module = module or partial_list
		local state = { recall = function() end }
		module.observe({ policy = { keep = { prefix = "/" } }, overrides = {}, state = state }, conclude.facts(f))
		return assert(reconcile.judge({ propose = steady.decide }, f))
	end

	for name, case in pairs {
		["the same token"] = { "joins", record "t" },
		["another token"] = { "is refused", record "other" },
		["no record"] = { "warns", false },
		["a record that came with a restore"] = { "warns", record("other", "7") },
		["a damaged record"] = { "warns", { cluster_id = plan.hex(build.CLUSTER), sha256 = 7 } },
		["no access to the record"] = { "warns", nil, "permission denied", "auth" },
		["no response"] = { "is refused", nil, "timed out", "timeout" },
	} do
		it(("%s if it finds %s"):format(case[1], name), function()
			response = { table.unpack(case, 2, 4) }
			local turn = judge "cde"
			assert.equal(case[1], turn.refusal and "is refused" or turn.plan.warn and "warns" or "joins")
			assert.equal("add", turn.action)
		end)
	end

	-- Returns the module on the real gateway and login, whose request to `path` fails. The message is then replaced.
	local function failing(path, status, wording)
		local http = { request = function(o)
			if o.url:find(path, 1, true) then return { status = status, headers = {}, body = "{}" } end
			return { status = 400, headers = {}, body = '{"message":"etcdserver: user name is empty"}' }
		end }
		local login = fresh("etcd.login", { ["core.http"] = http })
		login.password = function() return "password" end
		local real = fresh("etcd.gateway", { ["core.http"] = http, ["etcd.login"] = login })
		local gateway = {
			via = function() return { endpoints = { "https://c" }, api = "/v3", login = { user = "u", scheme = "https" } } end,
			call = function(...) return nil, wording, select(3, real.call(...)) end,
		}
		local lease = fresh("etcd.lease", { ["etcd.gateway"] = gateway })
		return fresh("reconcile.observe.partial_list",
			{ ["etcd.token_record"] = fresh("etcd.token_record", { ["etcd.lease"] = lease }), ["etcd.gateway"] = gateway })
	end

	for _, path in ipairs { "/kv/range", "/auth/authenticate" } do
		it(("is refused after status 503 or 504 from %s, however the error is worded"):format(path), function()
			for status, rule in pairs { [503] = "foreign-cluster", [504] = "foreign-cluster", [404] = false } do
				for _, wording in ipairs { "reworded", "failed with HTTP status 503" } do
					local turn = judge("cde", nil, nil, failing(path, status, wording))
					assert.equal(rule, not turn.permit and turn.refusal.rule)
				end
			end
		end)
	end

	it("knows a shipped rule that waits for room under any number, and a user's rule by its number", function()
		response = { false }
		local f = judge("cd", 2).facts
		local function cause(number, name)
			local rows = { { number, function() return plan.wait "full" end, "always", name = name } }
			return reconcile.judge({ propose = function() return plan.first(rows, f) end }, f).plan.cause
		end
		assert.equal("member-unlisted", cause(40, "join.add"))
		assert.is_nil(cause(15, "join.leaving"))
		assert.equal("member-unlisted", cause(15, "my.rule"))
		assert.equal("member-unlisted", cause(15))
		assert.is_nil(cause(40))
	end)

	it("names a full neighbour instead of advising to make room there", function()
		response = { record "other" }
		assert.matches(plan.hex(build.CLUSTER) .. " is a neighbour's.*`discover`: i%-c%. ", judge("cd", 2).plan.reason)
		local partial = judge("cd", 2).facts.partial_list
		assert.equal(partial.foreign, partial.fault .. ". " .. partial.advice)
		assert.matches("^Remove", partial.advice)
	end)

	it("advises making room only in a cluster that has its token, or that it has been a member of", function()
		local DOUBT, ROOM = "take i%-c out of this node's list", "raise the desired size"
		response = { false }
		assert.matches(DOUBT, judge("cd", 2).plan.advice)
		assert.matches(ROOM, judge("cd", 2, function(f) f.journal.clusters = { build.CLUSTER } end).plan.advice)
		response = { record "etcd-cluster" }
		assert.matches(DOUBT, judge("cd", 2, function(f) f.me.token = "etcd-cluster" end).plan.advice)
		response = { record "t" }
		assert.matches(ROOM, judge("cd", 2).plan.advice)
	end)

	it("warns and joins if it sets no token", function()
		response = { record "other" }
		local turn = judge("cde", 3, function(f) f.me.token = "etcd-cluster" end)
		assert.truthy(turn.permit and turn.plan.warn)
	end)

	it("replaces a stopped member with its name only if that also has its address", function()
		response = { record "other" }
		for node, action in pairs { d = "remove", b = "wait" } do
			assert.equal(action, judge("cde", 3, function(f)
				for _, probe in pairs(f.probes) do table.insert(probe.members, build.member(node, { name = "d" })) end
			end).action)
		end
	end)

	it("reads no record once its list is complete", function()
		response = nil
		assert.truthy(judge("acd").permit)
	end)
end)
