-- What the `backup` and `restore` commands share.
-- SPDX-License-Identifier: MIT
local boot = require "cluster.boot"
local etcd = require "core.etcd"
local last = require "backup.last"
local observe = require "cluster.observe.observe"
local proc = require "core.proc"
local progress = require "backup.progress"
local task = require "core.task"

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

---Switches progress from log lines to a bar if stderr is a terminal.
---@param options cli.Options
function common.show_progress(options)
	if proc.isatty(2) and os.getenv "TERM" ~= "dumb" and (options.log_format or "text") == "text" then
		progress.draw_on(io.stderr)
	end
end

---(waits) Probes every node, and waits for a leader election to end.
---@param policy Policy
---@param options cli.Options
---@param state State
---@return Run, Facts
function common.observe(policy, options, state)
	local run = boot.begin(policy, options, state, { thorough = true, issues = not state.readonly })
	local f = observe.look(run)
	while f.electing and observe.left(run) > 0 do
		task.sleep(0.5)
		f = observe.look(run)
	end
	return run, f
end

return common
