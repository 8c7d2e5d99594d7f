-- supervise.lua - etcd for its whole life: this machine becomes a member as by `run`, keeps etcd as its child, and sees
-- to the cluster together with the others.
--
-- What happens when is the table `actions`, by the state that this machine is in and the event that comes:
--
--	boot    looks and takes steps until etcd may start     run     etcd is a voter with quorum, or was
--	start   etcd runs, and is no voter with quorum yet     pause   etcd has ended or cannot have its ports; tried later
--	stop    etcd has been asked to end                     person  nothing goes on until a person has done something
--
-- In each state one task is at work (`work`), which ends with an event, and is cancelled when another state begins.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local log = require "core.log"
local task = require "core.task"
local etcd_version = require "etcd.version"
local boot = require "cluster.boot"
local certificates = require "etcd.certificates"
local children = require "supervisor.child"
local endings = require "supervisor.exit_reasons"
local facts = require "sdk.facts.clusters"
local house = require "supervisor.maintenance"
local lease = require "etcd.lease"
local notice = require "supervisor.termination"
local once = require "util.once"
local plan = require "sdk.plan"
local proc = require "core.proc"
local public = require "supervisor.endpoints"
local tasks = require "util.task"
local turns = require "cluster.reconcile"
local upgrade = require "supervisor.upgrade"

local supervise = {}

local ROUND = 300 -- seconds that a round may take
local STRETCH = 300 -- seconds that what is asked outside of etcd may take in a turn before etcd's start
local MENDED = 30 -- seconds between two looks whether a person has done something
local HURRY = 5 -- seconds that etcd gets after a second TERM
local FAREWELL = 2 -- seconds for giving up the keeper's seat
local ABSENT = 60 -- seconds that the provider has to list this machine no more: nobody starts it again after that
local WELL = 600 -- seconds that etcd has to run until its earlier ends are forgotten
local EVENTS = 20 -- that are shown

local DONE, FAILED, PERSON, KILLED = 0, 1, 4, 137

-- States and events ----------------------------------------------------------------------------

local work, actions = {}, {}

local function note(kept, text)
	table.insert(kept.events, { at = task.time(), text = text:sub(1, 300) })
	if #kept.events > EVENTS then table.remove(kept.events, 1) end
end

-- An event for the state that is current when it comes, unless it is of a task or a child that is no more.
local function send(kept, event, detail, from)
	table.insert(kept.queue, { event = event, detail = detail, from = from })
	kept.news:set()
end

local function next_event(kept)
	while not kept.queue[1] do
		kept.news = task.event()
		kept.news:wait()
	end
	return table.remove(kept.queue, 1)
end

-- Begins a state: its work sends the event that it returns.
local function enter(kept, state, detail)
	if kept.worker then kept.worker:cancel() end
	house.stop(kept)
	if state ~= kept.state then kept.since = task.time() end
	if state ~= "person" then kept.person = nil end
	kept.state = state
	public.tell(kept)
	local worker = task.spawn(work[state], kept, detail)
	kept.worker = worker
	task.spawn(function()
		local event, what, code = worker:join()
		if event then
			send(kept, event, what, worker)
		elseif code ~= "cancelled" then
			send(kept, "broken", tostring(what), worker)
		end
	end)
end

local function finish(kept, status)
	public.stopping(kept)
	kept.status = status
end

-- Etcd is asked to end, and killed when it has not after the policy's time; then `after` is called.
local function stop(kept, after, signal)
	kept.after = after
	kept.child:kill(signal or "TERM")
	enter(kept, "stop", kept.policy.keep.stop_timeout)
end

local function leave(kept)
	log.info "etcd has ended, and supervise ends with it"
	finish(kept, kept.killed and KILLED or DONE)
end

-- Whatever this machine did for the others is left to the next before etcd ends.
local function stop_for_good(kept, signal)
	public.stopping(kept)
	kept.worker:cancel() -- or it would take the keeper's seat again
	tasks.within(FAREWELL, house.leave, kept)
	kept.leaving = true
	local text = signal .. ": etcd is asked to end"
	log.info(text)
	note(kept, text)
	stop(kept, leave, signal)
end

