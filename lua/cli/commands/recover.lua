-- The `recover` command: creates a new cluster from a survivor of quorum loss, or rejoins that cluster.
-- SPDX-License-Identifier: MIT
local candidates = require "restore.recovery.candidates"
local checks = require "restore.checks"
local cluster_report = require "cli.cluster_report"
local clusters = require "facts.clusters"
local command_line = require "config.command_line"
local datadir = require "etcd.storage.datadir"
local etcd = require "core.etcd"
local evidence = require "restore.evidence"
local exit = require "reconcile.exit"
local gate = require "core.gate"
local generated_job = require "launch.generated_job"
local installer = require "etcd.storage.installer"
local join_check = require "restore.order.join_check"
local log = require "core.log"
local name_takeover = require "standing.name_takeover"
local observe = require "reconcile.observe.observe"
local origin = require "standing.origin"
local plan = require "sdk.plan"
local rebuild = require "restore.recovery.rebuild"
local replacement = require "restore.order.replacement"
local report = require "cli.recovery_report"
local runs = require "reconcile.runs"
local scope = require "restore.order.scope"
local standing = require "standing.standing"
local succession = require "standing.succession"
local survey = require "restore.recovery.survey"
local takeover = require "operations.takeover"

local RUNNING = "etcd is running on this node; stop its service, then run this command again"

local abort = exit.aborter "cannot recover: "

-- Returns a permit, or logs the refusal.
local function authorize(run, f, options)
	local action = options.rejoin and "rejoin" or "recover"
	local wanted = plan.of(action, "requested by an operator", { ordered = options.cluster })
	local permit, message, rule = gate.check(f, wanted, run.overrides)
	if permit then return permit end
	if rule == "paused" then message = f.pause_unknown or message end
	local rejoin = action == "recover" and f.successor and f.cluster
	abort(exit.REFUSED, ("%s%s [%s]"):format(message, rejoin and "; " .. plan.replaced(f).advice or "", rule))
end

---@return Restore, string? refusal, integer? status
local function check_nodes(run, f, options)
	local job = { form = "recovery", run = run, facts = f, options = options, scope = scope.of(run, f) }
	return job, checks.refusal(job, "observed")
end

-- Prints the findings and checks everything that can be checked while etcd runs.
---@return integer? status  if the command ends here
---@return string? binary
local function review(run, f, options)
	local recovered = origin.of(run.state, f.data_dir.cluster_id)
	if recovered and recovered.kind == "recovery" and f.recovery.progress.last == 1 and not options.rejoin then
		log.info(("this node was already recovered as cluster %s; start the etcd service if it is not running")
			:format(recovered.cluster_id))
		return exit.OK
	end
	if f.fork and options.rejoin then
		io.stdout:write(report.fork(f)):flush()
	elseif f.successor or f.damaged or not options.rejoin then
		local undecided = f.recovery.ceiling and candidates.undecided(candidates.find(run, f, true))
		local supervised = takeover.offered(run.policy.state_dir)
		io.stdout:write(report.text(f, { undecided = undecided, supervised = supervised })):flush()
	end
	f.recovery.preliminary = true
	local unreadable = not options.rejoin and evidence.unreadable(run.state, "recovery")
	if unreadable then return abort(exit.REFUSED, unreadable) end
	if not authorize(run, f, options) then return exit.REFUSED end
	local no_room = options.rejoin and f.order and join_check.room(run.place, f)
	if options.rejoin then return no_room and abort(exit.REFUSED, no_room) or nil end
	if options.cluster then
		local job, refusal, status = check_nodes(run, f, options)
		if refusal then return abort(status, refusal) end
		cluster_report.nodes(job)
	end
	if options.cluster or not options.yes then generated_job.warn_of_others(run) end
	local binary, message = rebuild.tools(run)
	return not binary and abort(options.yes and exit.FAILED or exit.REFUSED, message) or nil, binary
end

local function preview(policy, options)
	local run <close> = runs.command(policy, options, { reissues = options.cluster })
	local f = survey.take(run)
	local status = review(run, f, options)
	if status then return status end
	local stop_first = f.data_dir.locked and not takeover.offered(policy.state_dir)
	log.warn(("recover was a dry run and nothing was changed; to proceed, %srun this again with --yes")
		:format(stop_first and "stop etcd on this node and " or ""))
	return exit.REFUSED
end

