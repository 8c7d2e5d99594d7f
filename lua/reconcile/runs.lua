-- runs.lua - one constructor for each kind of run: observing, booting and maintaining. A run is what the reconcile
-- passes of one command, or of one state of the supervisor, share. It must be closed.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local datadir = require "etcd.storage.datadir"
local http = require "core.http"
local log = require "core.log"
local observe = require "reconcile.observe.observe"
local once = require "util.once"
local policies = require "config.load"
local private = require "util.private"
local states = require "etcd.storage.state"
local task = require "core.task"
local lazy = require "util.lazy"
local sample_output = require "launch.sample_output"
local approval = lazy "reconcile.approval"
local launched = lazy "launch.launched"
local login = lazy "etcd.login"
local program = lazy "launch.program"
local renewal = lazy "tls.renewal"

local runs = {}

runs.PASS_TIMEOUT = 60 -- seconds that a supervisor's pass has to observe the cluster and change the membership
runs.LONG_PASS_TIMEOUT = 300 -- seconds for a pass while booting; any pass beside a running etcd is cancelled after it

---@class Run : Judge, Run.Command, Run.Booting, Run.Maintaining  The fields of another kind of run are nil.
---@field policy Policy
---@field state State
---@field place table  where the node's data is
---@field timeout number  seconds
---@field deadline number  on the monotonic clock; a supervisor moves it for each pass
---@field once fun(key: string, text: any): boolean  see util/once.lua
---@field overrides table<string, boolean>
---@field thorough boolean  every pass probes all nodes and compares the members, even if less would decide
---@field words (fun(policy: Policy): string[]?)?  predicts the result of an `exec` that is a function
---@field connections Hold?  keeps them open until observe.stop
---@field approvals Approvals?  see runs.ask_approval
---@field memory Memory

---@class Memory  What several modules share between passes. The state of a single module is kept with util.private.
---@field turn integer  the number of the last pass
---@field probes table<string, Probe>?  of the last pass
---@field early boolean?  the pass that comes next, or is observing, is an early one; see pacing.lua
---@field stepped string?  the change that the last pass made
---@field insufficient boolean?  a quick pass was not enough to decide, so no other is tried
---@field history Step[]  see apply/history.lua
---@field login table  see etcd/login.lua

---@class RunSettings
---@field timeout number?  seconds; default: runs.PASS_TIMEOUT
---@field propose (fun(f: Facts): Plan?, string?)?  default: the policy
---@field overrides table<string, boolean>?
---@field observers Observer[]?
---@field words (fun(policy: Policy): string[]?)?

---Creates a run that observes the cluster, and neither starts etcd nor obtains a certificate.
---@param policy Policy
---@param state State
---@param settings RunSettings
---@return Run
function runs.observing(policy, state, settings)
	local session = policy.etcd.user and login.new(policy.etcd, certificates.for_clients(policy.etcd.tls)) or {}
	local timeout = settings.timeout or runs.PASS_TIMEOUT
	return setmetatable({
		policy = policy, state = state, place = datadir.of(policy), once = once.new(), thorough = true,
		timeout = timeout, deadline = task.now() + timeout, words = settings.words,
		overrides = settings.overrides or {}, observers = settings.observers,
		propose = settings.propose or function(f) return policies.decide(policy, f) end,
		needs_approval = policy.approve and not settings.propose,
		connections = http.hold(), memory = { turn = 0, history = {}, login = session },
	}, { __close = observe.stop })
end

---Makes a run call the policy's `approve` before each eviction. A run that carries out the plans of `decide` must.
---@param run Run
function runs.ask_approval(run)
	if run.policy.approve then run.needs_approval, run.approvals = true, approval.new(run.policy) end
end

local logged_for = private()

---Logs what is wrong with a run's policy and TLS files, once for each loaded policy: a supervisor begins a new run
---whenever etcd exits. Returns an error if those files are unusable.
---@param run Run
---@return string?
function runs.warn(run)
	local policy = run.configured or run.policy
	local logged = logged_for(policy)
	local function warn(text, level)
		if not logged[text] then log[level or "warn"](text) end
		logged[text] = true
	end
	for _, warning in ipairs(sample_output.warnings(policy)) do warn(warning) end
	for rule in pairs(run.overrides) do
		warn(("safety rule %s is overridden (--override) and will not protect the cluster during this run"):format(rule))
	end
	if run.replay or run.reports_tls then return nil end
	if policy.etcd.tls.issue and not run.issues then renewal.warn_if_unusable(run) end
	local lists_expiry = run.supervisor or run.reports_expiry
	return certificates.tell(policy.etcd, task.time(), function(fault)
		if not (fault.dated and lists_expiry) then warn(fault.text, fault.level) end
	end)
end

local function expected_words(policy)
	return program.expected(policy)
end

