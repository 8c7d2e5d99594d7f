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

local bootstrap = rules_of "bootstrap"
local data = rules_of "data"
local eviction = rules_of "eviction"
local join = rules_of "join"
local promotion = rules_of "promotion"
local resize = rules_of "resize"
local restore = rules_of "restore"

-- Under `supervise`, one running member is the coordinator, and maintains the membership.
local function on_coordinator(rule)
	return function(f, settings) return f.keeps and rule(f, settings) or nil end
end

local function on_resize(rule)
	return function(f, settings) return f.resize and f.supervised and rule(f, settings) or nil end
end

-- Row number, rule, and the condition that `plan --explain` prints.
local RULES = {
	{ 13, on_coordinator(promotion.promote), "a learner may be ready for promotion (checked only by `supervise`)" },
	{ 14, on_coordinator(eviction.evict),
		"a member's instance is gone, or a learner never started (checked only by `supervise`)" },
	{ 21, on_resize(resize.retire),
		"keep.resize is set, and the provider is taking this instance out of service (checked only by `supervise`)" },

	{ 0, data.running, "etcd is already running on this node" },
	{ 0, data.locked, "another process has locked etcd's database file" },
	{ 1, data.damaged, "the data directory is damaged" },
	{ 2, data.listed, "the data directory belongs to a current member" },
	{ 3, data.removed, "the data directory belongs to a removed member" },
	{ 4, data.other_cluster, "the data directory belongs to another cluster" },
	{ 5, data.abandoned, "the data directory is left over from an abandoned bootstrap" },
	{ 6, data.intact, "the data directory holds member data" },
	{ 6, data.unreadable, "the data directory cannot be read" },

	-- From here on the data directory is empty, or hidden by etcd.data_dir = false.
	{ 7, plan.split_brain, "two clusters have quorum, or the bootstrap marker names a different cluster" },
	{ 8, join.leaving, "the provider is taking this instance out of service" },
	{ 9, restore.resume, "another node has already restored the backup that this node prepared to restore" },
	{ 9, bootstrap.resume, "another node has already started the cluster that this node prepared to bootstrap" },
	{ 10, join.added, "this node was added as a member, and its etcd has not started yet" },
	{ 11, join.missing_vote, "a cluster without quorum needs this newly added voter" },
	{ 11, join.hidden_vote, "a cluster without quorum lists this node, and the policy sets etcd.data_dir = false" },
	{ 12, join.replace_self, "the cluster has an old member entry for this node" },
	{ 13, promotion.promote, "a learner is running and may be ready for promotion" },
	{ 14, eviction.evict, "eviction is enabled, and a member's instance is gone or a learner never started" },
	{ 15, join.add, "there is a cluster with quorum to join" },

	-- No cluster has quorum.
	{ 16, bootstrap.only_learners, "a learner responds, but no voting member does" },
	{ 17, bootstrap.no_quorum, "this node must wait for a cluster that is known to have no quorum" },
	{ 18, bootstrap.probe_errors, "a probe failed with a TLS, authentication or HTTP error" },
	{ 19, bootstrap.data_elsewhere, "etcd data exists outside the configured data directory" },
	{ 19, restore.from_backup, "the policy enables automatic restore, and the backup store has a backup" },
	{ 19, bootstrap.marker, "the bootstrap marker records a cluster, or cannot be read" },
	{ 20, bootstrap.new_cluster, "no cluster was found" },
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

steady.rows = RULES

return steady
