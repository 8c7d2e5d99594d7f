-- Asks through the store whether the cluster that an automatic restore would replace is alive. A probe cannot tell a
-- firewall that drops packets from a terminated instance. The query stays open until the restore is installed.
-- SPDX-License-Identifier: MIT
local backoff = require "util.backoff"
local etcd = require "core.etcd"
local log = require "core.log"
local private = require "util.private"
local store_query = require "standing.store_query"
local task = require "core.task"

local inquiry = {}

local state_of = private()

local MEMORY_KEY = "restore_alive"
local RETRY = { base = 10, cap = 600, jitter = 0.2 } -- seconds until a cluster that has answered is asked again
local POLL_INTERVAL = 0.5 -- seconds
local LAST_PASS = 10 -- seconds that a run gets after the time for answers
local ALIVE = "the backed-up cluster %s is still running: it %s, although this node cannot reach it. Repair the "
	.. "network. In a test environment, use another `backup.to`, or `etcd-bootstrap restore --drill`"

-- Returns whether the wait for an answer has ended. It also ends if the store has rejected the query for the whole
-- timeout, because a running cluster could still have been detected by its new backup or archive files.
local function is_over(result, _, code)
	return result == "silent" or code == "denied"
end

local function note_answer(run, state, refusal)
	state.query:withdraw()
	state.answers, state.query, state.confirming = (state.answers or 0) + 1, nil, true
	state.due = task.now() + backoff.delay(state.answers, RETRY)
	run.state:remember(MEMORY_KEY, refusal)
end

local function ask(run, found, state)
	state.query, state.due = state.query or store_query.new(run.policy.backup.to), task.now() + POLL_INTERVAL
	local query = state.query
	query:poll()
	for _, id in ipairs { found.backup.cluster_id, table.unpack(found.ancestors or {}) } do
		local result, how = query:result(etcd.hex(id), { files = true })
		if result == "alive" then return note_answer(run, state, ALIVE:format(etcd.hex(id), how)) end
	end
	if not is_over(query:result()) then return end
	if state.confirming then -- a cluster that has answered before may only have missed one query
		query:withdraw()
		state.query, state.confirming = nil, nil
	else
		run.state:remember(MEMORY_KEY, nil)
	end
end

local function current_query(run, found)
	local state = state_of(run)
	if task.now() >= (state.due or 0) then ask(run, found, state) end
	return state.query
end

-- Returns whether the cluster has had its time to answer, or else why the restore is refused. A store that takes no
-- query still permits a restore that takes nothing over.
local function verdict(run, query)
	local alive = run.state:recall(MEMORY_KEY)
	if type(alive) == "string" then return false, alive end
	if not query then return false end
	local result, failure, code = query:result()
	if code == "denied" and run.policy.marker then return false, failure end
	return is_over(result, failure, code)
end

---(waits) Sets `found.asking` and `found.alive`. `plan` and `diagnose` write no query, and report the service's last
---answer.
---@param run Run
---@param f Facts
---@param found RestoreFacts
function inquiry.observe(run, f, found)
	local state = state_of(run)
	if not found.backup then return end
	local visible = f.clusters[1] ~= nil and not state.query -- the gate refuses a restore beside a responding cluster
	local silent, refusal = verdict(run, run.acts and not visible and current_query(run, found) or nil)
	found.asking, found.alive = run.acts and not silent or nil, refusal
	-- An earlier run has claimed, or has got an answer. Only a query that runs to its end settles either.
	local unsettled = refusal and state.query and not state.answers or not refusal and f.data_dir.claim
	if found.asking and unsettled and not state.extended then
		run.deadline, state.extended = math.max(run.deadline, task.now() + store_query.TIMEOUT + LAST_PASS), true
	end
end

---(waits) Waits until the cluster has had its time to answer, which does not count against the run's timeout.
---@param run Run
---@param found RestoreFacts
---@return true?, string?  nil without a message if the next pass has the reason
function inquiry.await(run, found)
	local began = task.now()
	if run.once("inquiry", true) then
		log.info(("asking through the backup store whether the backed-up cluster is still running (at most %d s)")
			:format(store_query.TIMEOUT))
	end
	while true do
		local query = current_query(run, found)
		local silent, refusal = verdict(run, query)
		if silent then
			run.deadline = run.deadline + task.now() - began
			return true
		end
		if refusal then return nil end
		local failure = query and select(2, query:result())
		if failure and task.now() > began + store_query.TIMEOUT then return nil, failure end
		task.sleep(POLL_INTERVAL)
	end
end

---(waits) Removes the query. Returns whether it went unanswered, which decides the takeover.
---@param run Run
---@return true?
function inquiry.finish(run)
	local state = state_of(run)
	local query = state.query
	if not query then return nil end
	query:withdraw()
	state.query = nil
	return query:result() == "silent" or nil
end

return inquiry
