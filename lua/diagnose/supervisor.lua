-- supervisor.lua - reads the local supervisor's report for `status` and `diagnose`.
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local json = require "core.json"
local net = require "core.net"
local tables = require "util.tables"
local episodes = require "supervisor.episodes"
local takeover = require "operations.takeover"

local supervisor = {}

local TIMEOUT = 2 -- seconds
local LOOPBACK = { ["0.0.0.0"] = "127.0.0.1", ["::"] = "::1" }

-- Returns a table with only the fields that have these types.
local function pick(value, types)
	local picked = {}
	for key, wanted in pairs(types) do
		if type(value) == "table" and type(value[key]) == wanted then picked[key] = value[key] end
	end
	return picked
end

-- Returns the `steps` of a job or a problem. An older supervisor has none.
local function steps_of(entry)
	local steps = pick(entry, { steps = "table" }).steps or {}
	local malformed = tables.any(steps, function(step) return type(step) ~= "string" end)
	return steps[1] and not malformed and steps or nil
end

local function validate(object, running)
	local S = "string"
	local B = "boolean"
	local status = pick(object, { state = S, person = S, policy_error = S, last_good = B, state_dir_error = S,
		last_exit = "table", jobs = "table", denied = "table", deleted = "table", quiet = B,
		policy_changed = running and S or nil, episodes = "table", restarts = "number", last_backup = "number" })
	if not status.state then return nil end
	local exit = pick(status.last_exit, { class = S, reason = S, at = "number", recovered = B, crash_loop = B })
	local jobs = json.list {}
	for _, entry in ipairs(status.jobs or {}) do
		local job = pick(entry, { name = S, condition = S, detail = S, error = S, advice = S, critical = B, suspended = B,
			part_of = S, queued = B, cause = S, waits_for = S })
		job.steps = steps_of(entry)
		jobs[#jobs + 1] = running and job.name and job.condition and (job.error or job.condition ~= "failed") and job or nil
	end
	local denied = json.list {} --[[@as table]]
	for _, entry in ipairs(running and status.denied or {}) do
		local one = pick(entry, { path = S, wanted = S, directory = S, read_only = B, user = S, owner = S, mode = S,
			backups = B, lost = B, remedy = S, bare = S })
		denied[#denied + 1] = one.path and one or nil
	end
	status.running, status.jobs, status.denied = running, jobs, denied[1] and denied
	status.last_exit = exit.reason and episodes.is_time(exit.at) and exit or nil
	status.episodes = status.episodes and episodes.parse(status.episodes)
	status.restarts = status.restarts and math.tointeger(status.restarts)
	status.last_backup = episodes.is_time(status.last_backup) and status.last_backup or nil
	return status
end

-- The port may belong to another supervisor on the same host.
local function query(policy)
	local listen = policy.keep.listen
	if not listen then return nil end
	local response, _, code = http.request { timeout = TIMEOUT, proxy = false,
		url = net.join("http", LOOPBACK[listen.address] or listen.address, listen.port) .. "/status" }
	local body = pick(response and json.decode(response.body), { supervise = "table", problems = "table" })
	if not body.supervise or body.supervise.state_dir ~= policy.state_dir then return nil, code end
	body.supervise.quiet = body.problems and not body.problems[1] or nil
	return body.supervise, nil, body.problems
end

local function validate_problems(list)
	local problems = {}
	for _, entry in ipairs(list) do
		local one = pick(entry, { cause = "string", severity = "string", detail = "string", advice = "string" })
		one.steps = steps_of(entry)
		problems[#problems + 1] = one.cause and one.severity and one.detail and one or nil
	end
	return problems
end

---(waits) Returns the report from keep.listen, which works with a full disk too, or else from the state directory.
---@param run Run
---@return SupervisorStatus?
function supervisor.read(run)
	local object, code, problems = query(run.policy)
	local status = validate(object, true) or validate(run.state:recall "supervise", takeover.offered(run.policy.state_dir))
	if status and status.running and code == "timeout" then status.unresponsive = true end
	if status and problems then status.problems = validate_problems(problems) end
	return status
end

return supervisor
