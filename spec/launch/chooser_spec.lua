-- The invariant of the chooser, on random records, facts and commands.
-- SPDX-License-Identifier: MIT
local chooser = require "launch.chooser"
local guarded = require "script.guarded"
local json = require "core.json"
local minor = require "etcd.version".minor
local tables = require "util.tables"

local SEEDS = 3000
local OLD_MEMBER_LIST = "--initial-cluster=old"

local function any(...)
	return (select(math.random(select("#", ...)), ...))
end

local function version()
	return any("3.4.0", "3.5.0", "3.6.0", "3.7.0")
end

local function launch(flag, members)
	return { argv = { "etcd", flag }, programs = {}, ca = {}, env = {
		ETCD_NAME = any("a", "a", "a", "a", "b"), ETCD_DATA_DIR = any("/a", "/a", "/a", "/a", "/b"),
		ETCD_INITIAL_CLUSTER = members, ETCD_INITIAL_CLUSTER_STATE = any("new", "existing"),
	} }
end

local function generate()
	local wanted = launch("--wanted", "current")
	local record = { exec = any({ "last" }, nil),
		last_good = any({ cluster_id = "1", member_id = any("2", "2", "3"), version = version() }, nil) }
	if math.random(4) > 1 then
		record.confirmed = { launch = launch(any("--good", OLD_MEMBER_LIST), "old"), version = version() }
		record.rejected = { launch = any(wanted, wanted, launch("--other", "current")), reason = "it failed" }
	end
	local f = { cluster = any({ version = version() }, nil),
		data_dir = any({ state = "member", cluster_id = "1", member_id = "2" }, { state = any("empty", "hidden") }) }
	local inputs = { wanted = wanted, previous = any({ "previous" }, nil), installed = version(), refused = version() }
	if math.random(5) == 1 then
		inputs.wanted, inputs.exec_failed = nil, { last_usable = any(true, false), owns_data = any(true, false) }
	end
	return record, f, inputs
end

local function is_too_old(good, f)
	return f.cluster and minor(good.version) < minor(f.cluster.version)
end

local function rollback_is_due(record, f, wanted)
	if not wanted or not record.rejected or record.rejected.launch ~= wanted then return false end
	local good = record.confirmed.launch
	local joins = wanted.env.ETCD_INITIAL_CLUSTER_STATE == "existing" and good.argv[2] ~= OLD_MEMBER_LIST
	return good.env.ETCD_NAME == wanted.env.ETCD_NAME and good.env.ETCD_DATA_DIR == wanted.env.ETCD_DATA_DIR
		and not is_too_old(record.confirmed, f) and (f.data_dir.state ~= "empty" or joins)
end

-- Returns how many minor versions the installed etcd is ahead of the recorded member's data; nil on other data.
local function versions_ahead(record, f, inputs)
	local good = record.last_good
	if not good or good.member_id ~= f.data_dir.member_id then return nil end
	return minor(inputs.installed) - minor((f.cluster or good).version)
end

local function is_allowed(choice, record, f, inputs)
	local ahead, kind = versions_ahead(record, f, inputs), choice.kind
	local skips_unseen = ahead and math.abs(ahead) > 1 and not f.cluster
	if rollback_is_due(record, f, inputs.wanted) then
		return kind == "rollback" and choice.argv == record.confirmed.launch.argv
			and choice.env.ETCD_INITIAL_CLUSTER == "current"
			and choice.env.ETCD_INITIAL_CLUSTER_STATE == inputs.wanted.env.ETCD_INITIAL_CLUSTER_STATE
	elseif inputs.exec_failed then
		return kind == "none" or f.data_dir.state == "member"
			and (kind == "previous command line" or kind == "PATH" and inputs.exec_failed.owns_data and not record.exec)
	elseif kind == "previous binary" then
		return ahead and (ahead < 0 or ahead > 1 or inputs.refused == inputs.installed)
			and choice.argv == inputs.previous and not is_too_old(record.last_good, f)
	end
	return kind == (skips_unseen and "none" or "policy")
end

describe("the chooser of etcd's command", function()
	it("replaces the policy's command only when that fails and an earlier one is safe for the data", function()
		local kinds = {}
		for seed = 1, SEEDS do
			math.randomseed(seed)
			local record, f, inputs = generate()
			local choice = chooser.choose(record, f, inputs)
			kinds[choice.kind] = true
			if not is_allowed(choice, record, f, inputs) then
				error(("seed %d chose %s from %s"):format(seed, json.encode(choice), json.encode { record, f, inputs }))
			end
		end
		assert.same({ "PATH", "none", "policy", "previous binary", "previous command line", "rollback" }, tables.sorted(kinds))
	end)

	it("does not change its arguments", function()
		for seed = 1, 200 do
			math.randomseed(seed)
			local arguments = { generate() }
			local before = guarded.copy(arguments)
			chooser.choose(table.unpack(arguments))
			assert.same(before, arguments)
		end
	end)
end)