-- Nothing goes on before a person has done something; `mended` says whether that is so.
local function call_person(kept, why, mended)
	log.error(why .. (kept.policy.keep.person == "exit" and "" or "; this is looked at again every half minute"))
	note(kept, why)
	if kept.policy.keep.person == "wait" then
		kept.person = why
		return enter(kept, "person", mended)
	end
	if not kept.child then return finish(kept, PERSON) end
	stop(kept, function() finish(kept, PERSON) end)
end

-- Boot -------------------------------------------------------------------------------------------

-- Whether this machine, whose member was removed, is not wanted back -> why
-- That it was removed is told by the members or by its data, which was moved aside for it; etcd's last words do not do.
local function unwanted(kept, f)
	if f.data_dir.state == "member" then return nil end
	if notice.due(kept) then return "the machine is about to end" end
	local mine = facts.myself(f.inventory)
	if mine and (mine.state == "leaving" or mine.state == "dead") then return "the provider calls it " .. mine.state end
	local absent, last = kept.run.memory.machines.absent, kept.run.memory.machines.last
	local long = math.max(ABSENT, last and last.lag or 0)
	-- Where no cluster answers, it may be the network that took this machine's addresses away.
	if absent and f.cluster and task.now() - absent >= long then return "the provider lists it no more" end
end

-- Where the data cannot be seen, etcd would be started on that of a removed member for ever, each time in a new slot,
-- for which the others wait -> why a person has to see to it
local function left_behind(kept, f)
	local id, cluster = kept.left, f.cluster
	if f.data_dir.state ~= "hidden" or not id or not cluster or not cluster.strong then return nil end
	if facts.listed(cluster, id) then return nil end
	return ("member %s, this machine's, was removed from the cluster, and its data, which data_dir = false hides, is "
		.. "still there: move it away by hand and reload, and this machine joins anew"):format(plan.hex(id))
end

-- Says which etcd runs here that we have not started.  It is nobody's to end but a person's; ours starts after it.
local function occupied(kept)
	local text = "an etcd that this supervisor has not started runs on this machine's data or ports; it is left alone, "
		.. "and supervise starts its own when that one has ended"
	if kept.run.once("occupied", text) then log.warn(text) end
end

-- Why etcd could not have its ports here: an etcd of somebody else's has them, or another process -> text | nil
local function taken(run, turn)
	return turn.facts.me.running and turn.plan.action == "fail" and turn.plan.reason or run.memory.calling.taken
end

-- (waits) A final, permitted plan -> an event, or nil where the turns go on
local function arrive(kept, turn)
	if turn.plan.action == "fail" then return "failed", turn.plan.reason end
	if turn.facts.me.running then return occupied(kept) end
	if turn.plan.action == "standby" and not kept.run.once("standby", turn.plan.reason) then return nil end
	local done, why, code = boot.hand_over(kept.run, turn)
	if not done and code ~= "missing" then return "broken", why end
	if not done and kept.run.once("missing", why) then log.warn(why) end
	return kept.child and "started" or nil
end

-- (waits) A notice may be withdrawn while no etcd runs, and then nobody is to leave for it.  A machine without data has
-- nothing to leave, and as long as it is held back no cluster is founded.
local function see_notice(kept, f)
	local mine, empty = facts.myself(f.inventory), f.data_dir.state == "empty"
	if not kept.notice and not (empty and mine and mine.state == "leaving") then return end
	tasks.within(FAREWELL, notice.see, kept, f)
	if empty and notice.due(kept) then notice.finish(kept) end
end

-- (waits) As `run`, but without a deadline.
function work.boot(kept)
	local run, _, unfit = boot.enter(kept.policy, kept.options, kept.store, {
		unkept = kept.unkept, noted = kept.noted, start = function(argv, env) return supervise.start(kept, argv, env) end,
	})
	if unfit then return "unfit", unfit end
	if not run then return "broken", "etcd cannot be started here" end
	kept.run = run
	while true do
		run.deadline = task.now() + STRETCH
		local began = task.now()
		local turn, why = turns.next(run)
		if not turn then return "failed", why end
		kept.seen(turn, task.now() - began)
		public.tell(kept)
		see_notice(kept, turn.facts)
		local behind = left_behind(kept, turn.facts)
		local reason = (behind or kept.removed) and unwanted(kept, turn.facts)
		if reason and notice.returned(kept, turn.facts) then
			kept.removed = nil -- the provider's list may trail its notice
			return "over"
		end
		if reason then return "unwanted", reason end
		if behind then return "behind", behind end
		reason = taken(run, turn)
		if reason then return "taken", reason end
		if turn.final then
			local event, what = arrive(kept, turn)
			if event then return event, what end
		end
		local stepped = not turn.final and turns.step(run, turn)
		if stepped and turn.action == "aside" then kept.removed = true end
		if not stepped then turns.pause(run) end
	end
