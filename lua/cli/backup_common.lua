-- What the `backup` and `restore` commands share.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local last = require "backup.last"
local log = require "core.log"
local moment = require "backup.archive.moment"
local observe = require "reconcile.observe.observe"
local points = require "history.points"
local proc = require "core.proc"
local progress = require "backup.progress"
local rollback = require "history.rollback"
local runs = require "reconcile.runs"
local selection = require "history.selection"

local common = {}

---@param policy Policy
---@return string
function common.no_store(policy)
	return ("%s: no backup store is configured; set the policy key backup, for example "
		.. "backup = { to = directory { path = \"/mnt/backups\" } }"):format(policy.path)
end

---Returns what the state directory knows, and an error if a file there has a newer format.
---@param state State
---@return NodeHistory, string?
function common.node(state)
	local clusters, known, message = {}, last.read(state)
	for i, id in ipairs(state:journal().clusters) do clusters[i] = etcd.hex(id) end
	return { clusters = clusters, last = known }, message
end

---Returns what the --to-* options ask for, if anything, or nil and a message if they contradict each other.
---@param options cli.Options
---@return PointTarget?, string?
function common.target(options)
	local target = { index = options.to_index, revision = options.to_revision, time = options.to_time }
	local first = next(target)
	if first and next(target, first) then return nil, "use only one of --to-index, --to-revision and --to-time" end
	return first and target or nil
end

-- A node that still has the data of a rollback has lost nothing, so its operator is trying another point.
---@return Stored?, any point_or_message, boolean? chosen
local function latest_point(store, history, newest, held)
	local recorded, message = rollback.find(store, history, newest)
	local own = history.clusters[held]
	if recorded ~= false and own and not own.backups[1] and rollback.is_manual(own.record) then
		log.warn(("%s records a rollback, but this node still has restored data, so `latest` brings back what was discarded")
			:format(store.what))
	elseif recorded then
		log.warn(("%s, so `latest` is that point. %s"):format(recorded.summary, recorded.undo))
		return recorded.backup, recorded.point, true
	elseif recorded == nil then
		return nil, message
	end
	local point, refusal = points.latest(store, history, newest)
	if point == nil then return nil, refusal end
	return newest, point, false
end

---Resolves a name or `latest`. A name alone stands for the snapshot, and `latest` for the end of the WAL archive.
---@param run Run
---@param history History
---@param wanted string
---@param options cli.Options
---@param held string?  the cluster of this node's data directory
---@return Stored? backup, any point_or_message  a RestorePoint, or false for the backup as it is
---@return boolean|Code|nil chosen_or_code  whether an operator chose it rather than the newest data
function common.select(run, history, wanted, options, held)
	local store, target, node, unreadable = run.policy.backup.to, common.target(options), common.node(run.state)
	if unreadable and wanted == "latest" then return nil, unreadable end
	local backup, message, code = selection.for_restore(store, history, wanted, node, { timeline = target })
	if not backup then return nil, message, code end
	if wanted == "latest" and not target then return latest_point(store, history, backup, held) end
	local point = false ---@type RestorePoint|false|nil
	if target then
		point, message = points.find(store, history, backup, target)
		if point and target.time then point, message = moment.resolve(store, point) end
		if point and message then log.warn(message) end
	else
		local warning = points.omitted(history, backup)
		if warning then log.warn(warning) end
	end
	if point == nil then return nil, message end
	local parent = (history.clusters[backup.cluster_id].record or {}).parent
	if target and target.index and wanted == "latest" and parent then
		log.warn(("--to-index %d refers to the Raft log of cluster %s. For an index from before that cluster was "
			.. "restored or recovered, name a backup of cluster %s"):format(target.index, backup.cluster_id, parent))
	end
	return backup, point, true
end

---Switches progress from log lines to a bar if stderr is a terminal.
---@param options cli.Options
function common.show_progress(options)
	if proc.isatty(2) and os.getenv "TERM" ~= "dumb" and (options.log_format or "text") == "text" then
		progress.draw_on(io.stderr)
	end
end

---(waits) Begins a run, and probes.
---@param policy Policy
---@param options cli.Options
---@param state State
---@return Run, Facts
function common.observe(policy, options, state)
	local run = runs.command(policy, options, { state = state })
	return run, observe.after_election(run)
end

return common
