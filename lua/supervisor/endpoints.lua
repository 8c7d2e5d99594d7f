-- endpoints.lua - publishes the supervisor's report: on keep.listen, to systemd, and in the state directory.
--
-- The pages are rendered after each pass and at each change of state, so a request never queries etcd or a provider.
-- SPDX-License-Identifier: MIT
local grace = require "report.grace"
local json = require "core.json"
local log = require "core.log"
local serve = require "core.serve"
local causes = require "report.causes"
local clean = require "report.plan".clean
local metrics = require "report.metrics"
local once = require "util.once"
local overview = require "report.status"
local page = require "report.status_page"
local problem_log = require "report.log"
local problems = require "report.problems"
local report = require "supervisor.report"
local systemd = require "supervisor.systemd"
local tables = require "util.tables"

---@class Endpoints
---@field private once fun(key: string, text: any): boolean
---@field private grace Grace
---@field systemd Systemd
---@field private server Server?
---@field private address string?  where it listens
local endpoints = {}
endpoints.__index = endpoints

local TEXT, SAMPLES = "text/plain; charset=utf-8", "text/plain; version=0.0.4; charset=utf-8"
local IN_SYNC = 0.9 -- the share of the voters' applied entries from which etcd promotes a learner
local LASTING = tables.set "run pause person" -- states in which no pass saves the report soon
local NO_FACTS = { clusters = {}, probes = {}, me = {} }

---@return Endpoints
function endpoints.new()
	return setmetatable({ once = once.new(), grace = grace.new(), systemd = systemd.new() }, endpoints)
end

-- A unit that waits for etcd's start must not wait for its promotion.
local function is_learner_in_sync(f)
	local id, own, most = f and f.cluster and f.me.running and f.me.running.member_id, nil, 0
	for _, probe in pairs(id and f.probes or {}) do
		if probe.verdict == "learner" and probe.member_id == id then own = probe.applied end
		if probe.verdict == "quorum" then most = math.max(most, probe.applied or 0) end
	end
	return own ~= nil and own >= IN_SYNC * most
end

-- Returns why the node is not ready, with the causes outside etcd, as one line.
local function unready(r)
	if not r.unready then return nil end
	local parts = { r.unready, r.obstacle }
	for _, problem in ipairs(r.found) do
		if causes.of(problem).external then table.insert(parts, problems.line(problem)) end
	end
	return (clean(table.concat(parts, "; ")):gsub("%c+", " "))
end

---Opens keep.listen. The port stays open across a reload unless its address changes, so no health check is refused.
---@private
function endpoints:open(listen)
	local address = listen and ("%s %d"):format(listen.address, listen.port)
	if self.address ~= address then self:close() end
	if self.server or not listen then return end
	local server, message = serve.listen { address = listen.address, port = listen.port, bodies = {}, web = true }
	self.server, self.address = server, address
	if self.once("listen", message) then
		log.warn(("etcd-bootstrap's /readyz and /metrics are unavailable: %s; set the policy key keep.listen to a "
			.. "local address with a free port"):format(message))
	end
end

---@private
---@param r SupervisorReport
---@param store State
function endpoints:render(r, store)
	local f, object = r.history.facts, report.object(r)
	if r.state ~= "start" or r.person then -- what changes with every reload would cost an fsync each time
		store:remember("supervise",
			{ state = r.state, person = object.person, last_exit = object.last_exit, jobs = object.jobs,
				denied = object.denied, deleted = object.deleted, policy_changed = object.policy_changed,
				episodes = object.episodes })
	end
	if LASTING[r.state] then store:save() end
	problem_log.problems(r.problems)
	local reason = unready(r)
	local rejected = r.policy_error and "; policy rejected: " .. clean(r.policy_error):gsub("%c+", " ") or ""
	self.systemd:status((r.coordinator.held and "run, coordinator" or r.state) .. (reason and ": " .. reason or "")
		.. rejected)
	if not reason or r.state == "start" and is_learner_in_sync(f) then self.systemd:ready() end
	self:open(r.policy.keep.listen)
	if not self.server then return end
	local shown = tables.copy(f or NO_FACTS)
	shown.pending_restart = assert(tables.find(r.jobs, "name", "rollout")).status
	local status = overview.object(shown, assert(tables.find(r.jobs, "name", "registration")).status, r.problems)
	status.supervise = object
	self.server:set("/livez", "ok\n", TEXT)
	self.server:set("/readyz", (reason or "ok") .. "\n", TEXT, reason and "503 Service Unavailable")
	self.server:set("/metrics", metrics.text(r), SAMPLES)
	self.server:set("/status", json.encode(status) .. "\n")
	self.server:set("/", page.html(r), "text/html; charset=utf-8")
end

---Publishes the current report. An error in doing so is logged, and never affects etcd.
---@param node Supervisor
function endpoints:publish(node)
	local ok, message = pcall(function() self:render(report.of(node, self.grace), node.services.state_dir.store) end)
	if self.once("render", not ok and message or nil) then
		log.error(("internal error: cannot publish the supervisor's status: %s. /readyz, /metrics and /status may be stale, "
			.. "but etcd is not affected. Report this as a bug"):format(tostring(message)))
	end
	self.systemd:end_reload()
end

function endpoints:close()
	if self.server then self.server:close() end
	self.server = nil
end

return endpoints
