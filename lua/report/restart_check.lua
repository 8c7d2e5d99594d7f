-- Whether the local etcd, which is running, could start again. Maintenance and `finish --gate` ask before they rely on
-- that. The safety gate does not: the member still votes.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local task = require "core.task"
local causes = require "report.causes"
local host = require "report.host"
local lost_access = require "report.lost_access"
local problems = require "report.problems"
local tables = require "util.tables"
local tls_files = require "report.tls_files"

local restart_check = {}

-- Those of the running launch do not matter: the restart may be what replaces them. A file that is missing here
-- may exist for etcd, as in a container, unless the supervisor has seen it disappear.
local function next_tls_files(policy, state, f, deleted)
	local stopped = { me = tables.copy(f.me), data_dir = {} }
	stopped.me.running = nil
	local files = tls_files.inspect(policy, state, stopped, task.time())
	files.findings = tables.filter(files.findings, function(finding)
		return fs.stat(finding.path, { follow = true }) or tables.contains(deleted, finding.path)
	end)
	return files
end

---Inspects this node now. Returns the first problem that prevents a start, as a line with its advice, and its cause.
---@param policy Policy  with which etcd would start
---@param state State
---@param f Facts
---@param options {except: string?, supervisor: SupervisorStatus?}?  a cause that the caller is about to remove; for a
---command, the supervisor's report, since the caller may see other files
---@return string?, string?
function restart_check.obstacle(policy, state, f, options)
	options = options or {}
	local seen = (options.supervisor or {}).running and options.supervisor
		or { running = true, state = "run", jobs = {}, deleted = lost_access.deleted() }
	local found = host.inspect { policy = policy, facts = f, ready = true, supervisor = seen,
		tls = next_tls_files(policy, state, f, seen.deleted) }
	for _, problem in ipairs(problems.of { facts = f, host = found }) do
		local prevents = problem.prevents_start or causes.of(problem).prevents_start
		if prevents and problem.cause ~= options.except then return problems.line(problem), problem.cause end
	end
end

return restart_check
