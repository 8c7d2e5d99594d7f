-- What follows if an output is a whole job, which its service manager starts without `run`.
-- SPDX-License-Identifier: MIT
local command_line = require "config.command_line"
local etcd = require "core.etcd"
local etcd_version = require "etcd.version"
local fence = require "etcd.storage.fence"
local guard = require "start_guard.guard"
local lazy = require "util.lazy"
local log = require "core.log"
local once = require "util.once"
local tables = require "util.tables"
local drop_ins = lazy "launch.drop_ins"
local sample_output = lazy "launch.sample_output"

local generated_job = {}

local LOAD = "load the new job (with systemd: `systemctl daemon-reload`)"

-- The last start counts too, because its job may have been named by --output.
---@param run Run
local function exists(run)
	return tables.any(run.state:recall "outputs" or {}, guard.is_in) or sample_output.has_job(run.policy)
end

-- Returns whether a command is known to be etcd's binary, and not a wrapper.
---@param command string
local function is_etcd_itself(command)
	local path = command:match "[^/]*$":find "^etcd" and etcd_version.path(command)
	local file <close> = path and io.open(path, "rb") or nil
	return file and file:read(4) == "\127ELF"
end

-- Returns what may come between the job and etcd. It is a guess, and only for a note.
local function intermediary(command, texts)
	for path in pairs(texts) do
		if path:find "%.service$" and drop_ins.commands(path).ExecStart then return "a drop-in's ExecStart=" end
	end
	return not is_etcd_itself(command) and command or nil
end

---Logs what the start guard cannot cover in the outputs that were just written.
---@param run Run
---@param config Config
---@param texts table<string, string>  of the outputs, by path
function generated_job.report_unguarded(run, config, texts)
	local function warn(why)
		log.warn(("the generated job is unguarded, because %s. After a lost disk, it would start the old member without its "
			.. "data, so call `etcd-bootstrap run` before each start"):format(why))
	end
	if not run.place.path and sample_output.has_job(run.policy) then warn "the policy sets etcd.data_dir = false" end
	if not tables.any(texts, guard.has_script) then return end
	for path, text in pairs(texts) do
		if text:find "START_GUARD=" and drop_ins.clear(path, "Environment") then
			return warn "a drop-in clears Environment=, which holds the guard"
		end
	end
	local wrapper = intermediary((config.exec or { "etcd" })[1], texts)
	if not wrapper then return end
	log.info(("if %s mounts etcd's volume or maps it from another path, the generated job is unguarded against a lost "
		.. "disk unless etcd reads the job's ETCD_INITIAL_CLUSTER and ETCD_INITIAL_CLUSTER_STATE"):format(wrapper))
	if not config.claimed then return end
	log.warn(("the job may not see %s as etcd does, and is then unguarded against a lost disk. To rule that out, repeat "
		.. "this command once etcd has started, and %s"):format(run.place.wal, LOAD))
end

---Keeps the job from starting the data of a replaced cluster.
---@param run Run
---@param f Facts  with a successor
function generated_job.fence(run, f)
	if f.data_dir.state ~= "member" or fence.is_lasting(run.place) or not exists(run) then return end
	local ok, message = fence.create(run.place, ("etcd-bootstrap keeps etcd from starting with this file, because cluster "
		.. "%s was replaced by cluster %s. `etcd-bootstrap run` names the next step, and removes the file when it is safe")
		:format(etcd.hex(f.data_dir.cluster_id), etcd.hex(f.successor.id)))
	if ok then
		log.warn(("created %s, so that the generated job cannot start the replaced cluster's data%s"):format(
			fence.find(run.place), f.me.running and " again. etcd is still running on that data; stop its job" or ""))
	elseif once.per_policy(run, "fence", message) then
		log.error(("the generated job can still start the replaced cluster's data: %s. Disable the job"):format(message))
	end
end

local function steps_to_start(run)
	return ("run `%s`, %s, start it, and run `%s`"):format(command_line(run.policy, "run", "--no-exec"), LOAD,
		command_line(run.policy, "finish"))
end

---Warns, in a recovery or restore, that the other nodes' jobs would start the old cluster.
---@param run Run
---@param remedy string?  what replaces the old data on those nodes; by default, they rejoin
function generated_job.warn_of_others(run, remedy)
	if not exists(run) then return end
	remedy = remedy or ("run `%s` if it has old data"):format(command_line(run.policy, "recover", "--rejoin", "--yes"))
	log.warn(("the other nodes' generated jobs start etcd without `run`. If a majority of the old members start, two "
		.. "clusters take writes. Stop those jobs, and bring back nodes that are down one at a time. On each node, stop "
		.. "the job, %s, %s"):format(remedy, steps_to_start(run)))
end

---Returns how to start etcd on this node after its data was replaced or moved aside.
---@param run Run
---@return string
function generated_job.advise_start(run)
	return exists(run) and steps_to_start(run) or "start the service that runs etcd"
end

return generated_job