end

-- Starts etcd as our child -> whether | nil, message
function supervise.start(kept, argv, env)
	local words, settings = upgrade.choose(kept, argv, env)
	local child, why = children.start(words, settings)
	if not child and words ~= argv then
		log.error(("%s: see to upgrade.from; starts %s meanwhile"):format(why, argv[1]))
		words = argv
		child, why = children.start(words, env)
	end
	if not child then return nil, why end
	kept.child, kept.started, kept.killed = child, task.now(), false
	kept.words = { argv = words, env = env }
	note(kept, "etcd was started")
	task.spawn(function()
		local how, tail = children.watch(child)
		send(kept, "ended", endings.read(how, tail, kept.state == "run"), child)
	end)
	return true
end

-- Start, run -------------------------------------------------------------------------------------

-- (waits) Round after round, until this machine's etcd is a voter with quorum, or is in no place of its own.  A round
-- that fails, whatever its reason, is told, and harms no etcd.
local function rounds(kept, pause, healthy)
	while true do
		local turn, stepped = tasks.within(ROUND, house.round, kept)
		if kept.once("round", not turn and stepped or nil) then log.error("a look at the cluster failed: " .. stepped) end
		public.tell(kept)
		if turn and turn.plan.action == "fail" then return "misplaced", turn.plan.reason end
		if turn and healthy and turn.healthy then return "healthy" end
		if kept.switch and not healthy then return "switch" end -- after a reload it waits until etcd is healthy again
		if not turn or not stepped then pause() end
	end
end

function work.start(kept)
	kept.run = house.begin(kept)
	return rounds(kept, function() turns.pause(kept.run) end, true)
end

function work.run(kept)
	local _ <close> = setmetatable({ task.spawn(house.sit, kept) }, { __close = function(t) t[1]:cancel() end })
	return rounds(kept, function() task.sleep(kept.policy.keep.interval * (0.9 + 0.2 * math.random())) end)
end

-- Its etcd is no member of the cluster that works.  It is stopped, since only then its disk says for certain what is to
-- be done.  Where that was the same before, a person is told; but the provider or the others may only have been silent
-- at that moment, so etcd is stopped for it again later.
local function misplaced(kept, why)
	if kept.misplaced == why then
		kept.misplaced = nil
		return call_person(kept, why, function() return true end)
	end
	log.warn(why .. "; etcd is stopped, and its data is read again")
	kept.misplaced = why
	stop(kept, function() enter(kept, "boot") end)
end

-- Etcd has ended ---------------------------------------------------------------------------------

-- What changes when somebody writes to a file, or puts another in its place.
local function stamp(path)
	local stat = fs.stat(path, { follow = true })
	return stat and ("%s %d %d %d %d %.6f"):format(path, stat.size, stat.inode, stat.mode, stat.uid, stat.mtime) or path
end

