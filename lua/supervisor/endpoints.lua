-- endpoints.lua - what a kept machine shows of itself: the pages on keep.listen, and the words for the service manager.
--
-- The pages are texts that the server has ready: they are made anew after each look and at each change of state, so
-- that whoever reads them, and however often, asks nothing of etcd or of a cloud.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local log = require "core.log"
local proc = require "core.proc"
local serve = require "core.serve"
local task = require "core.task"
local metrics = require "supervisor.metrics"
local page = require "supervisor.status_page"
local overview = require "cluster.report.status"
local report = require "cluster.report.plan"

local public = {}

local TEXT <const> = "text/plain; charset=utf-8"
local SAMPLES <const> = "text/plain; version=0.0.4; charset=utf-8"
local UNREADY <const> = "503 Service Unavailable"

-- Why this machine's etcd is no voter with quorum at the moment, nil where it is.
---@param kept Kept
---@return string?
function public.unready(kept)
	local turn, last = kept.turn, kept.events[#kept.events]
	local runs = kept.state == "run" or kept.state == "start" -- which a reload begins anew
		or kept.state == "boot" and turn and turn.healthy and turn.facts.now > kept.since -- another's, that is left alone
	if runs and turn and turn.healthy then return nil end
	if kept.person then return kept.person end
	if last and turn and turn.healthy then return last.text end -- which came after that look
	return turn and turn.plan.reason or "etcd-bootstrap has just started, and the first cluster check has not finished"
end

-- The same for who reads one line alone: with what is in the way, a safety rule, this machine, or the others.
local function unready_line(kept, unready)
	if not unready or kept.person or not kept.turn then return unready end
	local refusal, memory = kept.turn.refusal, kept.run.memory
	local why = refusal and report.refusal(refusal) or memory.held and memory.held.text or memory.refused
	return why and ("%s; %s"):format(unready, why) or unready
end

local SYNC <const> = 0.9 -- of the entries that the voters have applied: from there on etcd promotes a learner

-- Whether this machine's etcd is a learner in sync: who waits for etcd's start waits for no promotion.
local function in_sync(f)
	local mine, own, most = f and f.cluster and f.me.running and f.me.running.member_id, nil, 0
	for _, probe in pairs(mine and f.probes or {}) do
		if probe.verdict == "learner" and probe.member_id == mine then own = probe.applied end
		if probe.verdict == "quorum" then most = math.max(most, probe.applied or 0) end
	end
	return own ~= nil and own >= SYNC * most
end

local NOTHING <const> = { clusters = {}, probes = {}, me = {} } -- the facts before the first look

-- `status --json` of the last look, with the supervisor's own part.
local function status(kept)
	local said = overview.object(kept.facts or NOTHING, kept.registered)
	local restarts = 0
	for _, n in pairs(kept.counts.restarts) do restarts = restarts + n end
	local backup = kept.seat.backup
	said.supervise = {
		state = kept.state, since = math.floor(kept.since), restarts = restarts, keeper = kept.keeps(),
		last_backup = backup and backup.taken or json.null, person = kept.person and report.clean(kept.person) or json.null,
		state_dir_error = kept.state_dir_error and report.clean(kept.state_dir_error),
	}
	return json.encode(said) .. "\n"
end

-- Opens keep.listen, or says once why that is not possible; it is tried again at each change.  The port stays open
-- across a reload unless its address changes, so that no health check is refused.
local function open(kept)
	local where = kept.policy.keep.listen
	local address = where and ("%s %d"):format(where.address, where.port)
	if kept.server and kept.server_address ~= address then
		kept.server:close()
		kept.server = nil
	end
	if kept.server or not where then return end
	kept.server_address = address
	local why
	kept.server, why = serve.listen { address = where.address, port = where.port, bodies = {}, web = true }
	if kept.once("listen", why) then
		log.warn(("etcd-bootstrap's /readyz and /metrics are unavailable: %s; set the policy key keep.listen to a "
			.. "local address with a free port"):format(why))
	end
end

local function notify(kept, text)
	local ok, why = proc.notify(text)
	if kept.once("notify", ok == nil and why or nil) then log.warn(why) end
end

-- What systemctl status shows.
local function headline(kept, unready)
	local what = kept.keeps() and "run, coordinator" or kept.state
	return (("%s%s"):format(what, unready and ": " .. unready or ""):gsub("%c+", " "))
end

local function show(kept)
	local unready = public.unready(kept)
	local why = unready_line(kept, unready)
	local line = report.clean(headline(kept, why))
	if kept.once("headline", line) then notify(kept, "STATUS=" .. line) end
	local started = not unready or kept.state == "start" and in_sync(kept.facts)
	if started and kept.once("ready", true) then notify(kept, "READY=1") end
	open(kept)
	local server = kept.server
	if not server then return end
	server:set("/livez", "ok\n", TEXT)
	server:set("/readyz", why and report.clean(why):gsub("%c+", " ") .. "\n" or "ok\n", TEXT, why and UNREADY)
	server:set("/metrics", metrics.text(kept), SAMPLES)
	server:set("/status", status(kept))
	server:set("/", page.html(kept, unready), "text/html; charset=utf-8")
end

-- Shows what is known now.  What cannot be shown, for a fault of ours, keeps no etcd from its work.
---@param kept Kept
function public.tell(kept)
	local fine, why = pcall(show, kept)
	if kept.once("shown", not fine and why or nil) then
		log.error(("internal error: endpoints.tell failed: %s. /readyz, /metrics and /status may be stale, but etcd is "
			.. "not affected. Report this as a bug"):format(tostring(why)))
	end
end

-- The policy is read anew; READY follows by the next tell.
function public.reloading(kept)
	notify(kept, ("RELOADING=1\nMONOTONIC_USEC=%d"):format(task.now() * 1000000 // 1))
	kept.once("ready", nil)
end

function public.stopping(kept)
	if kept.once("stopping", true) then notify(kept, "STOPPING=1") end
end

-- (waits) Tells the service manager that we are at work, for as long as it wants to know.
---@param kept Kept
function public.watchdog(kept)
	local microseconds, whose = tonumber(os.getenv "WATCHDOG_USEC"), tonumber(os.getenv "WATCHDOG_PID")
	if not microseconds or whose and whose ~= proc.pid() then return end
	while true do
		notify(kept, "WATCHDOG=1")
		task.sleep(microseconds / 2e6)
	end
end

return public