local function from_options(policy, options, state, propose)
	local replay = options.replayed -- it has only one pass, so waiting would change nothing
	if replay then state:remember("config", replay.config) end
	local run = runs.observing(policy, state, {
		timeout = replay and 0 or options.timeout or policy.timeout, propose = propose, words = expected_words,
		overrides = options.overrides, observers = options.observers,
	})
	run.no_exec, run.replay, run.clock = options.no_exec, replay, replay and replay.clock
	return run
end

---@class Run.Command : Purpose
---@field no_exec boolean?  --no-exec
---@field unlisted_host boolean?  discovery has shown that this host is none of the instances
---@field replay Replay?  supplies the facts instead of probing
---@field issues boolean?  it may obtain a certificate with etcd.tls.issue

---@class Purpose  How a command differs from one that only reads.
---@field records boolean?  it may record that its cluster was replaced, although it holds no lock
---@field client boolean?  it neither joins nor evicts, and may run where the data directory is not visible
---@field anywhere boolean?  it also runs on a host that is not listed; see runs.warn_on_node
---@field accepts (fun(id: Id): boolean)?  whether a client uses a cluster that may be a neighbour's; by default it does
---@field reissues boolean?  it may replace an order, so the facts show none
---@field restores boolean?  it is an operator's restore, which does not wait for the data of the node's last start
---@field reports_tls boolean?  it reports unusable TLS files itself
---@field reports_expiry boolean?  it reports the expiry of certificates itself
---@field extension Extension?

---Creates the observing run of a command.
---@param policy Policy
---@param options table  the parsed command line
---@param purpose? Purpose|{state: State?, propose: function?, quick: boolean?}  without `state`, the state directory is
---neither locked nor written; with `quick`, a pass probes no more than one of the command `run` would
---@return Run, string? tls_error
function runs.command(policy, options, purpose)
	purpose = purpose or {}
	local state = purpose.state or assert(states.open(policy.state_dir, { readonly = true }))
	local run = from_options(policy, options, state, purpose.propose)
	run.issues, run.thorough, run.reports_tls = not state.readonly, not purpose.quick, purpose.reports_tls
	run.extension, run.records, run.reissues = purpose.extension, purpose.records, purpose.reissues
	run.reports_expiry, run.client, run.accepts = purpose.reports_expiry, purpose.client, purpose.accepts
	run.restores, run.anywhere = purpose.restores, purpose.anywhere
	return run, not run.anywhere and runs.warn(run) or nil
end

---Logs the warnings of a command with the purpose `anywhere`, unless its pass has shown that this host is not listed.
---Such a host starts no etcd, and needs none of a node's files.
---@param run Run
---@param f SurveyFacts
function runs.warn_on_node(run, f)
	if run.anywhere and not f.unlisted_host then runs.warn(run) end
end

---@class Run.Booting
---@field acts boolean?  the node is to become a member: it serves the roll call, and checks that etcd could start
---@field supervisor Launcher?  nil if this process becomes etcd

---@class Launcher  What a supervisor does for a booting run.
---@field propose fun(f: Facts): Plan?, string?  decides in place of the policy
---@field observers Observer[]  replace those of the command line
---@field start fun(argv: string[], env: table): any, string?  starts etcd as a child process
---@field stand_by fun(argv: string[], env: table, endpoints: string[]): true  the same for a standby's command
---@field falls_back fun(command: EtcdCommand, f: Facts): boolean  whether the node can join although this command fails
---@field previous fun(): string[]?  the command line of an earlier binary, for when the program is missing
---@field renewed fun(report: RenewalReport)  replaces the logging of certificate renewals

---Creates a run that makes this node a member. boot.enter also prepares the node for it.
---@param policy Policy
---@param options table  the parsed command line
---@param state State
---@param extension Extension?
---@param supervisor Launcher?
---@return Run, string? tls_error
function runs.booting(policy, options, state, extension, supervisor)
	local run = from_options(policy, options, state, supervisor and supervisor.propose)
	run.acts, run.issues, run.thorough, run.unkept = true, true, false, state.unusable
	run.extension, run.supervisor, run.observers = extension, supervisor, (supervisor or options).observers
	runs.ask_approval(run)
	return run, runs.warn(run)
end

---@class Run.Maintaining
---@field launch EtcdCommand?  of the running etcd; its settings replace those of the policy in `policy`
---@field confirms boolean?  a change rests on this pass, so it waits for a new list from an API that paces requests
---@field configured Policy?  the policy without them
---@field configured_me Me?  this node according to the policy, if the last pass's `me` is that of a running etcd

---Creates a run beside a supervised etcd. It does not serve the roll call, whose port is now etcd's.
---@param policy Policy
---@param state State
---@param launch EtcdCommand?  nil if etcd has never been started
---@param settings RunSettings
---@return Run
function runs.maintaining(policy, state, launch, settings)
	local run = runs.observing(launch and launched.policy(policy, launch) or policy, state, settings)
	run.launch, run.configured, run.unkept, run.words = launch, launch and policy, state.unusable, expected_words
	runs.ask_approval(run)
	return run
end

return runs