-- All that a start of etcd rests on, so that it shows when a person has changed something.
local function basis(kept)
	local words, data, lines = kept.words, kept.policy.etcd.data_dir, {}
	local paths = { kept.policy.path, etcd_version.path(words.argv[1]) }
	if data then
		for below in ("/ /member /member/wal /member/snap /member/snap/db"):gmatch "%S+" do
			paths[#paths + 1] = data .. below
		end
	end
	for _, value in pairs(words.env) do paths[#paths + 1] = value:match "^/.*" end
	for _, word in ipairs(words.argv) do paths[#paths + 1] = word:match "^/.*" or word:match "=(/.*)" end
	for i, path in ipairs(paths) do lines[i] = stamp(path) end
	return table.concat(lines, "\n")
end

-- Seconds until the next start: twice as many after each end, half of them at random.
local function pause_after(kept)
	local first, most = table.unpack(kept.policy.keep.restart)
	if kept.started and task.now() - kept.started >= WELL then kept.ends, kept.started = 0, nil end
	kept.ends = kept.ends + 1
	return math.min(most, first * 2 ^ math.min(kept.ends - 1, 30)) * (1 + math.random()) / 2
end

local function pause(kept, why)
	local seconds = pause_after(kept)
	log.warn(("%s; this is tried again in %.1f s"):format(why, seconds))
	note(kept, why)
	enter(kept, "pause", seconds)
end

local function judge(kept, how)
	kept.child = nil
	kept.counts.restarts[how.class] = (kept.counts.restarts[how.class] or 0) + 1
	kept.left = how.class == "removed" and kept.member or nil
	if how.answer == "person" and not upgrade.outdated(kept, how.class) then
		local before = basis(kept)
		return call_person(kept, how.why, function() return basis(kept) ~= before end)
	end
	pause(kept, how.why)
end

function work.pause(_, seconds)
	task.sleep(seconds)
	return "over"
end

-- Stop -------------------------------------------------------------------------------------------

function work.stop(_, seconds)
	task.sleep(seconds)
	return "late"
end

local function kill(kept)
	log.error "etcd has not ended in time, and is killed"
	kept.killed = true
	kept.child:kill "KILL"
end

-- A second TERM shortens the wait.  One that comes while etcd is stopped to be started anew is the first.
local function hurry(kept)
	enter(kept, "stop", kept.leaving and HURRY or kept.policy.keep.stop_timeout)
	kept.leaving, kept.after = true, leave
end

local function ended(kept)
	kept.child = nil
	kept.after(kept)
end

-- Person, reload ---------------------------------------------------------------------------------

-- (waits) A machine that only a person can help may be terminated by one, and the next takes its place when it is dead.
local function let_go(kept)
	if not kept.facts then return end
	notice.see(kept, kept.facts)
	if notice.due(kept) and not kept.child then notice.finish(kept) end
end

function work.person(kept, mended)
	local path = kept.policy.path
	local before = stamp(path)
	repeat
		task.sleep(MENDED)
		let_go(kept)
	until stamp(path) ~= before or mended()
	return "mended"
end

-- What was in the way of etcd's start is looked at again, by the same run.
local function boot_failed(kept, why)
	local run = kept.run
	call_person(kept, why, function()
		run.deadline = task.now() + STRETCH
		local turn = turns.next(run)
		return turn and turn.plan.action ~= "fail"
	end)
end

local function unfit(kept, why)
	call_person(kept, why, function() return not certificates.tell(kept.policy.etcd, task.time(), true) end)
end

-- Only a person knows when that data is gone.
local function behind(kept, why)
	kept.left = nil
	call_person(kept, why, function() return false end)
end

local function resume(kept)
	enter(kept, kept.child and "start" or "boot")
end

-- The policy as supervise wants it: somebody promotes learners, and there is an etcd to start.
local function adopt(policy)
	policy.finish, policy.exec = true, policy.exec or { "etcd" }
	return policy
end

-- The policy is read again.  Etcd runs on as it was started; a policy that is wrong, or of another machine's data, is
-- told and not taken.  A backup that is being taken is cut off by the reload, and is due again.
local function read_policy(kept)
	kept.backup_due = nil
	local policy, why = kept.load(kept.options)
	local old = kept.policy
	if policy and (policy.state_dir ~= old.state_dir or policy.etcd.data_dir ~= old.etcd.data_dir) then
		policy, why = nil, "state_dir and etcd.data_dir take a new start of supervise"
	end
	if policy then kept.policy, kept.certificates_due, kept.confirmed = adopt(policy), 0, nil end
	log[policy and "info" or "error"](policy and "the policy was read again" or "the policy stays as it was: " .. why)
end

local function read_again(kept)
	read_policy(kept)
	resume(kept)
end

local function reload(kept)
	public.reloading(kept)
	read_again(kept)
end

-- Etcd is about to be started anew, and then by the new policy, unless it is stopped for good.
local function reload_meanwhile(kept)
	if kept.leaving then return end
	public.reloading(kept)
	read_policy(kept)
	public.tell(kept)
end

-- The table --------------------------------------------------------------------------------------

local function give_up(kept, why)
	log.error(why)
	finish(kept, FAILED)
end

local function quit(kept, signal)
	if kept.child then stop_for_good(kept, signal) else finish(kept, DONE) end
end

local function not_wanted(kept, why)
	notice.finish(kept)
	log.info(("this machine's member was removed, and %s: supervise ends"):format(why))
	finish(kept, DONE)
end

-- The newer etcd is started on the data of the older, or the older one once more, to take a snapshot.
local function switch(kept)
	log.info(kept.snapshot == "wanted" and "etcd is started anew, to take a snapshot before it is upgraded"
		or "etcd is stopped, and the newer one is started on its data")
	stop(kept, function() enter(kept, "boot") end)
end

local function serve(kept)
	kept.misplaced = nil
	enter(kept, "run")
end

actions.boot = {
	started = function(kept) enter(kept, "start") end, failed = boot_failed, unfit = unfit, unwanted = not_wanted,
	behind = behind, taken = pause, over = resume, ended = judge, broken = give_up, term = quit, hup = reload,
}
actions.start = { healthy = serve, misplaced = misplaced, ended = judge, term = stop_for_good, hup = reload }
actions.run = { misplaced = misplaced, switch = switch, ended = judge, term = stop_for_good, hup = reload }
actions.pause = { over = resume, term = quit, hup = reload }
actions.stop = { late = kill, ended = ended, term = hurry, hup = reload_meanwhile }
actions.person = { mended = read_again, ended = judge, broken = resume, term = quit, hup = reload }

-- The verb ---------------------------------------------------------------------------------------

-- Counts the steps of all runs, and tells them on the page.
local function noting(kept)
	return function(step)
		local counts = kept.counts
		local by = step.rule and counts.refusals or step.ok and counts.done or counts.failed
		local key = step.rule or step.action
		by[key] = (by[key] or 0) + 1
		if not step.rule then note(kept, ("%s: %s"):format(step.action, step.ok and "done" or step.message or "failed")) end
	end
end

-- What a look showed, for whoever asks how this machine is.
local function seeing(kept)
	return function(turn, seconds)
		local f, counts = turn.facts, kept.counts
		local mine = f.me.running and f.me.running.member_id
		for _, probe in pairs(mine and f.probes or {}) do
			turn.healthy = turn.healthy or probe.member_id == mine and (probe.verdict == "quorum" or probe.healthy) or false
		end
		kept.turn, kept.facts, kept.member = turn, f, mine or kept.member
		counts.turns, counts.looks, counts.seconds = counts.turns + 1, counts.looks + 1, counts.seconds + seconds
	end
end

-- Etcd's whole life on this machine.
---@param policy Policy
---@param options table    of the command line
---@param load fun(options: table): Policy?, string?  reads the policy again
---@return integer exit status
function supervise.run(policy, options, load)
	proc.ignore_stray_signals()
	adopt(policy)
	local store <close>, unkept = boot.memory_for(policy)
	if not store then
		log.error(unkept)
		return FAILED
	end
	local kept = {
		policy = policy, options = options, load = load, store = store, unkept = unkept, since = task.time(), ends = 0,
		queue = {}, news = task.event(), events = {}, jobs = {}, once = once.new(), version = proc.version(),
		seat = lease.new(policy.keep),
		counts = { restarts = {}, refusals = {}, done = {}, failed = {}, turns = 0, looks = 0, seconds = 0 },
	}
	kept.noted, kept.seen = noting(kept), seeing(kept)
	kept.keeps = function() return lease.held(kept.seat) end
	options.signal = function(name) send(kept, name == "HUP" and "hup" or "term", name) end
	local watchdog = task.spawn(public.watchdog, kept)
	enter(kept, "boot")
	while not kept.status do
		local one = next_event(kept)
		local current = not one.from or one.from == kept.worker or one.from == kept.child
		local act = current and actions[kept.state][one.event]
		if act then act(kept, one.detail) end
	end
	kept.worker:cancel()
	watchdog:cancel()
	house.stop(kept)
	if kept.server then kept.server:close() end
	return kept.status
end

return supervise
