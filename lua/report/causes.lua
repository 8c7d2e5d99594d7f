-- Declares every cause of a problem. The list of problems, the log, the metric etcd_bootstrap_problem and
-- docs/reference/problems.md all derive from this table. docs/internals/architecture.md says how to add a cause.
-- SPDX-License-Identifier: MIT

---@alias Severity "critical"|"warning"|"notice"  critical: clients are affected, or only an operator can help

---@class Cause
---@field meaning string  one sentence for the reference page
---@field runbook string  a page below docs/
---@field severity Severity  unless the detector sets another
---@field subject "cluster"|"node"  likewise; the default is "node"
---@field explains string[]  the codes that are left out while it is listed. A cause's code includes its variants
---@field expected boolean?  it also occurs while all is going well, so it counts only if it lasts; see grace.lua
---@field logged boolean  whether the supervisor logs it. The default is true; false if its source logs it already
---@field external boolean?  it lies outside etcd, where no plan sees it. So `run` logs it too, and /readyz names it
---@field prevents_start boolean?  a running etcd would not come back after a restart; see restart_check.lua
---@field commands_only boolean?  a supervisor does not report it, so it has no metric and no alert
---@field escalates boolean?  it may be behind any other problem, so it is critical beside a critical one
---@field leads boolean?  data is at stake, so `diagnose` advises on it before any failed test
---@field symptom boolean?  its advice only says where to look, so `diagnose` leaves that out if a test finds a cause
---@field in_tables boolean?  the tables of `status` already show its detail
---@field variants table<string, table>?  cases that replace some of these fields, with the private code CAUSE/VARIANT
---@field cause string  the public code; set by causes.get

local causes = {}

