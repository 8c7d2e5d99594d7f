-- steady.lua - the default policy.  Each row of the decision table is a function from facts to a plan; the first one
-- that returns a plan wins.  The rows have the numbers of the manual.  Pure.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local later = require "util.lazy"
local maker = require "sdk.policy"

-- The rows of a module, which is loaded when one of them may apply -> function(name) -> row
local function of(rows, may_apply)
	return function(name)
		return function(f, options)
			if may_apply(f) then return rows[name](f, options) end
		end
	end
end

local function always() return true end

local data = of(later "policies.rules.data", function(f)
	return f.data_dir.state ~= "empty" or f.data_dir.locked or f.me.running
end)
local empty = of(later "policies.rules.empty", always)
local members = of(later "policies.rules.members", function(f) return f.cluster ~= nil end)
local founding = of(later "policies.rules.bootstrap", always)

-- A machine whose etcd runs has nothing to do, but for the one that does the housekeeping, which has rows 13 and 14.
local keeping = of(later "policies.rules.members", function(f) return f.keeps end)

-- Each with what it looks for, in words, which `plan --explain` prints.
local ROWS = {
	{ 13, keeping "row_13_promote", "this machine does the housekeeping, and a learner answers" },
	{ 14, keeping "row_14_evict", "this machine does the housekeeping, and a member's machine is dead" },
	{ 0, data "row_0_running", "an etcd answers on this machine's own ports" },
	{ 0, data "row_0_locked", "another process holds the lock of the database" },
	{ 1, data "row_1_damaged", "the data on this disk is damaged" },
	{ 2, data "row_2_listed", "the cluster with quorum lists the member whose data this is" },
	{ 3, data "row_3_removed", "that cluster has removed the member whose data this is" },
	{ 4, data "row_4_other_cluster", "the data is of another cluster than the one with quorum" },
	{ 5, data "row_5_hopeless", "the data is of a founding that can never finish" },
	{ 6, data "row_6_data", "this disk holds a member's data" },
	{ 6, data "row_unknown_data", "the data directory cannot be read" },
	{ 7, empty "row_7_rivals", "two clusters have quorum" },
	{ 8, empty "row_8_leaving", "the provider says that this machine is leaving" },
	{ 9, empty "row_9_resume", "the founding that this disk has claimed a place in runs elsewhere" },
	{ 10, empty "row_10_added", "the cluster with quorum lists the member that this disk has claimed to become" },
	{ 11, empty "row_11_missing_vote", "a cluster without quorum lists that member as a voter that never started" },
	{ 11, empty "row_11_hidden", "a cluster without quorum lists this machine, whose data cannot be seen" },
	{ 12, members "row_12_own_slot", "the cluster with quorum lists a member at this machine's address" },
	{ 13, members "row_13_promote", "a learner answers" },
	{ 14, members "row_14_evict", "a member's machine is dead" },
	{ 15, members "row_15_add", "there is a cluster with quorum to join" },
	{ 16, empty "row_16_learner_only", "only learners answer" },
	{ 17, empty "row_17_no_quorum", "there is a cluster without quorum" },
	{ 18, empty "row_18_failures", "an address answers, but neither as etcd nor as a waiting machine" },
	{ 19, empty "row_19_data_elsewhere", "an etcd has kept its data elsewhere" },
	{ 19, empty "row_19_marker", "a cluster was founded here before" },
	{ 20, founding "row_20_found", "only empty machines are seen" },
}

-- How long a member's machine must have been dead before the member is evicted, in seconds.
local OPTIONS = {
	evict = { check.boolean, default = true }, evict_after = { check.seconds_or_none, default = 60 },
	evict_gone_after = { check.seconds_or_none, default = 600 },
}

local steady = maker("steady", OPTIONS, function(o)
	return function(f)
		for _, row in ipairs(ROWS) do
			local number, says = row[1], row[2]
			local p = says(f, o)
			if p then
				p.row = number
				return p
			end
		end
	end
end)

steady.rows = ROWS

return steady
