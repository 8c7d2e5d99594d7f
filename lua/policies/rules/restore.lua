-- Rules for backup.restore = "auto".  Each returns a plan, or nil if it does not apply.
-- A restore is a bootstrap with initial contents: `claim` also downloads the backup, and `restore` replaces `new`.
-- The node then has data, and starts like any other member.
-- SPDX-License-Identifier: MIT
local bootstrap = require "policies.rules.bootstrap"
local facts = require "sdk.facts"
local plan = require "sdk.plan"

local restore = {}

local function describe(f, backup)
	return ("backup %s (revision %d, %s old)"):format(backup.name, backup.revision, plan.age(f.now - backup.taken))
end

local function install(f, grounds)
	local claim = f.data_dir.claim
	return plan.of("restore", ("%s; restoring %s as cluster %s"):format(grounds, describe(f, claim.backup),
		plan.hex(claim.cluster_id)), { members = claim.list })
end

---Follows the nodes that have already restored the claimed backup, whatever the store holds now.
---@param f Facts
---@return Plan?
function restore.resume(f)
	local claim, cluster = f.data_dir.claim, f.cluster
	if not claim or not claim.backup then return nil end
	if not cluster then
		local step = bootstrap.resume(f)
		return step and step.action == "new" and install(f, "another node has started etcd from the backup") or step
	end
	local member = cluster.id == claim.cluster_id and facts.find(cluster.members, claim.member_id)
	-- Otherwise the node joins like any empty one.
	if member and not member.started and f.data_dir.staged and not facts.removal_requested(f, member) then
		return install(f, "the other nodes have restored the backup and have quorum")
	end
end

---Takes the next step towards restoring `f.restore.backup`.
---@param f Facts
---@return Plan?
function restore.from_backup(f)
	if not f.restore or f.marker_unknown then return nil end
	local blocked = f.restore.blocked
	if blocked then
		-- The usual advice is `restore latest`, which would fail for the same reason.
		local advice = f.restore.archive_failed
			and { "Fix the cause, or restore the last intact point: under `supervise` on one node, with `--cluster --yes`",
				"Otherwise stop the service on all nodes, and restore it on each" }
			or plan.steps(f.previous_cluster)
		advice[1] = blocked .. ". " .. advice[1]:gsub("^%l", string.upper)
		return plan.wait("cannot restore automatically: " .. blocked, { advice = advice })
	end
	local step = bootstrap.new_cluster(f)
	if step.action == "new" then return install(f, "every node has verified the backup") end
	if step.action == "claim" then
		step.reason = ("no node has data; preparing to restore %s"):format(describe(f, f.restore.backup))
	else
		step.reason = "preparing an automatic restore from backup, but " .. step.reason
	end
	return step
end

return restore