local function all(...)
	local codes = {}
	for _, list in ipairs { ... } do table.move(list, 1, #list, #codes + 1, codes) end
	return codes
end

-- Effects that several causes share.
local LOCAL_MEMBER_DOWN = { "member-down/local", "no-quorum/local", "learner-stuck/local", "too-few-voters/local",
	"not-ready/hung", "not-started", "job-waiting/routine" }
local ANY_WAIT = { "not-ready/waiting", "not-ready/peers" }
local MAINTENANCE_WAITS = { "job-waiting/routine" }
local PEERS_MISSING = all(MAINTENANCE_WAITS, { "not-ready/peers" })
local CLUSTER_UNUSABLE = all(MAINTENANCE_WAITS, { "job-failed/cluster", "job-failed/backup" })
local WRONG_CLUSTER = all(ANY_WAIT, MAINTENANCE_WAITS, { "not-ready/starting", "job-failed/fork" })

local NODE = "runbooks/node-will-not-join.md"
local HOST = NODE .. "#faults-outside-etcd"

---The declarations, by code.
---@type table<string, table>
causes.TABLE = {
	["address-ambiguous"] = {
		meaning = "A cluster uses secondary addresses, and a new node cannot tell it from a neighbour's; that is critical "
			.. "on a node that waits.",
		runbook = "guides/cluster-identity.md#a-cluster-on-secondary-addresses", severity = "warning",
		variants = { waiting = { severity = "critical", logged = false,
			explains = all(WRONG_CLUSTER, { "port-closed", "port-filtered", "no-quorum", "refused" }) } },
	},
	["address-not-local"] = {
		meaning = "etcd is to listen on an address that this node does not have.",
		runbook = HOST, severity = "critical", external = true,
		explains = all(LOCAL_MEMBER_DOWN, ANY_WAIT),
	},
	["alarm"] = {
		meaning = "etcd has raised the alarm NOSPACE or CORRUPT; the runbook also covers a nearly full database.",
		runbook = "runbooks/nospace.md", severity = "critical", subject = "cluster", logged = false,
		explains = MAINTENANCE_WAITS,
	},
	["cannot-restart"] = {
		meaning = "The local etcd is running, but a WAL segment or another file that its next start needs is missing.",
		runbook = "runbooks/damaged-data.md#a-running-member-could-not-restart", severity = "critical",
		prevents_start = true, leads = true, explains = { "refused", "wal-doubtful" },
	},
	["certificate-expiring"] = {
		meaning = "A certificate of this node expires soon.",
		runbook = "runbooks/expired-certificates.md", severity = "warning", external = true,
	},
	["certificate-invalid"] = {
		meaning = "A certificate or key of this node is unusable, or the other nodes refuse it.",
		runbook = "runbooks/expired-certificates.md", severity = "critical", external = true, prevents_start = true,
		explains = all(LOCAL_MEMBER_DOWN, ANY_WAIT, CLUSTER_UNUSABLE),
	},
	["clients-blocked"] = {
		meaning = "The local etcd responds to its peers, but accepts no new client connections.",
		runbook = NODE .. "#etcd-accepts-no-new-clients", severity = "critical",
		explains = all(LOCAL_MEMBER_DOWN, CLUSTER_UNUSABLE),
	},
	["crash-loop"] = {
		meaning = "The local etcd has exited within a minute of each of its last three starts; the problem ends once it "
			.. "has run 10 seconds longer than the last time.",
		runbook = HOST, severity = "warning", logged = false,
		explains = LOCAL_MEMBER_DOWN,
	},
	["data-diverged"] = {
		meaning = "The members hold different data at the same revision; if that lasts, its own alert is critical.",
		runbook = "runbooks/damaged-data.md", severity = "warning", subject = "cluster", leads = true,
		explains = MAINTENANCE_WAITS,
		variants = { exit = { logged = false, explains = all(LOCAL_MEMBER_DOWN, { "etcd-down", "not-ready/starting" }) } },
	},
	["discovery-failed"] = {
		meaning = "The provider cannot list the instances; a supervisor reports this as `job-failed`.",
		runbook = "guides/providers.md", severity = "warning", commands_only = true, in_tables = true,
	},
	["disk-full"] = {
		meaning = "The volume of the data or WAL directory has less than 64 MB or fewer than 8 inodes available.",
		runbook = HOST, severity = "critical", external = true,
		explains = LOCAL_MEMBER_DOWN,
		variants = { exhausted = { prevents_start = true } }, -- etcd starts without room for its next WAL file
	},
	["etcd-down"] = {
		meaning = "The local etcd has exited or cannot start; a supervisor reports this as `not-ready`.",
		runbook = NODE, severity = "critical", commands_only = true,
		explains = all(LOCAL_MEMBER_DOWN, CLUSTER_UNUSABLE),
	},
	["foreign-cluster"] = {
		meaning = "The cluster that responds has another `etcd.token`, or is known only from the state directory.",
		runbook = "guides/cluster-identity.md#a-neighbours-cluster", severity = "critical", logged = false, leads = true,
		explains = WRONG_CLUSTER,
	},
	["host-unresolved"] = {
		meaning = "No cluster was found, and the host name of a listed node does not resolve.",
		runbook = HOST, severity = "warning", subject = "cluster", expected = true, external = true,
		explains = PEERS_MISSING,
	},
	["internal-error"] = {
		meaning = "One of etcd-bootstrap's own checks has raised an error, so the list of problems may be incomplete.",
		runbook = "guides/recording.md", severity = "warning",
	},
	["job-failed"] = {
		meaning = "A job of the supervisor, such as `backup`, has failed.",
		runbook = "runbooks/job-fails.md", severity = "warning", logged = false,
		variants = { backup = {}, cluster = {}, fork = {} }, -- by the job's `part_of`
	},
	["job-waiting"] = {
		meaning = "A job of the supervisor has work to do, but cannot start it; that is only a notice if it has no advice.",
		runbook = "runbooks/job-fails.md", severity = "warning", logged = false,
		variants = {
			routine = { severity = "notice", expected = true }, -- the job has no advice
			membership = { expected = true }, -- it waits in every replacement
		},
	},
	["learner-stuck"] = {
		meaning = "A learner is not healthy, so it cannot be promoted.",
		runbook = NODE, severity = "warning", subject = "cluster", expected = true, logged = false,
		explains = all(MAINTENANCE_WAITS, { "too-few-voters" }),
		variants = { ["local"] = {} },
	},
	["marker-missing"] = {
		meaning = "The cluster has quorum, but its bootstrap marker does not exist, and no local supervisor will write it.",
		runbook = "guides/cluster-identity.md#marker", severity = "warning", subject = "cluster", commands_only = true,
	},
	["member-down"] = {
		meaning = "A voter is not healthy, but the cluster has quorum.",
		runbook = NODE .. "#a-member-is-down", severity = "warning", subject = "cluster",
		explains = all(MAINTENANCE_WAITS, { "job-waiting/membership" }),
		variants = { ["local"] = { explains = all(MAINTENANCE_WAITS, { "not-started" }) } },
	},
	["member-unlisted"] = {
		meaning = "A running voter is missing from this node's instance list.",
		runbook = HOST, severity = "warning",
	},
	["no-quorum"] = {
		meaning = "This node sees no quorum in its cluster.",
		runbook = "runbooks/quorum-lost.md", severity = "critical", subject = "cluster", logged = false, leads = true,
		explains = all(CLUSTER_UNUSABLE, PEERS_MISSING),
		variants = { -- a single node
			["local"] = { leads = false, explains = all(CLUSTER_UNUSABLE, PEERS_MISSING, { "not-started" }) },
		},
	},
	["not-ready"] = {
		meaning = "The local etcd is not a voter with quorum.",
		runbook = NODE, severity = "warning", logged = false,
		explains = all(LOCAL_MEMBER_DOWN, CLUSTER_UNUSABLE),
		variants = {
			hung = { symptom = true }, starting = {}, waiting = {}, peers = {}, -- peers: only for other nodes
			data = { severity = "critical", leads = true, -- the other nodes may lack their volumes too
				explains = all(LOCAL_MEMBER_DOWN, CLUSTER_UNUSABLE, ANY_WAIT, { "port-closed" }) },
		},
	},
	["not-started"] = {
		meaning = "Nothing prevents etcd from starting on this node, but it is not running.",
		runbook = NODE, severity = "notice", commands_only = true,
	},
	["paused"] = {
		meaning = "An operator has paused this node; that becomes a warning once the pause holds a job back.",
		runbook = "reference/commands.md#resume", severity = "notice", logged = false,
		variants = { blocking = { severity = "warning" } },
	},
	["peer-stopped"] = {
		meaning = "Another node has stopped etcd on an order to restore or recover the cluster.",
		runbook = "guides/restore.md", severity = "critical", commands_only = true, leads = true,
		explains = ANY_WAIT,
	},
	["peer-url-stale"] = {
		meaning = "A member is registered at another peer URL than its node now has.",
		runbook = NODE .. "#a-nodes-address-has-changed", severity = "warning", subject = "cluster", logged = false,
		explains = MAINTENANCE_WAITS,
		variants = { -- the member does not respond at its new address
			["local"] = { escalates = true,
				explains = all(MAINTENANCE_WAITS, { "member-down/local", "learner-stuck/local", "not-started" }) },
			listed = { escalates = true },
		},
	},
	["permission-denied"] = {
		meaning = "The service's user may not use a file or directory, or its file system is read-only.",
		runbook = HOST, severity = "critical", external = true,
		explains = LOCAL_MEMBER_DOWN,
		variants = {
			backups = { explains = {} },
			credentials = { explains = all(LOCAL_MEMBER_DOWN, ANY_WAIT, CLUSTER_UNUSABLE) },
		},
	},
	["policy-invalid"] = {
		meaning = "The policy file has an error, and is not in force.",
		runbook = "runbooks/job-fails.md#the-policy-is-invalid", severity = "warning", logged = false, escalates = true,
	},
	["policy-warning"] = {
		meaning = "The policy has a doubtful setting.",
		runbook = "guides/checking.md", severity = "notice", commands_only = true,
	},
	["port-closed"] = {
		meaning = "No cluster was found, and a node refuses connections on both ports, as it does if its service is stopped.",
		runbook = NODE, severity = "warning", subject = "cluster", expected = true, external = true,
		explains = PEERS_MISSING,
	},
	["port-filtered"] = {
		meaning = "Connections to a node time out, or it refuses one port while etcd responds on the other.",
		runbook = HOST, severity = "warning", subject = "cluster", expected = true, external = true,
		explains = PEERS_MISSING,
	},
	["probe-failed"] = {
		meaning = "A TLS handshake, a login or a request fails, so this node cannot tell whether etcd is healthy.",
		runbook = NODE, severity = "critical", subject = "cluster", in_tables = true,
		explains = all(CLUSTER_UNUSABLE, PEERS_MISSING, { "not-ready/hung" }),
		variants = {
			request = { logged = false },
			-- Handshakes fail, but the other members have quorum, so backups go on.
			minority = { severity = "warning", explains = all(PEERS_MISSING, { "not-ready/hung", "job-failed/cluster" }) },
		},
	},
	["refused"] = {
		meaning = "The safety gate refuses this node's next step; a supervisor counts that for `EtcdChangeRefused`.",
		runbook = NODE .. "#a-safety-rule-refuses", severity = "warning", commands_only = true,
		explains = { "too-few-voters/local" },
	},
	["restore-unfinished"] = {
		meaning = "A backup has been restored on too few nodes, and the others still need it.",
		runbook = "guides/restore.md#an-unfinished-restore", severity = "critical", subject = "cluster", leads = true,
		explains = all(ANY_WAIT, CLUSTER_UNUSABLE,
			{ "no-quorum", "member-down", "too-few-voters", "not-ready/starting", "not-started" }),
	},
	["split-brain"] = {
		meaning = "A second cluster serves beside this node's, or the backup store shows that one has served.",
		runbook = "runbooks/split-brain.md", severity = "critical", subject = "cluster", logged = false, leads = true,
		explains = all(WRONG_CLUSTER, { "member-down", "learner-stuck", "too-few-voters", "member-unlisted" }),
		variants = { stored = { explains = { "job-failed/fork" } } }, -- only the backup store shows it
	},
	["state-dir-unusable"] = {
		meaning = "The supervisor cannot lock or write its state directory, so it cannot remove members.",
		runbook = HOST, severity = "warning", logged = false,
	},
	["state-unknown"] = {
		meaning = "The state directory cannot be read, so this node counts as paused.",
		runbook = HOST, severity = "warning", logged = false,
	},
	["supervisor-unresponsive"] = {
		meaning = "The supervisor is running, but a request for its `/status` times out.",
		runbook = HOST, severity = "warning", commands_only = true, symptom = true,
	},
	["too-few-voters"] = {
		meaning = "The cluster has fewer voters than desired.",
		runbook = NODE, severity = "warning", subject = "cluster", logged = false,
		explains = MAINTENANCE_WAITS,
		variants = { ["local"] = {} }, -- this node is one of those that are missing
	},
	["wal-doubtful"] = {
		meaning = "The local WAL or its snapshot may be damaged, so a later start or join may fail.",
		runbook = "runbooks/damaged-data.md", severity = "notice", commands_only = true,
	},
	["writes-discarded"] = {
		meaning = "The local etcd reports that it is healthy, but ignores new writes.",
		runbook = "runbooks/quorum-lost.md#writes-hang-but-etcd-reports-healthy", severity = "critical", logged = false,
		leads = true,
		explains = LOCAL_MEMBER_DOWN,
	},
}

local DEFAULTS = { subject = "node", explains = {}, logged = true }

---Returns the declaration of a cause or a variant, with the defaults filled in, or nil if there is none.
---@param code string?
---@return Cause?
function causes.get(code)
	local cause, name = tostring(code):match "^([^/]*)/?(.*)$"
	local row = causes.TABLE[cause]
	local variant = row and (name == "" and {} or (row.variants or {})[name])
	if not variant then return nil end
	local declared = { cause = cause }
	for _, fields in ipairs { DEFAULTS, row, variant } do
		for key, value in pairs(fields) do declared[key] = value end
	end
	return declared
end

---Returns the declaration of a problem's cause.
---@param problem Problem
---@return Cause
function causes.of(problem)
	return assert(causes.get(problem.code or problem.cause))
end

return causes
