-- check.lua - the `check` command: validates a policy and its outputs offline.
-- SPDX-License-Identifier: MIT
local coverage = require "backup.coverage"
local database = require "etcd.storage.database"
local datadir = require "etcd.storage.datadir"
local dry_run = require "lint.dry_run"
local duration = require "util.duration"
local etcdutl = require "restore.etcdutl"
local exit = require "reconcile.exit"
local fork = require "util.fork"
local guarded = require "script.guarded"
local handover = require "reconcile.handover"
local health = require "report.health"
local lint = require "lint.lint"
local log = require "core.log"
local offline_checks = require "lint.offline_checks"
local output = require "launch.output"
local output_values = require "lint.output_values"
local policies = require "config.load"
local program = require "launch.program"
local replay_etcd = require "restore.replay_etcd"
local sample_output = require "launch.sample_output"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local unsafe_settings = require "launch.unsafe_settings"

-- The cluster's version comes from this node's data, if it has any.
local function check_replay(policy)
	local state, path = states.open(policy.state_dir, { readonly = true }), datadir.of(policy).database
	local warning = state and replay_etcd.warning({ policy = policy, state = state, words = program.expected },
		path and database.cluster_version(path))
	if warning then log.warn(warning) end
end

-- The store is not contacted; `backup --list` shows what it holds.
local function check_coverage(settings)
	local least, most = coverage.predict(settings)
	local text = ("backup: with this retention, the WAL archive covers the last %s to %s"):format(
		duration.format(math.floor(least)), duration.format(math.floor(most)))
	if least < settings.window then log.warn(text .. ", which is less than backup.window") else log.debug(text) end
end

-- A policy without `output` passes if `supervise` can use it.
local function check_outputs(policy)
	local ok, run_error = handover.try(policy)
	if ok or not policy.default_output then return ok, run_error end
	policy.output = output.supervised(policy)
	local usable, message = handover.try(policy)
	if not usable then return nil, message end
	log.info("this policy works with `supervise`, but `run` would fail: " .. run_error)
	return true
end

---@alias Report fun(finding: string|false|nil, doubt: string|false|nil)  doubt: why the policy may be correct anyway

---@type Report
local function report(finding, doubt)
	if finding and doubt then
		log.info(("%s (this note is only a guess, because %s)"):format(finding, doubt))
	elseif finding then
		log.warn(finding)
	end
end

-- A dry run has its own process, so that what a script logs or keeps is discarded, and a hanging file is given up.
local function check_scripts(policy, options)
	local places = {}
	for _, finding in ipairs(assert(guarded.pure("check", function() return lint.findings(policy) end))) do
		report(("%s: %s"):format(finding.place, finding.text), finding.doubt)
		if not finding.doubt then table.insert(places, finding.place .. ":") end
	end
	local function reload() policies.load(options.policy, options) end
	for _, name in ipairs { "decide", "discover" } do
		local finding, doubt, code = fork.call(policy.path, dry_run[name], policy, reload)
		if code == "timeout" then -- a provider may be repeating a request, which always fails in a dry run
			finding, doubt = name == "decide" and "`decide` may loop, or read a file that hangs", "it may only be slow"
		end
		local function is_repeated(place) return finding:find(place, 1, true) end
		if finding and not tables.any(places, is_repeated) then report(finding, doubt) end
	end
	output_values.check(policy, report)
end

---@param policy Policy
---@param options cli.Options
---@return integer status
return function(policy, options)
	for _, warning in ipairs(sample_output.warnings(policy, report)) do log.warn(warning) end
	local ok, why = check_outputs(policy)
	if not ok then return exit.usage(options.policy .. ": " .. why) end
	for _, warning in ipairs(unsafe_settings.warnings(policy)) do log.warn(warning) end
	if policy.found == "refused" and not policy.marker then
		report('found = "refused" cannot bootstrap a cluster without a marker; set the policy key `marker`',
			"the nodes may only join an existing cluster, or be started with `--override roll-call`")
	end
	check_scripts(policy, options)
	local found = offline_checks.run(policy)
	for _, warning in ipairs(found.warnings) do log.warn(warning) end
	for _, message in ipairs(found.errors) do log.error(options.policy .. ": " .. message) end
	if found.errors[1] then return exit.USAGE end
	local size_note = found.size ~= 2 and health.even_size(found.size) -- two may be this node and one to join through
	if size_note then log.info(size_note) end
	if policy.upgrade or policy.keep.rollout then -- these stop a working etcd for this command
		local refusal, warnings = program.try_flags(policy)
		for _, warning in ipairs(warnings) do log.warn(warning) end
		if refusal then return exit.usage(("%s: exec: %s"):format(options.policy, refusal)) end
	end
	etcdutl.warn(policy)
	if policy.backup and policy.backup.continuous then
		check_replay(policy)
		check_coverage(policy.backup)
	end
	local count = log.warnings()
	if options.strict and count > 0 then
		return exit.usage(("%s: %d warning%s, and --strict allows none")
			:format(options.policy, count, count > 1 and "s" or ""))
	end
	io.stdout:write(options.policy, ": ok\n")
	return exit.OK
end
