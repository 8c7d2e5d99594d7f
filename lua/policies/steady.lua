-- The default policy.  It tries the rules below in order, and the first one that returns a plan wins.
-- The rules are in policies/rules/, and each file there can be overridden on its own.
-- Every plan must still pass the safety gate.
-- SPDX-License-Identifier: MIT
local options = require "sdk.options"
local plan = require "sdk.plan"

-- Returns the rules of one file.  If the file is broken, the error is raised when one of its rules is tried, not while
-- the policy loads, so that intact data still starts.
local function rules_of(file)
	local name = "policies.rules." .. file
	local loaded, module = pcall(require, name)
	return setmetatable({}, { __index = function(_, key)
		return loaded and module[key] or function(f, settings)
			local rule = require(name)[key] or error(("the edited script %s does not define the function %s; add the "
				.. "function, or delete the script to use the built-in one"):format(name, key), 0)
			return rule(f, settings)
		end
	end })
end

-- The rules, by the name of their file.
local FILES = { plan = plan }
for _, file in ipairs { "bootstrap", "data", "eviction", "join", "promotion", "resize", "restore" } do
	FILES[file] = rules_of(file)
end

-- Under `supervise`, one running member is the coordinator, and maintains the membership.
local function on_coordinator(f) return f.keeps end

local function on_resize(f) return f.resize and f.supervised end

-- Returns the row of the rule "FILE.FUNCTION".  With `only`, the rule is tried only if only(facts) is true.
local function row(number, name, condition, only)
	local file, key = name:match "^(.*)%.(.*)$"
	local rule = FILES[file][key]
	local function restricted(f, settings) return only(f) and rule(f, settings) or nil end
	return { number, only and restricted or rule, condition, name = name }
end

-- `plan --explain` prints each row's number, name and condition.
-- To add a function of your own, insert { number, function, condition, name = "..." }.
local RULES = {
	row(13, "promotion.promote", "a learner may be ready for promotion (checked only by `supervise`)", on_coordinator),
	row(14, "eviction.evict", "a member's instance is gone, or a learner never started (checked only by `supervise`)",
		on_coordinator),
	row(21, "resize.retire",
		"keep.resize is set, and the provider is taking this instance out of service (checked only by `supervise`)",
		on_resize),

	row(0, "data.running", "etcd is already running on this node"),
	row(0, "data.locked", "another process has locked etcd's database file"),
	row(1, "data.damaged", "the data directory is damaged"),
	row(2, "data.listed", "the data directory belongs to a current member"),
	row(3, "data.removed", "the data directory belongs to a removed member"),
	row(4, "data.other_cluster", "the data directory belongs to another cluster"),
	row(5, "data.abandoned", "the data directory is left over from an abandoned bootstrap"),
	row(6, "data.intact", "the data directory holds member data"),
	row(6, "data.unreadable", "the data directory cannot be read"),

	-- From here on the data directory is empty, or hidden by etcd.data_dir = false.
	row(7, "plan.split_brain", "two clusters have quorum, or the bootstrap marker names a different cluster"),
	row(8, "join.leaving", "the provider is taking this instance out of service"),
	row(9, "restore.resume", "another node has already restored the backup that this node prepared to restore"),
	row(9, "bootstrap.resume", "another node has already started the cluster that this node prepared to bootstrap"),
	row(10, "join.added", "this node was added as a member, and its etcd has not started yet"),
	row(11, "join.missing_vote", "a cluster without quorum needs this newly added voter"),
	row(11, "join.hidden_vote", "a cluster without quorum lists this node, and the policy sets etcd.data_dir = false"),
	row(12, "join.replace_self", "the cluster has an old member entry for this node"),
	row(13, "promotion.promote", "a learner is running and may be ready for promotion"),
	row(14, "eviction.evict", "eviction is enabled, and a member's instance is gone or a learner never started"),
	row(15, "join.add", "there is a cluster with quorum to join"),

	-- No cluster has quorum.
	row(16, "bootstrap.only_learners", "a learner responds, but no voting member does"),
	row(17, "bootstrap.no_quorum", "this node must wait for a cluster that is known to have no quorum"),
	row(18, "bootstrap.probe_errors", "a probe failed with a TLS, authentication or HTTP error"),
	row(19, "bootstrap.data_elsewhere", "etcd data exists outside the configured data directory"),
	row(19, "restore.from_backup", "the policy enables automatic restore, and the backup store has a backup"),
	row(19, "bootstrap.marker", "the bootstrap marker records a cluster, or cannot be read"),
	row(20, "bootstrap.new_cluster", "no cluster was found"),
}

-- The options of steady { ... }.  Every rule receives them as its second argument.
local SCHEMA = {
	evict = { options.boolean, default = true },
	evict_after = { options.seconds_or_none, default = 60 },
	evict_gone_after = { options.seconds_or_none, default = 600 },
}

local steady = plan.policy("steady", SCHEMA, function(settings)
	return function(f) return plan.first(RULES, f, settings) end
end)

steady.rows, steady.options = RULES, SCHEMA

return steady