-- The gate is asked again after each slow step, because other members may have come back.
local function recover(node, run, first, binary, options)
	local own = etcd.hex(first.data_dir.cluster_id)
	local query <close> = name_takeover.begin(run)
	local announcement <close>, message = survey.announce(run, first)
	if not announcement then return abort(exit.FAILED, message) end
	local before = survey.take(run, first.recovery.progress)
	before.recovery.preliminary = true
	local permit = authorize(run, before, options)
	if not permit then return exit.REFUSED end
	local staged, stage_error = rebuild.stage(run, before, permit, binary)
	if not staged then return abort(exit.FAILED, stage_error) end
	local alive = query and query:await(own, { question = "whether the old cluster is still running" }) == "alive"
	local f = survey.take(run, before.recovery.progress)
	if f.data_dir.locked or f.recovery.progress.last ~= before.recovery.progress.last then
		return abort(exit.REFUSED, "etcd was started on this node during the recovery; stop its service and retry; "
			.. "the old data is still in place")
	end
	f.recovery.ceiling, f.recovery.alive = staged.revision, alive
	permit = authorize(run, f, options)
	if not permit then return exit.REFUSED end
	local status
	local id, install_error = rebuild.install(run, f, permit, staged, query, options.cluster and function(record)
		local job, ok, problem
		job, problem, status = check_nodes(run, f, options)
		if not problem then ok, problem, status = replacement.stop_cluster(job, node, record, announcement) end
		return ok, problem
	end or nil)
	if not id then return abort(status or exit.FAILED, install_error) end
	if options.cluster then return exit.OK, id end
	io.stdout:write(("\nRecovered revision %d as cluster %s. Nodes without data join by themselves.\n"
		.. "On every other node that has old data, run:\n  %s\n"):format(staged.revision, etcd.hex(id),
		command_line(run.policy, "recover", "--rejoin", "--yes"))):flush()
	generated_job.warn_of_others(run)
	return exit.OK, id
end

local function rejoin(run, first, options)
	local f = survey.take(run)
	local permit = authorize(run, f, options)
	if not permit then return exit.REFUSED end
	local id, message = rebuild.rejoin(run, f, permit)
	if not id then return abort(exit.FAILED, message) end
	local own = f.data_dir.cluster_id -- a damaged member was already down, so its leaving ends no fork
	if own and not first.successor and not clusters.works(f, own) then succession.give_up(run, own, id) end
	return exit.OK
end

---@return integer status
---@return Id? starting  the cluster that the supervisor is about to start
local function act(policy, options)
	local node <close>, message = takeover.begin(policy, "recover")
	local ok
	if node then ok, message = installer.repair(datadir.of(policy)) end
	if not node or not ok then return abort(exit.FAILED, message) end
	local run <close> = runs.command(policy, options, { state = node.state, reissues = options.cluster })
	local f = survey.take(run)
	local status, binary = review(run, f, options)
	if status then return status end
	ok, message = node:stop_etcd()
	if not ok then return abort(exit.FAILED, message) end
	if observe.disk(run).locked then return abort(exit.REFUSED, RUNNING) end
	local id
	if options.rejoin then status = rejoin(run, f, options) else status, id = recover(node, run, f, binary, options) end
	installer.discard(run.place)
	if status == exit.OK and not node.supervised then
		log.info(("recover has finished; now %s on this node"):format(generated_job.advise_start(run)))
	end
	return status, node.supervised and id or nil
end

local function await_quorum(policy, options, id)
	local ok, timeout = replacement.poll(policy, options, function(f) return f.cluster and f.cluster.id == id end)
	if ok then
		log.info(("cluster %s has quorum"):format(etcd.hex(id)))
		return exit.OK
	end
	log.error(("the recovered cluster %s has no quorum yet after %g s; look for the cause in the log of "
		.. "`etcd-bootstrap supervise` on this node"):format(etcd.hex(id), timeout))
	return exit.TIMEOUT
end

-- Returns the cluster that an interrupted `recover --cluster` has started.
local function started(policy, options)
	local run <close> = runs.command(policy, options)
	local f = observe.look(run)
	return replacement.started(run, f, options) and f.data_dir.cluster_id
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	if options.cluster and options.rejoin then return exit.usage "recover: --cluster and --rejoin cannot be combined" end
	standing.for_new_cluster {}
	if not options.yes then return preview(policy, options) end
	local status, starting = exit.OK, options.cluster and started(policy, options) or nil ---@type integer, Id?
	if not starting then status, starting = act(policy, options) end
	if not starting then return status end
	return (options.cluster and cluster_report.await or await_quorum)(policy, options, starting)
end
